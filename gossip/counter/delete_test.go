package counter_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// deleteKeys deletes the counter as a program does that was written before Counter.Delete.
func deleteKeys(s *gossiptest.Sim, a *app) {
	for key := range a.Infos("hits:") {
		if err := a.Delete(context.Background(), key, &gossip.WriteOptions{NoWait: true}); err != nil {
			s.Fatal(err)
		}
	}
}

func TestDeletionHolds(t *testing.T) {
	for deleter, name := range []string{"by the writer", "by another node"} {
		t.Run(name, func(t *testing.T) {
			eachStore(t, 1, func(s *gossiptest.Sim, configure func(*gossip.Config)) {
				c := newCluster(s, 3, configure)
				s.RunFor(3 * time.Second)
				for _, n := range []uint64{100, 1} { // the second round starts from zero
					c.App(0).hits.Add(n)
					c.App(0).hits.Add(n)
					s.RunFor(time.Second)
					wantNow(s, c, 2*n)
					deleteKeys(s, c.App(deleter))
					s.RunFor(time.Second)
					wantNow(s, c, 0)
				}
				if _, err := c.App(0).Leave(s.Context()); err != nil {
					s.Fatal(err)
				}
				c.Crash(0)
				c.Start(0)
				s.RunFor(3 * time.Second)
				wantNow(s, c, 0)
			})
		})
	}
}

func TestOwnDeletionKeepsTheOrderOfCalls(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, noStore)
		s.RunFor(3 * time.Second)
		a := c.App(0)
		// The deletion follows a queued write, a write that has been applied, and an idle period.
		for _, wait := range []time.Duration{0, 0, 100 * time.Millisecond, time.Second} {
			a.hits.Add(100)
			if wait > 0 {
				s.RunFor(wait)
			}
			a.hits.Add(10)
			deleteKeys(s, a)
			a.hits.Add(1)
			if got := a.hits.Value(); got != 1 {
				s.Errorf("Value() immediately after the calls = %d, want 1", got)
			}
			s.RunFor(time.Second)
			wantNow(s, c, 1)
		}
	})
}

func TestDeleteSparesOtherKeys(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, noStore)
		a := c.App(0)
		a.hits.Add(1)
		c.App(1).hits.Add(2)
		open(a.Gossip, "hits:eu", 0).Add(4)
		s.RunFor(3 * time.Second)
		if err := a.hits.Delete(s.Context()); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)
		wantNow(s, c, 0)
		if got := published(c.App(1).Gossip, "hits:eu"); got != 4 {
			s.Errorf("the counter hits:eu = %d, want 4", got)
		}
	})
}

func TestDeletionDuringPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates a large workload")
	}
	for _, tt := range []struct {
		writes int
		least  uint64
		ttl    time.Duration
	}{
		{writes: 0, least: 0},
		{writes: 30, least: 30},
		{writes: 30, least: 30, ttl: time.Hour},
		{writes: 200, least: 150},
	} {
		t.Run(fmt.Sprintf("writes=%d ttl=%v", tt.writes, tt.ttl), func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c := newCluster(s, 2, noStore)
				hits := open(c.App(0).Gossip, "hits", tt.ttl)
				for range 40 {
					hits.Add(1000)
					s.RunFor(300 * time.Millisecond)
				}
				c.Partition(0)
				deleteKeys(s, c.App(1))
				for range tt.writes {
					s.RunFor(300 * time.Millisecond)
					hits.Add(1)
				}
				s.RunFor(5 * time.Second)
				c.Heal()
				s.RunFor(30 * time.Second)
				got := hits.Value()
				if got < tt.least || got > uint64(tt.writes) {
					s.Errorf("Value() = %d, want %d to %d", got, tt.least, tt.writes)
				}
				wantNow(s, c, got)
			})
		})
	}
}

