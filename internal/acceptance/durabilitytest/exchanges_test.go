package durabilitytest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

const fruitlessWarning = "keep disagreeing on the entries of a writer"

// withRealTime restores the default timers, which the other tests scale.
func withRealTime(_ int, cfg *gossip.Config) { cfg.Timers = gossip.Timers{} }

// countLogged returns how many warnings of all nodes contain text.
func (c *cluster) countLogged(text string) (n int) {
	for _, log := range c.logs {
		n += log.Count(text)
	}
	return n
}

// The last node misses the deletion of a value that node 0 wrote, and the others evict the tombstone. The nodes must come to agree,
// although the writes of another key never pause.
func TestAgreementBesideWritesOfAnotherKey(t *testing.T) {
	const key = "k:1000"
	for _, tt := range []struct {
		name       string
		nodes      int
		writer     int
		every, ttl time.Duration
		latency    time.Duration
		isLimiter  bool // the application writes nothing, but the writer serves requests
		isDialOnly bool
		isShort    bool
	}{
		{name: "slow", nodes: 3, every: time.Second, ttl: time.Minute},
		{name: "fast", nodes: 3, every: 400 * time.Millisecond, ttl: time.Minute, isShort: true},
		{name: "other node", nodes: 3, writer: 1, every: 400 * time.Millisecond, ttl: time.Minute},
		{name: "limiter", nodes: 3, every: 200 * time.Millisecond, isLimiter: true},
		{name: "permanent", nodes: 3, every: 20 * time.Millisecond, latency: 40 * time.Millisecond},
		{name: "dial-only", nodes: 3, every: 20 * time.Millisecond, latency: 40 * time.Millisecond, isDialOnly: true},
		{name: "quiet links", nodes: 8, every: 25 * time.Millisecond, latency: 40 * time.Millisecond},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if testing.Short() && !tt.isShort {
				t.Skip("one case suffices with -short")
			}
			stale := tt.nodes - 1
			configure := func(i int, cfg *gossip.Config) {
				cfg.Limits.Tombstones = 2
				cfg.DialOnly = tt.isDialOnly && i == stale
			}
			runFor(t, 10*time.Second, tt.nodes, func(c *cluster) {
				c.MaxSteps(50_000_000)
				c.Network(gossiptest.NetworkModel{Latency: tt.latency})
				write := func() { c.must(c.App(tt.writer).AddInfo("load", fmt.Append(nil, c.Now()), tt.ttl)) }
				for i := stale; i >= 0 && tt.isLimiter; i-- {
					limiter, err := ratelimit.New(c.App(i), "api", 600, time.Minute)
					c.must(err)
					write = func() { limiter.Allow("tenant") }
				}
				work := func(d time.Duration) {
					for range d / tt.every {
						write()
						c.RunFor(tt.every)
					}
				}

				c.put(0, key, "deleted")
				c.RunFor(5 * time.Second)
				c.Partition(stale)
				c.delete(0, key)
				c.RunFor(30 * time.Second)
				c.churnExposed(0, "k:1", 30)
				c.RunFor(70 * time.Second)
				work(time.Second)
				c.Heal()
				for left := 180; left > 0 && c.get(0, key) == absent; left-- {
					work(time.Second)
				}
				work(2 * time.Second)
				c.want(key, "deleted")
				if n := c.countLogged(fruitlessWarning); n != 0 {
					c.Errorf("the nodes log %d warnings about fruitless repairs, want none", n)
				}
			}, withRealTime, configure)
		})
	}
}

// Node 1 imports a value over an old tombstone. If a node rejects the value as too large, no exchange can make the nodes agree, and
// each attempt sends all other entries of node 1.
func TestTooLargeImportBacksOffAndWarns(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	const key, limit, others, otherSize = "k", 2048, 20, 1000
	for _, tt := range []struct {
		name        string
		size, small int
		isBusy      bool
	}{
		{name: "idle", size: 2 * limit},
		{name: "small dialer", size: 2 * limit, small: 2},
		{name: "busy", size: 2 * limit, isBusy: true},
		{name: "within the limit", size: limit / 2, isBusy: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			configure := func(i int, cfg *gossip.Config) {
				cfg.Timers.TombstoneTTL = 2 * time.Minute
				if i == tt.small {
					cfg.Limits.Value = limit
				}
			}
			runFor(t, 5*time.Second, 3, func(c *cluster) {
				c.MaxSteps(50_000_000)
				version := time.Now()
				c.RunFor(time.Second)
				c.delete(1, key)
				for i := range others {
					c.put(1, fmt.Sprint("other:", i), string(make([]byte, otherSize)))
				}
				c.RunFor(3 * time.Minute)
				c.restore(1, key, string(make([]byte, tt.size)), version, 0)

				// sentIn returns the entries that the nodes send in d.
				sentIn := func(d time.Duration) (n int) {
					for i := range c.Len() {
						n -= int(c.App(i).Stats().InfosSent)
					}
					for range d / (10 * time.Second) {
						if tt.isBusy {
							c.put(1, "tick", c.Now().String())
						}
						c.RunFor(10 * time.Second)
					}
					for i := range c.Len() {
						n += int(c.App(i).Stats().InfosSent)
					}
					return n
				}
				sentIn(5 * time.Minute)
				// The small node has two links. Each may carry two exchanges, in both directions.
				const ordinary, most = 300, 2 * 2 * 2 * (others + 5)
				if n := sentIn(10 * time.Minute); n > ordinary+most {
					c.Errorf("the nodes send %d entries in minutes 5 to 15, want at most %d", n, ordinary+most)
				}

				isTooLarge := tt.size > limit
				if isMissing := c.get(tt.small, key) == absent; isMissing != isTooLarge {
					c.Errorf("the key is missing on the small node: %t, want %t", isMissing, isTooLarge)
				}
				warnings := c.countLogged(fruitlessWarning)
				if (warnings > 0) != isTooLarge || warnings > 12 {
					c.Errorf("the nodes log %d warnings, want up to 12 if the import is too large, and otherwise none", warnings)
				}
				if n := c.countLogged(fmt.Sprint("writer=", c.App(1).GetNodeID(), " ")); n != warnings {
					c.Errorf("%d of %d warnings name the importer", n, warnings)
				}
			}, withRealTime, configure)
		})
	}
}
