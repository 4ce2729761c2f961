package statetest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

const (
	clusterSize = 3
	callers     = 6 // goroutines

	// settleTime lets the entries with a TTL expire, and the cluster converge afterward.
	settleTime = 90 * time.Second
)

// deadlines holds the timeouts of the calls' contexts, so that a context may end before, during or after its call.
var deadlines = []time.Duration{0, time.Microsecond, 10 * time.Millisecond, time.Second}

// isOfNode reports whether m is one of the named methods of Node or Gossip.
func (m method) isOfNode(names ...string) bool {
	return (m.receiver == "Node" || m.receiver == "Gossip") && slices.Contains(names, m.name)
}

// stopsNode reports whether the node needs a restart after a call of m.
func (m method) stopsNode() bool {
	return m.isOfNode("Close", "Leave", "Shutdown", "Stop") || m == method{"Node", "Run"}
}

// breaksCluster reports whether m may rightly keep the nodes from converging, or a node from starting.
func (m method) breaksCluster() bool {
	return m.isOfNode("Bar", "SetResolvers", "Start") || m == method{"Gossip", "Run"}
}

// TestRandomCalls calls random methods from several goroutines, on nodes that those calls also stop. Afterward the nodes
// must agree on the entries, the members and the value of a counter.
func TestRandomCalls(t *testing.T) {
	count, first, steps := uint64(3), uint64(1), 300
	if text := os.Getenv("GRAPEVINE_STATES"); text != "" {
		if _, err := fmt.Sscanf(text, "%d,%d", &count, &first); err != nil {
			t.Fatalf("GRAPEVINE_STATES is %q, want a count and a first seed, such as 100,1", text)
		}
	} else if testing.Short() {
		count, steps = 1, 100
	}

	var calls, restarts int64
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			bubble(t, func(t *testing.T, network *gossiptest.Network) {
				c := &cluster{t: t, network: network, seed: seed}
				c.run(steps)
				calls += c.calls.Load()
				restarts += c.restarts.Load()
			})
		})
	}
	t.Logf("%d seeds, %d calls, %d restarts", count, calls, restarts)
}

// A cluster holds the nodes of one random run. It is safe for concurrent use.
type cluster struct {
	t       *testing.T
	network *gossiptest.Network
	seed    uint64

	stores    [clusterSize]storage.Memory
	processes [clusterSize]atomic.Pointer[process]

	calls, restarts atomic.Int64
}

// A process is one run of a node. It gets calls from the time of its Setup until its successor's.
type process struct {
	*subject
	hasStarted atomic.Bool // whether Start has returned; a call that stopped the node earlier would make Start fail
	isReplaced atomic.Bool // whether a goroutine has taken on the restart
}

func nameOf(i int) string { return fmt.Sprint("n", i%clusterSize) }

// run makes each goroutine take the given number of steps, and then checks the cluster.
func (c *cluster) run(steps int) {
	defer c.close()
	for i := range clusterSize {
		c.start(i)
	}
	if c.t.Failed() {
		return
	}
	methods := slices.DeleteFunc(c.processes[0].Load().methods(), method.breaksCluster)

	var wg sync.WaitGroup
	for caller := range uint64(callers) {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(c.seed, caller))
			for i := 0; i < steps && !c.t.Failed(); i++ {
				c.step(random, methods)
			}
		})
	}
	wg.Wait()
	if !c.t.Failed() {
		nodetest.Pass(settleTime)
		c.checkConverged()
	}
}

// start starts node i with the store of its previous run.
func (c *cluster) start(i int) {
	p := new(process)
	random := rand.New(rand.NewPCG(c.seed, uint64(c.restarts.Load()*clusterSize)+uint64(i)))
	cfg := config(c.network, nameOf(i), &c.stores[i], random.Uint64())
	cfg.Setup = func(n *grapevine.Node) (err error) {
		if p.subject, err = newSubject(n, nameOf(i+1)); err == nil {
			c.processes[i].Store(p)
		}
		return err
	}
	finish(c.t, "Start", func() {
		if _, err := grapevine.Start(context.Background(), cfg); err != nil {
			c.t.Errorf("Start of %s: %v", cfg.Name, err)
			return
		}
		p.hasStarted.Store(true)
	})
}

// step calls a random method on a random node, and restarts the node if the method stops it.
func (c *cluster) step(random *rand.Rand, methods []method) {
	i := random.IntN(clusterSize)
	m := methods[random.IntN(len(methods))]
	deadline := deadlines[random.IntN(len(deadlines))]
	p := c.processes[i].Load()
	if m.stopsNode() && (random.IntN(4) > 0 || !p.hasStarted.Load()) { // nodes should run most of the time
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	finish(c.t, m.String(), func() {
		if err := p.call(ctx, m, false); err != nil {
			c.t.Error(err)
		}
	})
	c.calls.Add(1)

	if m.stopsNode() && !p.isReplaced.Swap(true) {
		closeNode(c.t, p.node)
		c.restarts.Add(1)
		c.start(i)
	}
}

// checkConverged fails the test unless all nodes run, list each other and have the same data.
func (c *cluster) checkConverged() {
	var want string
	for i := range clusterSize {
		p := c.processes[i].Load()
		if nodetest.IsClosed(p.node.Done()) {
			c.t.Errorf("%s has stopped on its own: %v", nameOf(i), p.node.Close())
		}
		if got := len(p.node.Members()); got != clusterSize {
			c.t.Errorf("%s lists %d members, want %d", nameOf(i), got, clusterSize)
		}

		entries := make(map[string]string)
		for key, info := range p.node.Infos(prefix) {
			entries[key] = string(info.Value)
		}
		got := fmt.Sprintf("the entries %q and the count %d", entries, p.counter.Value())
		if i == 0 {
			want = got
		} else if got != want {
			c.t.Errorf("%s has %s, but %s has %s", nameOf(i), got, nameOf(0), want)
		}
	}
}

func (c *cluster) close() {
	for i := range clusterSize {
		if p := c.processes[i].Load(); p != nil {
			closeNode(c.t, p.node)
		}
	}
}
