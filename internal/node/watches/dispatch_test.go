package watches

import (
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
)

// describe returns a text such as "added a1" for the key a with the timestamp 1.
func describe(item Item) string {
	return fmt.Sprintf("%s %s%d", kindNames[item.Kind], item.Record.Key(), item.Record.Stamp().Wall)
}

// checkTake takes one event from w. An empty text stands for no event.
func checkTake(t *testing.T, w *Watch, want string) {
	t.Helper()
	var got string
	if item, ok := w.Take(); ok {
		got = describe(item)
	}
	if got != want {
		t.Errorf("Take = %q, want %q", got, want)
	}
}

// TestPackageExample follows the example in the package comment.
func TestPackageExample(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.publish(core.Added, "a", 1)
		n.publish(core.Added, "b", 1)
		w := n.watch(Options{Sync: true}, keymatch.Prefix(""))
		n.Add(w)
		synctest.Wait() // the replay has been read, but has not reached the loop

		n.publish(core.Updated, "a", 2)
		checkTake(t, w, "")

		n.runUntilIdle()
		checkTake(t, w, "added a2")
		checkTake(t, w, "added b1")

		n.publish(core.Updated, "b", 2)
		n.publish(core.Updated, "b", 3)
		n.publish(core.Added, "c", 1)
		n.publish(core.Deleted, "c", 2)
		isSynced := false
		n.Await(new(atomic.Bool), func() { isSynced = true })
		if got := n.shared.Counters.Queued.Load(); got != 1 {
			t.Errorf("%d events are queued, want 1", got)
		}

		checkTake(t, w, "updated b3")
		n.runUntilIdle()
		if isSynced {
			t.Error("the Sync call is complete while the consumer is handling b3")
		}
		checkTake(t, w, "")
		n.runUntilIdle()
		if !isSynced {
			t.Error("the Sync call is not complete after the consumer has handled b3")
		}
	})
}

func TestOptionsSelectChanges(t *testing.T) {
	for _, tt := range []struct {
		name string
		opts Options
		want string
	}{
		{name: "default", want: "added a1 "},
		{name: "Redundant", opts: Options{Redundant: true}, want: "added a1 refreshed b1 "},
		{name: "OriginChanges", opts: Options{Redundant: true, OriginChanges: true}, want: "added a1 refreshed b1 refreshed c1 "},
		{name: "Hidden", opts: Options{Hidden: true}, want: "added a1 expired e1 "},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t)
			w := n.start(tt.opts)
			n.Notify(changeOf(core.Added, "a", 1))
			n.Notify(changeOf(core.Refreshed, "b", 1))
			n.Notify(changeOf(core.Moved, "c", 1))
			n.Notify(changeOf(core.AddedDead, "d", 1))
			n.Notify(changeOf(core.Unchanged, "d", 1))
			n.NotifyHidden(record("e", 1))
			if got := takeAll(w); got != tt.want {
				t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
			}
		})
	}
}

func TestFullBufferDropsOldestChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		w := n.start(Options{Every: true, Buffer: 2})
		for wall := range int64(5) {
			n.publish(core.Updated, "a", wall)
		}

		var got []string
		w.TakeBatch(func(item Item) { got = append(got, fmt.Sprint(describe(item), " after ", item.Dropped)) })
		if want := []string{"updated a3 after 3", "updated a4 after 0"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if got := n.shared.Counters.Dropped.Load(); got != 3 {
			t.Errorf("Counters.Dropped = %d, want 3", got)
		}
	})
}

func TestEmptyReplayIsSeparateBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		w := n.start(Options{Mark: true})
		n.publish(core.Added, "a", 1)

		var sizes []int
		for range 3 {
			size := 0
			isBatch := w.TakeBatch(func(Item) { size++ })
			if isBatch {
				sizes = append(sizes, size)
			}
		}
		if want := []int{0, 1}; !slices.Equal(sizes, want) || !w.IsMarked() {
			t.Errorf("the batches have %v events and IsMarked = %t, want %v and true", sizes, w.IsMarked(), want)
		}
	})
}

func TestIterationEndsWhenNodeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		w := n.start(Options{})
		var got []string
		go func() {
			for item := range Iterate(t.Context(), w, w.Take) {
				got = append(got, describe(item))
			}
		}()
		synctest.Wait()
		n.publish(core.Added, "a", 1)
		synctest.Wait()

		n.shared.Stopping.Store(true)
		close(n.stopped)
		synctest.Wait()
		if want := []string{"added a1"}; !slices.Equal(got, want) || len(n.unregistered) != 1 {
			t.Errorf("got %q and %d releases, want %q and 1", got, len(n.unregistered), want)
		}
	})
}

// TestSlowCallback blocks a callback in its first call. It must have one worker, and later get only the latest values.
func TestSlowCallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		proceed := make(chan struct{})
		var got []string
		w := n.start(Options{Callback: func(rec *core.Record) {
			got = append(got, fmt.Sprint(rec.Key(), rec.Stamp().Wall))
			<-proceed
		}})
		n.shared.Clock.NoteStep(100)
		n.publish(core.Added, "a", 1)
		n.runUntilIdle()

		n.shared.Clock.NoteStep(200)
		n.publish(core.Updated, "a", 2)
		n.publish(core.Updated, "a", 3)
		n.publish(core.Deleted, "b", 1)
		n.runUntilIdle()
		if since := w.WaitingSince(); since != 100 || len(got) != 1 {
			t.Errorf("while the callback is blocked, WaitingSince = %d after the calls %q, want 100 after one", since, got)
		}

		close(proceed)
		n.runUntilIdle()
		if want := []string{"a1", "a3"}; !slices.Equal(got, want) {
			t.Errorf("the callback got %q, want %q", got, want)
		}
		if w.isBusy || w.WaitingSince() != 0 {
			t.Errorf("the idle callback has a worker: %t, and WaitingSince = %d, want false and 0", w.isBusy, w.WaitingSince())
		}
	})
}

func TestCallbackContinuesAfterPanicAndGoexit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		for _, key := range []string{"a", "b", "c"} {
			n.publish(core.Added, key, 1)
		}
		n.start(Options{Callback: func(rec *core.Record) {
			switch rec.Key() {
			case "a":
				panic("on purpose")
			case "b":
				runtime.Goexit()
			}
		}})
		if c := n.shared.Counters; c.Calls.Load() != 3 || c.Panics.Load() != 2 {
			t.Errorf("%d calls and %d panics are counted, want 3 and 2", c.Calls.Load(), c.Panics.Load())
		}
	})
}

func TestSystemConfigCallbackGetsOnlyValidConfigs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.cfg.System.Store(record("system-db", 1))
		n.publish(core.Updated, "system-db", 2) // invalid
		var got []int64
		n.start(Options{IsSystemConfig: true, Callback: func(rec *core.Record) { got = append(got, rec.Stamp().Wall) }})

		n.publish(core.Updated, "system-db", 3) // invalid
		n.runUntilIdle()
		n.NotifySystemConfig(record("system-db", 4))
		n.publish(core.Updated, "system-db", 4)
		n.runUntilIdle()
		if want := []int64{1, 4}; !slices.Equal(got, want) {
			t.Errorf("the callback got the configs %v, want %v", got, want)
		}
	})
}