// Each addition is a different bit, so the final value shows which additions have survived.
func TestDeletionsRaceWithAdditions(t *testing.T) {
	seeds := 10
	if testing.Short() {
		seeds = 2
	}
	eachStore(t, seeds, func(s *gossiptest.Sim, configure func(*gossip.Config)) {
		c := newCluster(s, 3, configure)
		s.RunFor(3 * time.Second)
		var added, deleted, kept uint64
		var deletedAt time.Duration
		for bit := uint64(1); bit != 0; bit <<= 2 {
			s.RunFor(time.Duration(s.Rand().IntN(400)) * time.Millisecond)
			switch a := c.App(s.Rand().IntN(3)); s.Rand().IntN(10) {
			case 0:
				c.Heal()
				c.Partition(s.Rand().IntN(3))
			case 1:
				c.Heal()
			case 2, 3:
				deleted, kept, deletedAt = deleted|a.hits.Value(), 0, s.Now()
				if err := a.hits.Delete(s.Context()); err != nil {
					s.Fatal(err)
				}
			}
			c.App(s.Rand().IntN(3)).hits.Add(bit)
			added |= bit
			if s.Now() > deletedAt+time.Second {
				kept |= bit
			}
		}
		c.Heal()
		s.RunFor(20 * time.Second)
		got := c.App(0).hits.Value()
		wantNow(s, c, got)
		if got&^added != 0 || got&deleted != 0 || kept&^got != 0 {
			s.Errorf("counted twice: %b; back after a deletion: %b; lost: %b", got&^added, got&deleted, kept&^got)
		}
	})
}

// The version of a share is its creation time, which may be longer ago than tombstones are binding.
func TestDeletionOfAnOldShare(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, func(cfg *gossip.Config) { cfg.Timers.TombstoneTTL = 10 * time.Second })
		for range 5 {
			c.App(0).hits.Add(100)
			s.RunFor(6 * time.Second)
		}
		c.Partition(0)
		deleteKeys(s, c.App(1))
		s.RunFor(time.Second)
		c.App(0).hits.Add(1)
		c.Heal()
		s.RunFor(10 * time.Second)
		wantNow(s, c, 1)
	})
}

func TestDeletionHoldsAgainstAStoredShare(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, persisted)
		c.App(0).hits.Add(100)
		s.RunFor(3 * time.Second)
		c.Partition(0)
		deleteKeys(s, c.App(1))
		s.RunFor(time.Second)
		c.App(0).hits.Add(1) // deleted with the share, because its run ends before it hears of the deletion
		s.RunFor(3 * time.Second)
		c.Crash(0)
		c.Crash(1)
		c.Heal()
		c.Start(0)
		c.Start(1)
		c.App(0).hits.Add(2)
		s.RunFor(10 * time.Second)
		wantNow(s, c, 2)
	})
}

func TestDeletionWithSkewedClocks(t *testing.T) {
	for _, skew := range []float64{-5, 5} {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			c := newCluster(s, 2, noStore)
			s.Faults(fault.Fault{Kind: fault.Clock, For: time.Hour, Nodes: []int{1}, Amount: skew})
			for range 10 {
				c.App(0).hits.Add(100)
				s.RunFor(time.Second)
			}
			c.Partition(0)
			deleteKeys(s, c.App(1))
			s.RunFor(time.Second)
			c.App(0).hits.Add(1)
			c.Heal()
			s.RunFor(10 * time.Second)
			wantNow(s, c, 1)
		})
	}
}

// A missedDeletion is a history in which host 0 keeps adding while it is cut off, and host 1 deletes the counter.
type missedDeletion struct {
	downtime time.Duration // of host 1, from the deletion on, or 0 if the host keeps running
	skew     time.Duration // of the clock of host 1
	isLate   bool          // the skew begins during the partition, so that no node corrects it
	maxLoss  time.Duration // the additions of this long after the deletion may be lost
}

