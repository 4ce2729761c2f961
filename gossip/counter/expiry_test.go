package counter_test

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
)

// open returns the counter with the given name and TTL, both of which must be valid.
func open(g *gossip.Gossip, name string, ttl time.Duration) *counter.Counter {
	c, err := counter.NewExpiring(g, name, ttl)
	if err != nil {
		panic(err)
	}
	return c
}

var shareKey = regexp.MustCompile(`^(.*):[0-9a-f]{16}$`)

// published sums the live entries of a counter, as a program that reads the keys directly would.
func published(g *gossip.Gossip, name string) (sum uint64) {
	for key, info := range g.Infos(name + ":") {
		if m := shareKey.FindStringSubmatch(key); m != nil && m[1] == name {
			n, _ := strconv.ParseUint(string(info.Value), 10, 64)
			sum += n
		}
	}
	return sum
}

// wantNow checks that every running node has the given value, and that its entries add up to that value.
func wantNow(s *gossiptest.Sim, c *gossiptest.Cluster[*app], want uint64) {
	s.Helper()
	for i := range c.Len() {
		if !c.Up(i) {
			continue
		}
		if got, sum := c.App(i).hits.Value(), published(c.App(i).Gossip, "hits"); got != want || sum != want {
			s.Fatalf("host %d has Value() = %d and entries that add up to %d, want %d", i, got, sum, want)
		}
	}
}

func TestExpiry(t *testing.T) {
	eachStore(t, 1, func(s *gossiptest.Sim, configure func(*gossip.Config)) {
		c := newCluster(s, 3, configure)
		s.RunFor(3 * time.Second)
		held := open(c.App(0).Gossip, "hits", 5*time.Second)
		for range 8 { // for longer than the TTL, and each time through a new Counter
			open(c.App(0).Gossip, "hits", 5*time.Second).Add(1)
			s.RunFor(time.Second)
		}
		s.RunFor(3500 * time.Millisecond)
		wantNow(s, c, 8)
		s.RunFor(time.Second)
		wantNow(s, c, 0)

		held.Add(1)
		held.Add(1)
		if err := c.Stop(0); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)
		wantNow(s, c, 2)
		s.RunFor(5 * time.Second)
		wantNow(s, c, 0) // the final write has a TTL too
		if n := c.App(1).Status().Tombstones; n != 0 {
			s.Errorf("Status().Tombstones = %d, want 0", n)
		}
	})
}

func TestIdleShareExpiresAlone(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, noStore)
		s.RunFor(3 * time.Second)
		open(c.App(0).Gossip, "hits", 5*time.Second).Add(1)
		s.RunFor(3 * time.Second)
		open(c.App(1).Gossip, "hits", 5*time.Second).Add(10)
		for _, want := range []uint64{11, 10, 10, 0} {
			s.RunFor(1500 * time.Millisecond)
			wantNow(s, c, want)
		}
	})
}

func TestExpiryAcrossRestartOfAllNodes(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, persisted)
		for range 3 {
			s.RunFor(5 * time.Second)
			open(c.App(0).Gossip, "hits", 10*time.Second).Add(1)
		}
		s.RunFor(3 * time.Second)
		c.Crash(0)
		c.Crash(1)
		c.Start(0)
		c.Start(1)
		s.RunFor(6 * time.Second)
		wantNow(s, c, 3)
		s.RunFor(2 * time.Second)
		wantNow(s, c, 0)
		s.RunFor(3 * time.Second)
		c.Crash(0)
		c.Crash(1)
		c.Start(0)
		c.Start(1)
		s.RunFor(10 * time.Second)
		wantNow(s, c, 0)
		if n := c.App(1).Status().Tombstones; n != 0 {
			s.Errorf("Status().Tombstones = %d, want 0", n)
		}
	})
}

func TestBadTTL(t *testing.T) {
	g := gossiptest.NewNode(t, nil).Gossip
	for _, ttl := range []time.Duration{-time.Second, 30, time.Second - 1} {
		if _, err := counter.NewExpiring(g, "hits", ttl); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("NewExpiring(%v) = %v, want ErrConfig", ttl, err)
		}
	}
}

func TestUnusedNamesTakeNoMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates a large workload")
	}
	const names = 3000
	for name, use := range map[string]func(c *counter.Counter){
		"read":        func(c *counter.Counter) { c.Value() },
		"added once":  func(c *counter.Counter) { c.Add(1); c.Value() },
		"added twice": func(c *counter.Counter) { c.Add(1); synctest.Wait(); c.Add(1) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(cfg *gossip.Config) {
					cfg.Interval, cfg.Timers.TombstoneTTL = time.Second, time.Minute
				}}).Gossip
				round := func(period int) int {
					for i := range names {
						use(open(g, fmt.Sprintf("tenant:%d:%d", i, period), time.Second))
					}
					// The node's map of queued writes grows by as much as this goroutine happens to run ahead of the
					// event loop, and the node shrinks it only every ten minutes.
					time.Sleep(11 * time.Minute)
					return heap.Live()
				}
				before := round(0) // lets the node's reusable buffers grow
				round(1)
				grown := round(2) - before
				t.Logf("the heap grew by %d bytes", grown)
				if grown > 2*names*8 {
					t.Errorf("each past name retains %d bytes, want at most 8", grown/(2*names))
				}
			})
		})
	}
}

func TestAddDoesNotAllocate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hits := open(gossiptest.NewNode(t, nil).Gossip, "hits", time.Minute)
		hits.Add(1)
		synctest.Wait()
		if n := testing.AllocsPerRun(1000, func() { hits.Add(1) }); n != 0 {
			t.Errorf("Add makes %v allocations, want 0", n)
		}
	})
}

// The entries of a share keep the version of its first write, which must not count as time spent in the network.
func TestOldShareIsNotReportedAsDelayed(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, noStore)
		for range 3 {
			s.RunFor(10 * time.Second)
			open(c.App(0).Gossip, "hits", time.Minute).Add(1)
		}
		s.RunFor(time.Second)
		if sum := c.App(1).Stats().DelaySum; sum > 5*time.Second {
			s.Errorf("Stats().DelaySum = %v, want at most 5s", sum)
		}
	})
}
