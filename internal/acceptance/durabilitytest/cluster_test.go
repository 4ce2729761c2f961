package durabilitytest

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// Time is scaled down so that a month takes few simulation steps. Timers.TombstoneTTL is set to one scaled day,
// matching its default of one real day.
const (
	hour = time.Minute
	day  = 24 * hour
)

// mistakenLead is how far ahead a mistaken version is: almost the most that a node accepts, and 57 scaled days.
const mistakenLead = 23 * time.Hour

// absent is the value that cluster.get returns for a key without a live entry.
const absent = ""

// A cluster is a set of simulated nodes that persist the keys under "config:".
type cluster struct {
	*gossiptest.Cluster[*gossip.Gossip]
	*gossiptest.Sim

	logs []*nodetest.Log // warnings of each node, kept across restarts
}

// An option changes the configuration of node i at each of its starts.
type option func(i int, cfg *gossip.Config)

func withLimits(limits gossip.Limits) option {
	return func(_ int, cfg *gossip.Config) { cfg.Limits = limits }
}

// run calls scenario with a cluster of n nodes that have been connected for two hours.
func run(t *testing.T, n int, scenario func(c *cluster), options ...option) {
	t.Helper()
	runFor(t, 2*hour, n, scenario, options...)
}

// runFor is like run, for a cluster that has been connected for the duration warmUp.
func runFor(t *testing.T, warmUp time.Duration, n int, scenario func(c *cluster), options ...option) {
	t.Helper()
	t.Setenv("GOSSIPTEST_SAVE", "0")
	t.Setenv("GOSSIPTEST_SHRINK", "0") // do not shrink a failure, because a scenario depends on all of its faults
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		s.SkipCheck()
		c := &cluster{Sim: s}
		for range n {
			c.logs = append(c.logs, new(nodetest.Log))
		}
		c.Cluster = gossiptest.NewCluster(s, n, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := h.Config()
			cfg.Interval = 0
			cfg.KeepInfos = []string{"config:"}
			cfg.Timers = gossip.Timers{
				TombstoneTTL: day, Ping: hour / 3, Resolve: hour / 3, Sentinel: day, ClusterID: day,
			}
			cfg.Logger = c.logs[h.Index()].Logger(slog.LevelWarn)
			cfg.Store = h.Store()
			for _, o := range options {
				o(h.Index(), &cfg)
			}
			return nodetest.New(s, cfg)
		})
		s.RunFor(warmUp)
		scenario(c)
	})
}

func (c *cluster) must(err error) {
	if err != nil {
		c.Fatal(err)
	}
}

// store fails the test if err, the result of a write on node i, is not nil. It then waits until the node has
// persisted the write.
func (c *cluster) store(i int, err error) {
	c.must(err)
	c.must(c.App(i).WaitStored(c.Context()))
}

func (c *cluster) put(i int, key, value string) {
	c.store(i, c.App(i).AddInfo(key, []byte(value), 0))
}

func (c *cluster) putAt(i int, key, value string, version time.Time) {
	c.store(i, c.App(i).Put(context.Background(), key, []byte(value), &gossip.WriteOptions{Version: version, NoWait: true}))
}

// restore is like putAt, but overrides an old deletion.
func (c *cluster) restore(i int, key, value string, version time.Time, ttl time.Duration) {
	c.store(i, c.App(i).Put(c.Context(), key, []byte(value), &gossip.WriteOptions{Version: version, TTL: ttl, Repair: true}))
}

func (c *cluster) delete(i int, key string) {
	c.store(i, c.App(i).Delete(context.Background(), key, &gossip.WriteOptions{NoWait: true}))
}

func (c *cluster) stop(nodes ...int) {
	for _, i := range nodes {
		if err := c.Stop(i); !errors.Is(err, gossip.ErrTooFewPeers) { // a node that is cut off keeps its writes on its disk
			c.must(err)
		}
	}
}

func (c *cluster) start(nodes ...int) {
	for _, i := range nodes {
		c.Start(i)
	}
}

// restart stops all the nodes cleanly before it starts any of them, and gives them an hour to connect.
func (c *cluster) restart(nodes ...int) {
	c.stop(nodes...)
	c.start(nodes...)
	c.RunFor(hour)
}

// partition separates the nodes from all others for d. It returns immediately.
func (c *cluster) partition(d time.Duration, nodes ...int) {
	c.Faults(fault.Fault{Kind: fault.Partition, At: c.Now(), For: d, Nodes: nodes})
	c.RunFor(0)
}

// heal waits until all faults have ended and the nodes have had time to reconnect.
func (c *cluster) heal() {
	c.Quiet()
	c.RunFor(6 * hour)
}

// get returns the value of key on node i, or absent.
func (c *cluster) get(i int, key string) string {
	value, err := c.App(i).GetInfo(key)
	if !errors.Is(err, gossip.ErrNotFound) {
		c.must(err)
	}
	return string(value)
}

// want checks the value of key on all running nodes.
func (c *cluster) want(key, want string) {
	for i := range c.Len() {
		if !c.Up(i) {
			continue
		}
		if got := c.get(i, key); got != want {
			c.Errorf("hour %d: GetInfo(%q) on n%d = %q, want %q", c.Now()/hour, key, i, got, want)
		}
	}
}

// diskBytes returns the size of the keys and values in the store of node i, which must be running.
func (c *cluster) diskBytes(i int) (n int) {
	store := c.Host(i).Store()
	keys, err := store.List(c.Context(), "")
	c.must(err)
	for _, key := range keys {
		if value, err := store.Get(c.Context(), key); !errors.Is(err, storage.ErrNotFound) { // the node may have deleted the key
			c.must(err)
			n += len(key) + len(value)
		}
	}
	return n
}