// Each addition is a different bit, so the final value shows which additions have survived, and whether one was counted twice.
func (m missedDeletion) run(s *gossiptest.Sim) {
	c := newCluster(s, 2, persisted)
	skew := func(applies bool) {
		if applies && m.skew != 0 {
			s.Faults(fault.Fault{Kind: fault.Clock, At: s.Now(), For: 2 * time.Hour, Nodes: []int{1}, Amount: m.skew.Seconds()})
		}
	}
	skew(!m.isLate)
	s.RunFor(10 * time.Second)

	const ms = time.Millisecond
	deletedAt, bit := s.Now()+40*time.Second, uint64(1)
	var required, optional uint64
	events := map[time.Duration]func(){ // by their time, relative to the deletion
		-2000 * ms: func() { c.Partition(0) },
		-1000 * ms: func() { skew(m.isLate) },
		0: func() {
			if err := c.App(1).hits.Delete(s.Context()); err != nil {
				s.Fatal(err)
			}
			if err := c.App(1).WaitStored(s.Context()); err != nil {
				s.Fatal(err)
			}
			if m.downtime != 0 {
				c.Crash(1)
			}
		},
	}
	if m.downtime != 0 {
		events[m.downtime] = func() { c.Start(1) }
	}
	for _, at := range []time.Duration{-39_950, -20_050, -3050, -1550, -650, -350, -50, 250, 550, 850, 1150, 3050, 20_050, 60_050} {
		at *= ms
		events[at] = func() {
			c.App(0).hits.Add(bit)
			switch {
			case at > m.maxLoss:
				required |= bit
			case at > 0:
				optional |= bit
			}
			bit <<= 2
		}
	}
	for _, at := range slices.Sorted(maps.Keys(events)) {
		s.RunFor(deletedAt + at - s.Now())
		events[at]()
	}

	s.RunFor(10 * time.Second)
	c.Heal()
	s.RunFor(30 * time.Second)
	got := c.App(0).hits.Value()
	wantNow(s, c, got)
	if got&^optional != required {
		s.Errorf("back after the deletion, or counted twice: %b; lost: %b", got&^optional&^required, required&^got)
	}
}

func TestAdditionsAfterAMissedDeletion(t *testing.T) {
	const maxSkew = 500 * time.Millisecond // the default of Timers.MaxSkew
	downtimes := []time.Duration{100 * time.Millisecond, 400 * time.Millisecond, 5 * time.Second, 50 * time.Second, 70 * time.Second}
	corrected := []time.Duration{0, -200 * time.Millisecond, 200 * time.Millisecond, -30 * time.Second, 30 * time.Second}
	if testing.Short() {
		downtimes, corrected = []time.Duration{400 * time.Millisecond, 50 * time.Second}, []time.Duration{-30 * time.Second}
	}

	var cases []missedDeletion
	for _, downtime := range downtimes {
		for _, skew := range corrected {
			remaining := max(skew, 0)
			if skew.Abs() > maxSkew/2 {
				remaining = 0
			}
			cases = append(cases, missedDeletion{downtime: downtime, skew: skew, maxLoss: min(downtime, maxSkew+remaining)})
		}
		for _, skew := range []time.Duration{-maxSkew, maxSkew} {
			cases = append(cases, missedDeletion{downtime: downtime, skew: skew, isLate: true, maxLoss: min(downtime, maxSkew+skew)})
		}
	}
	// Without a restart, the clocks may differ by much more.
	for _, skew := range []time.Duration{-30 * time.Second, 30 * time.Second} {
		cases = append(cases, missedDeletion{skew: skew, isLate: true})
	}
	for _, m := range shortrun.Rows(4, cases) {
		t.Run(fmt.Sprintf("downtime=%v skew=%v late=%v", m.downtime, m.skew, m.isLate), func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, m.run)
		})
	}
}

// Goroutines race with the node's timers, which publish and retire the shares, and with deletions.
func TestConcurrentUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := gossiptest.NewNode(t, nil).Gossip
		const workers, rounds = 4, 100
		var wg sync.WaitGroup
		for i := range workers {
			wg.Go(func() {
				hits, own := open(g, "hits", 0), open(g, fmt.Sprint("own:", i), 0)
				for round := range rounds {
					before := hits.Value()
					hits.Add(1)
					own.Add(100)
					if err := own.Delete(t.Context()); err != nil {
						t.Error(err)
					}
					own.Add(1)
					if after, got := hits.Value(), own.Value(); after <= before || got != 1 {
						t.Errorf("an addition took Value() from %d to %d; after a deletion it is %d, want 1", before, after, got)
					}
					time.Sleep(time.Duration(round%3) * 250 * time.Millisecond)
				}
			})
		}
		wg.Wait()
		time.Sleep(time.Second)
		if got := published(g, "hits"); got != workers*rounds {
			t.Errorf("the entries add up to %d, want %d", got, workers*rounds)
		}
	})
}
