package events_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/storage"
)

func TestCrashBeforeTheSubscriptionIsNoGap(t *testing.T) {
	for name, afterRestart := range map[string]func(*gossiptest.Sim, *gossip.Gossip){
		"publishes again": func(s *gossiptest.Sim, g *gossip.Gossip) { publish(s, g, numbers(nil), 2, 2) },
		"stays silent":    func(*gossiptest.Sim, *gossip.Gossip) {},
		"leaves": func(s *gossiptest.Sim, g *gossip.Gossip) {
			_, err := g.Leave(s.Context())
			check(s, err)
		},
	} {
		if testing.Short() && name != "publishes again" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			scenario(t, func(s *gossiptest.Sim, c *cluster) {
				earlier := subscribe(s, c.App(2), nil) // is read only after the restart
				publish(s, c.App(0), numbers(nil), 1, 1)
				s.RunFor(time.Second)
				c.Crash(0)
				c.Start(0)
				s.RunFor(time.Second)
				afterRestart(s, c.App(0))
				s.RunFor(time.Second)

				_ = c.Stop(1)
				c.Start(1)
				readers := []*reader{subscribe(s, c.App(1), nil).read(0), subscribe(s, c.App(2), nil).read(0)}
				if name != "leaves" { // Position cannot wait for the node to look up a member that has left
					from, err := numbers(nil).Position(events.For(c.App(2)))
					check(s, err)
					readers = append(readers, subscribe(s, c.App(2), &events.SubscribeOptions{From: from}).read(0))
				}
				owed := []*reader{earlier.read(0), subscribe(s, c.App(2), replay).read(0)}
				s.RunFor(10 * time.Second)
				for _, r := range readers {
					r.want()
				}
				for _, r := range owed {
					if name == "publishes again" {
						r.want("1", "sender lost 0", "2")
					} else {
						r.want("1", "sender lost 0")
					}
				}
			})
		})
	}
}

// The subscriber's node hears of both runs only after the restart, but the first one outlived the call to Subscribe.
func TestCrashAfterTheSubscriptionIsAGap(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		publish(s, c.App(0), numbers(nil), 1, 1)
		s.RunFor(time.Second)
		c.Crash(1)
		c.Partition(1)
		c.Start(1)
		r := subscribe(s, c.App(1), nil).read(0)
		s.RunFor(time.Second)
		c.Crash(0)
		c.Start(0)
		s.RunFor(time.Second)
		publish(s, c.App(0), numbers(nil), 2, 2)
		c.Heal()
		s.RunFor(20 * time.Second)
		r.want("sender lost 0", "2")
	})
}

// The head of an earlier run has a higher incarnation, because the clock was ahead or the run was on a copied disk.
// That does not show that the current run had ended before the subscription.
func TestHigherIncarnationDoesNotHideACrash(t *testing.T) {
	for _, isEarlier := range []bool{true, false} {
		t.Run(fmt.Sprint("earlier ", isEarlier), func(t *testing.T) {
			pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
				steps := []func(){
					func() { publish(s, c.App(0), numbers(nil), 1, 1) },
					func() { handSender{s, c.App(0), 0xabc}.headOf(c.App(0).Status().Incarnation+1e12, 1, 0) },
				}
				if isEarlier {
					slices.Reverse(steps)
				}
				for _, step := range steps {
					step()
					s.RunFor(time.Second)
				}
				r := subscribe(s, c.App(1), nil).read(0)
				c.Partition(0)
				publish(s, c.App(0), numbers(nil), 2, 2)
				c.Crash(0)
				s.RunFor(80 * time.Second)
				r.want("sender lost 0")
			})
		})
	}
}

// A node that could be a copy leaves keys unused, at the expense of its earlier events. A clean restart is no copy.
func TestRestartWithASavedIDKeepsTheCapacity(t *testing.T) {
	pair(t, func(cfg *gossip.Config) { cfg.KeepNodeID = true }, func(s *gossiptest.Sim, c *cluster) {
		topic := numbers(&events.Options{Capacity: 16})
		publish(s, c.App(0), topic, 1, 4)
		_ = c.Stop(0)
		c.Start(0)
		check(s, c.App(0).WaitReady(s.Context()))
		publish(s, c.App(0), topic, 5, 16)
		s.RunFor(time.Second)
		r := subscribe(s, c.App(1), replay).read(0)
		s.RunFor(time.Second)
		r.want("1-16")
	})
}

