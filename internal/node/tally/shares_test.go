package tally

import (
	"errors"
	"math"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestIdleShareIsRetired(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		s := n.shares.Open("a@1")
		n.shares.Add(s, 1, 0)
		n.run(Interval)

		if n.shares.Add(s, 1, 0) {
			t.Error("Add = true for an idle share, want false")
		}
		n.wantCount("a@1", 1)
		n.add("a", 1)
		n.drain()
		n.wantWritten("a@1=1", "a@1=2")
	})
}

// Shares with different pauses do not delay each other, and only a write that has been stored earns a long pause.
func TestLongPause(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		const ms = time.Millisecond
		n.shares.cfg.Pause = 5 * time.Second
		addBoth := func() {
			n.add("a", 1)
			n.addWithTTL("b", 1, 4400*ms)
		}
		addBoth()
		n.drain()
		n.wantWritten("a@1=1", "b@1=1")

		addBoth()
		n.run(990 * ms)
		n.wantWritten()
		n.run(10 * ms)
		n.wantWritten("b@1=2")
		n.run(3990 * ms)
		n.wantWritten()

		n.refuseSubmits(errLimit)
		n.run(10 * ms)
		n.refuseSubmits(nil)
		n.coreErr = errLimit
		n.run(Interval)
		n.coreErr = nil
		n.wantWritten()
		n.run(Interval)
		n.wantWritten("a@1=2")

		n.run(5 * time.Second)
		if len(n.shares.resting) != 0 || n.shares.find("a@1") != nil {
			t.Error("idle shares are still kept after their pauses")
		}
	})
}

func TestCountSaturates(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.add("a", math.MaxUint64-1)
		n.drain()
		n.add("a", 5)
		n.run(Interval)
		n.wantCount("a@1", math.MaxUint64)
	})
}

func TestCountExpiresAfterLastWrite(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		const ms = time.Millisecond
		n.addWithTTL("a", 1, time.Second)
		n.run(600 * ms)
		n.addWithTTL("a", 1, time.Second)
		n.run(990 * ms)
		n.wantCount("a@1", 2)

		n.run(20 * ms)
		n.wantCount("a@1", 0)
		n.addWithTTL("a", 1, time.Second)
		n.drain()
		n.wantWritten("a@1=1", "a@1=2", "a@1=1")
	})
}

func TestUnpublishedAdditionsExpire(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.refuseSubmits(errLimit)
		n.addWithTTL("a", 1, time.Second)
		n.run(time.Second)
		n.wantCount("a@1", 0)
		n.wantRefusal("a@1", nil)
	})
}

func TestConcurrentAdditionsAreAllCounted(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		const adders, rounds = 4, 20
		var wg sync.WaitGroup
		for range adders {
			wg.Go(func() {
				for range rounds {
					n.add("a", 1)
					runtime.Gosched()
					n.add("a", 1)
					time.Sleep(2 * Interval) // wakes up just as the share is retired
				}
			})
		}
		n.run(2 * Interval * (rounds + 1))
		wg.Wait()

		if got, want := n.records.Get("a@1").Value(), formatCount(2*adders*rounds); got != want {
			t.Errorf("the entry has the value %s, want %s", got, want)
		}
	})
}

// A reader must count an addition once while the loop moves it from the share to the entry.
func TestCountDuringWrite(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.add("a", 5)
		s := n.shares.Open("a@1")
		c := s.command(0)
		err := n.writer.Apply(s, &c, func(core.Now) error {
			n.wantCount("a@1", 5)
			n.records.Set(core.NewRecord(wire.Body{}.With(c.Key, c.Value)))
			n.wantCount("a@1", 5)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		n.wantCount("a@1", 5)
	})
}

func TestSharesWaitForSlots(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		for _, name := range []string{"d", "c", "b", "a"} {
			n.add(name, 1)
		}
		n.wantCalls(slots, 0)
		n.drain()
		n.wantWritten("d@1=1", "c@1=1", "b@1=1", "a@1=1")
	})
}

func TestRefusedWriteIsRetriedAndLoggedOnce(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.refuseSubmits(errLimit)
		n.add("a", 1)
		n.run(2 * Interval)
		n.wantCalls(3, 1)
		n.wantRefusal("a@1", errLimit)

		// Another share need not wait.
		n.refuseSubmits(nil)
		n.add("b", 1)
		n.run(Interval)
		n.wantWritten("b@1=1", "a@1=1")
		n.wantRefusal("a@1", nil)
	})
}

func TestAdditionsSurviveRefusalByCore(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.coreErr = errLimit
		n.add("a", 3)
		n.drain()
		n.wantCount("a@1", 3)
		n.wantRefusal("a@1", errLimit)

		n.coreErr = nil
		n.run(Interval)
		n.wantWritten("a@1=3")
	})
}

func TestWriteRatePausesAllShares(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.refuseSubmits(errRate)
		n.add("a", 1)
		n.refuseSubmits(nil)
		n.add("b", 1)
		n.run(retryAfter - 10*time.Millisecond)
		n.wantCalls(1, 1)
		n.wantRefusal("b@1", errRate)

		n.run(10 * time.Millisecond)
		n.wantWritten("a@1=1", "b@1=1")
	})
}

func TestStoppedNodeNeitherRetriesNorLogs(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.refuseSubmits(errStopped)
		n.add("a", 1)
		n.run(4 * Interval)
		n.wantCalls(1, 0)
		n.wantRefusal("a@1", errStopped)
	})
}

func TestFinalWritesPendingAdditions(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		for _, name := range []string{"c", "b", "a"} {
			n.add(name, 1)
		}
		n.drain()
		n.wantWritten("c@1=1", "b@1=1", "a@1=1")

		// The deletion is never applied, so it must not hold back the addition that follows it.
		n.queueDeletion("c@1", 1)
		n.add("c", 2)
		n.add("a", 4)
		for s, c := range n.shares.Final {
			if err := n.apply(s, c); err != nil {
				t.Fatal(err)
			}
		}
		n.wantWritten("a@1=5", "c@1=3")
	})
}

func TestRefusalOfFinalWriteIsKept(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.add("a", 1)
		n.drain()
		n.add("a", 1)
		n.coreErr = errLimit
		for s, c := range n.shares.Final {
			if err := n.apply(s, c); !errors.Is(err, errLimit) {
				t.Errorf("Apply = %v, want %v", err, errLimit)
			}
		}

		n.refuseSubmits(errStopped)
		n.run(Interval)
		n.wantCalls(2, 0)
		n.wantRefusal("a@1", errLimit)
	})
}