// A disk is a Store that can be copied.
type disk struct {
	storage.Memory
	keys []string
}

func (d *disk) Put(ctx context.Context, key string, value []byte) error {
	d.keys = append(d.keys, key)
	return d.Memory.Put(ctx, key, value)
}

func (d *disk) copy(s *gossiptest.Sim) *disk {
	to := new(disk)
	for _, key := range slices.Clone(d.keys) {
		if value, err := d.Get(s.Context(), key); err == nil {
			check(s, to.Put(s.Context(), key, value))
		}
	}
	return to
}

// Host 2 starts from a copy of the disk of host 0, and both publish before the copy has taken a new ID.
func TestCopiedDiskLosesNoEvent(t *testing.T) {
	for name, tc := range map[string]struct {
		alone     time.Duration
		persisted []string
	}{
		"immediately":      {},
		"alone":            {alone: 6 * time.Second},
		"persisted events": {alone: 6 * time.Second, persisted: []string{events.KeyPrefix}},
	} {
		if testing.Short() && name != "alone" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				disks := []*disk{{}, {}, {}}
				c := newCluster(s, 3, func(cfg *gossip.Config) {
					cfg.Store, cfg.KeepNodeID, cfg.KeepInfos = disks[cfg.NodeID-1], true, tc.persisted
				})
				live := subscribe(s, c.App(1), nil).read(0)
				publish(s, c.App(0), numbers(nil), 1, 3)
				_, err := c.App(2).Leave(s.Context())
				check(s, err)
				_ = c.Stop(2)
				s.RunFor(2 * time.Second)
				disks[2] = disks[0].copy(s)
				if tc.alone > 0 {
					c.Partition(2)
				}
				c.Start(2)
				onCopy := subscribe(s, c.App(2), replay).read(0)
				publish(s, c.App(2), numbers(nil), 101, 103)
				publish(s, c.App(0), numbers(nil), 4, 6)
				s.RunFor(tc.alone)
				c.Heal()
				for i := range 10 {
					s.RunFor(time.Second)
					publish(s, c.App(0), numbers(nil), 7+i, 7+i)
					publish(s, c.App(2), numbers(nil), 104+i, 104+i)
				}
				later := subscribe(s, c.App(1), replay).read(0)
				s.RunFor(15 * time.Second)
				if c.App(0).GetNodeID() == c.App(2).GetNodeID() {
					s.Fatal("the copy has not taken a new ID")
				}
				for _, r := range []*reader{live, onCopy, later} {
					r.between(1, 100).want("1-16")
					r.between(101, 200).want("101-113")
				}
				later.between(0, 0).want()
			})
		})
	}
}

// The original first publishes on a topic while a copy is doing so under the same ID.
func TestOriginalAvoidsTheNextKeyOfACopy(t *testing.T) {
	pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
		copied := handSender{s, c.App(0), 0xabc}
		copied.head(0, 0)
		copied.events(1)
		publish(s, c.App(0), numbers(&events.Options{Capacity: 8}), 101, 101)
		copied.events(2)
		r := subscribe(s, c.App(1), replay).read(0)
		s.RunFor(time.Second)
		r.between(1, 100).want("1-2")
		r.between(101, 200).want("101")
	})
}

// A copy stops before it has taken a new ID, and the original moves to an incarnation above the copy's.
func TestEventsOfAStoppedCopyAreNotLate(t *testing.T) {
	pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
		r, incarnation := subscribe(s, c.App(1), nil).read(0), c.App(0).Status().Incarnation
		original, copied := handSender{s, c.App(0), 0xabc}, handSender{s, c.App(0), 0xdef}
		original.headOf(incarnation-2, 0, 0)
		original.events(1)
		s.RunFor(time.Second)
		original.head(0, 1)
		copied.headOf(incarnation-1, 1, 2)
		copied.events(1, 2)
		s.RunFor(15 * time.Second)
		r.want("1", "1-2")
	})
}

// between returns a reader with the numbers from low to high that r has received so far. A gap counts as 0.
func (r *reader) between(low, high int) *reader {
	return r.filter(func(e events.Event[int]) bool {
		n, _ := e.Value()
		return low <= n && n <= high
	})
}

// Host 0 runs with its clock ahead. Then all hosts restart with the right time, and host 0 has no disk to remember its
// incarnation.
func TestCorrectedClockLosesNoEvent(t *testing.T) {
	for _, tc := range []struct {
		ahead     []int
		persisted bool // host 1 keeps the events of the first run
		ends      bool // the second run ends before the subscriber resumes
	}{
		{ahead: []int{0}},
		{ahead: []int{0}, ends: true},
		{ahead: []int{0}, persisted: true},
		{ahead: []int{0}, persisted: true, ends: true},
		{ahead: []int{0, 1}, ends: true},
	} {
		if testing.Short() && tc.ends {
			continue
		}
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			pair(t, func(cfg *gossip.Config) {
				cfg.KeepInfos = []string{events.KeyPrefix}
				if !tc.persisted || cfg.NodeID == 1 {
					cfg.Store, cfg.KeepInfos = nil, nil
				}
			}, func(s *gossiptest.Sim, c *cluster) {
				restart := func(pause time.Duration) {
					_, _ = c.Stop(0), c.Stop(1)
					s.RunFor(pause)
					c.Start(0)
					c.Start(1)
					s.RunFor(5 * time.Second)
				}
				s.Faults(fault.Fault{Kind: fault.Clock, At: s.Now(), For: 15 * time.Second, Nodes: tc.ahead, Amount: 600})
				restart(time.Second)
				r := subscribe(s, c.App(1), nil).read(0)
				publish(s, c.App(0), numbers(nil), 1, 2)
				s.RunFor(time.Second)
				restart(15 * time.Second)
				publish(s, c.App(0), numbers(nil), 3, 4)
				if tc.ends {
					_ = c.Stop(0)
				}
				resumed := subscribe(s, c.App(1), &events.SubscribeOptions{From: r.position()}).read(0)
				s.RunFor(5 * time.Second)
				resumed.between(1, 100).want("3-4")
			})
		})
	}
}

// The first run's events have timestamps in the future, so they win against those that the second run writes under
// the same keys before it has heard of them. The ring is full, so no key is safe.
func TestEventsBeforeJoiningSurviveACorrectedClock(t *testing.T) {
	topic := numbers(&events.Options{Capacity: 4})
	pair(t, func(cfg *gossip.Config) { cfg.Store = nil }, func(s *gossiptest.Sim, c *cluster) {
		s.Faults(fault.Fault{Kind: fault.Clock, At: s.Now(), For: 5 * time.Second, Nodes: []int{0, 1}, Amount: 600})
		s.RunFor(time.Second)
		r := subscribe(s, c.App(1), nil).read(0)
		publish(s, c.App(0), topic, 1, 4)
		_ = c.Stop(0)
		s.RunFor(5 * time.Second)
		c.Start(0)
		publish(s, c.App(0), topic, 5, 7)
		s.RunFor(time.Second)
		r.want("1-7")
	})
}

func TestPositionFollowsACorrectedClock(t *testing.T) {
	pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
		s.Faults(fault.Fault{Kind: fault.Clock, At: s.Now(), For: 2 * time.Second, Nodes: []int{1}, Amount: 7200})
		s.RunFor(time.Second)
		r := subscribe(s, c.App(1), nil).read(0)
		s.RunFor(5 * time.Second)
		publish(s, c.App(0), numbers(nil), 1, 1)
		s.RunFor(time.Second)
		resumed := subscribe(s, c.App(1), &events.SubscribeOptions{From: r.position()}).read(0)
		publish(s, c.App(0), numbers(nil), 2, 2)
		s.RunFor(time.Second)
		resumed.want("2")
	})
}

// A joining node receives the second run first, and nothing in that run's head shows that it had a predecessor.
func TestJoiningNodeReplaysRunsInOrder(t *testing.T) {
	for name, tc := range map[string]struct {
		isReady bool          // the second run publishes only once it is ready
		age     time.Duration // of its event when the other node starts
	}{
		"the ring wraps around":                     {isReady: true, age: time.Second},
		"the offset is a guess":                     {age: time.Second},
		"the run is no older than the subscription": {isReady: true},
	} {
		t.Run(name, func(t *testing.T) {
			pair(t, func(cfg *gossip.Config) { cfg.Store = nil }, func(s *gossiptest.Sim, c *cluster) {
				topic, last, want := numbers(&events.Options{Capacity: 8}), 1, []string{"1", "sender lost 0", "2"}
				if tc.isReady {
					last, want = 8, []string{"missed 1", "2-8", "sender lost 0", "9"}
				}
				addRows(s, c.App(0), "row:", 30)
				publish(s, c.App(0), topic, 1, last)
				s.RunFor(time.Second)
				c.Crash(0) // a final head would overtake the rows
				c.Start(0)
				if tc.isReady {
					check(s, c.App(0).WaitReady(s.Context()))
				}
				publish(s, c.App(0), topic, last+1, last+1)
				s.RunFor(tc.age)
				_ = c.Stop(1)
				s.Faults(fault.Fault{Kind: fault.HostRate, At: s.Now(), For: time.Minute, Nodes: []int{1}, Amount: 200 << 10})
				c.Start(1)
				r := subscribe(s, c.App(1), replay).read(0)
				s.RunFor(5 * time.Second)
				r.want(want...)
			})
		})
	}
}

// A copy takes a new ID. Later it is cut off, publishes its next event and crashes.
func TestCrashAfterTakingANewIDIsAGap(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		disks := []*disk{{}, {}, {}}
		c := newCluster(s, 3, func(cfg *gossip.Config) { cfg.Store, cfg.KeepNodeID = disks[cfg.NodeID-1], true })
		r := subscribe(s, c.App(1), nil).read(0)
		_ = c.Stop(2)
		disks[2] = disks[0].copy(s)
		c.Partition(2)
		c.Start(2)
		publish(s, c.App(2), numbers(nil), 1, 1)
		c.Heal()
		s.RunFor(20 * time.Second)
		if c.App(0).GetNodeID() == c.App(2).GetNodeID() {
			s.Fatal("the copy has not taken a new ID")
		}
		r.want("1")
		c.Partition(2)
		publish(s, c.App(2), numbers(nil), 2, 2)
		c.Crash(2)
		s.RunFor(20 * time.Second)
		r.want("1", "sender lost 0")
	})
}

// Only host 2 holds the first run of host 0. The subscriber has read the second run, which the cluster then loses.
func TestRunBeforeALostRunIsLate(t *testing.T) {
	for name, pause := range map[string]time.Duration{"known to have failed": 20 * time.Second, "still listed as running": 0} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c := newCluster(s, 3, nil)
				c.Crash(1)
				publish(s, c.App(0), numbers(nil), 1, 2)
				s.RunFor(time.Second)
				c.Partition(2)
				c.Crash(0)
				c.Start(0)
				c.Start(1)
				first := subscribe(s, c.App(1), replay).read(0)
				publish(s, c.App(0), numbers(nil), 3, 3)
				s.Eventually(30*time.Second, "the second run is read", func() error {
					if len(first.between(3, 3).got) == 0 {
						return errors.New("no event")
					}
					return nil
				})
				c.Crash(0)
				c.Crash(1)
				s.RunFor(pause)
				c.Heal()
				c.Start(1)
				r := subscribe(s, c.App(1), &events.SubscribeOptions{From: first.position()}).read(0)
				s.RunFor(40 * time.Second)
				r.between(1, 3).want()
				r.filter(func(e events.Event[int]) bool {
					_, err := e.Value()
					return err != nil && err.(*events.Gap).Reason == events.Missed
				}).want("missed 2")
			})
		})
	}
}
