package discoverytest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// roll replaces all nodes twice, in batches, with nodes that have new names. Each old node writes an entry just before it stops. The
// function fault is called with the running nodes before one of the batches.
func (w *world) roll(nodes []*node, batch int, s spec, fault func(running []*node)) []*node {
	w.t.Helper()
	steps, excuses := 2*len(nodes)/batch, 2
	var unconfirmed []string // Shutdown hands these to one node, which need not be the one that the next node catches up from
	for step := range steps {
		if step == int(w.seed)%steps {
			fault(nodes)
		}
		start := time.Now()
		nodes = append(nodes, w.start(batch, s)...)
		w.recorded("ready", time.Since(start).Seconds())
		// A node that is still cut off by the fault cannot pass on a write, whatever its seeds are.
		w.await("linked", time.Minute, func() error { return w.apart(nodes) })
		for _, old := range nodes[:batch] {
			w.check(old.Put(w.t.Context(), "last:"+old.name, nil, nil))
		}
		for i, err := range w.tryShutDown(nodes[:batch]...) {
			// The search for a successor is short (rule H3), so lost messages can defeat it. Shutdown must then say so.
			if errors.Is(err, gossip.ErrTooFewPeers) && w.isLossy() && excuses > 0 {
				excuses--
				continue
			}
			w.check(err)
			unconfirmed = append(unconfirmed, "last:"+nodes[i].name)
		}
		nodes = nodes[batch:]
	}
	w.written = append(w.written, unconfirmed...)
	return nodes
}

func TestRollingUpdate(t *testing.T) {
	t.Parallel()
	faults := map[string]func(*world, []*node){
		"no fault": func(*world, []*node) {},
		"paused":   func(w *world, running []*node) { w.pauseFor(2*time.Minute, running) },
		"broker restarts": func(w *world, _ []*node) {
			// The outage begins while the new nodes are starting.
			delay, outage := time.Duration(w.seed%7)*15*time.Millisecond, time.Duration(w.seed%3)*10*time.Second
			time.AfterFunc(delay, func() { w.stopFor(outage) })
		},
	}
	for name, fault := range faults {
		for _, batch := range []int{1, 4} {
			for _, loss := range []float64{0, 0.2} {
				t.Run(fmt.Sprintf("%s/batch=%d/loss=%v", name, batch, loss), func(t *testing.T) {
					run(t, func(w *world) {
						nodes := w.form(4, spec{})
						w.locked(func() { w.loss = loss })
						w.wantRecovery(w.roll(nodes, batch, spec{}, func(running []*node) { fault(w, running) }))
					})
				})
			}
		}
	}
}

// Nodes that are bootstrapped at every start wait only five seconds for the others. That must suffice without a fault, although the
// listener is replaced too.
func TestRollingUpdateWithBootstrap(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ size, batch int }{{1, 1}, {2, 1}, {4, 4}} {
		t.Run(fmt.Sprintf("nodes=%d/batch=%d", c.size, c.batch), func(t *testing.T) {
			run(t, func(w *world) {
				s := spec{bootstraps: true}
				w.wantRecovery(w.roll(w.form(c.size, s), c.batch, s, func([]*node) {}))
			})
		})
	}
}

// Without the survey that follows the end of a link, the new node would have to wait for a beacon, and often be ready and empty first.
func TestListenerIsReplaced(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		others := w.form(4, spec{})
		for range 2 { // the nodes dial their seed anyway when they lose the node through which they have joined
			time.Sleep(10 * time.Minute) // they now probe the seed only every few minutes
			var listener *node
			listener, others = w.split(others)
			w.crash(listener)
			w.await("a new listener", 10*time.Second, func() error {
				if len(w.listeners()) == 0 {
					return errors.New("no node listens")
				}
				return nil
			})
		}
		w.wantRecovery(append(others, w.start(1, spec{bootstraps: true})...))
	})
}

func TestStartTogether(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		const size = 10
		isSetUp, results := make(chan *node), make(chan error, size)
		for range size {
			go func() {
				_, err := w.try(spec{onSetup: func(n *node) { isSetUp <- n }})
				results <- err
			}()
		}
		var nodes []*node
		for range size {
			nodes = append(nodes, <-isSetUp)
		}
		w.wantWhole(10*time.Second, nodes)

		time.Sleep(time.Minute)
		for _, n := range nodes {
			w.wantText("CheckReady", n.CheckReady(), "only others that are waiting too", "bootstrap one of its nodes")
		}
		w.check(nodes[w.seed%size].Bootstrap())
		for range size {
			w.check(<-results)
		}
		w.split(nodes)
		w.wantRecovery(nodes)
	})
}

func TestSilenceIsNoProof(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		n, result := w.launch(spec{timeout: 2 * time.Hour})
		time.Sleep(time.Hour)
		if err := n.CheckReady(); !errors.Is(err, gossip.ErrNotReady) || n.Status().Partitioned {
			w.t.Errorf("CheckReady = %v and Partitioned = %t, want ErrNotReady and false", err, n.Status().Partitioned)
		}
		advice := []string{"waiting for another node to appear on the broker", "if the cluster is new", "bootstrap one of its nodes"}
		w.wantText("CheckReady", n.CheckReady(), advice...)
		w.wantText("the log", n.log.Records("node is not ready yet", slog.LevelWarn), advice...)
		w.check(n.Bootstrap())
		w.check(<-result)
		w.write(n)
		w.wantRecovery(append(w.start(1, spec{}), n))
	})
}

func TestBootstrappedNodeStartsAlone(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		n := w.start(1, spec{bootstraps: true, change: func(c *grapevine.Config) {
			c.WaitReady = false
			if w.seed%2 == 1 { // shorter than a search
				c.Configure = func(c *gossip.Config) { c.Seed, c.Timers.Dial = w.seed, 3*time.Second }
			}
		}})[0]
		n.log.Reset()
		time.Sleep(10 * time.Minute)
		w.wantNoWarning(n.name, n.log)
		if s := n.Status(); s.Partitioned || !hook.Of(n).IsCaughtUp() || n.CheckReady() != nil {
			w.t.Errorf("Partitioned = %t, CaughtUp = %t and CheckReady = %v, want false, true and nil", s.Partitioned, hook.Of(n).IsCaughtUp(), n.CheckReady())
		}
	})
}

// The last node is Partitioned while it cannot reach the broker, or still counts others as members.
func TestLastNode(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		nodes := w.form(2, spec{})
		last := nodes[w.seed%2]
		wantPartitioned := func(when string) {
			if !last.Status().Partitioned {
				w.t.Errorf("the node is not Partitioned %s", when)
			}
		}
		w.crash(nodes[1-w.seed%2])
		time.Sleep(30 * time.Second)
		if len(last.Members()) > 1 {
			wantPartitioned("while it has another member")
		}
		w.wantRecovery([]*node{last})

		w.stopFor(time.Minute)
		time.Sleep(30 * time.Second)
		wantPartitioned("during an outage")
		w.wantRecovery([]*node{last})
	})
}

func TestLongOutage(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		nodes := w.form(4, spec{})
		w.shutDown(nodes[0])
		time.Sleep(time.Duration(w.seed%2) * 10 * time.Second) // the outage may begin before another node listens
		w.stopFor(3 * time.Hour)
		time.Sleep(3*time.Hour - time.Minute)
		for _, n := range nodes[1:] {
			w.write(n)
		}
		time.Sleep(time.Minute)
		w.wantWhole(30*time.Second, nodes[1:])
		w.wantRecovery(nodes[1:])
	})
}

// halves returns the nodes of two clusters that have never met, and are still on different sides of the broker.
func (w *world) halves(size int) []*node {
	w.t.Helper()
	nodes := w.form(size, spec{})
	w.locked(func() {
		for _, n := range nodes {
			w.side[n.name] = 1
		}
	})
	nodes = append(nodes, w.form(size, spec{})...)
	time.Sleep(10 * time.Minute) // the nodes now probe their seed only every few minutes
	return nodes
}

func TestHalvesMerge(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 4} {
		t.Run(fmt.Sprint("nodes=", size), func(t *testing.T) {
			run(t, func(w *world) {
				nodes := w.halves(size)
				w.locked(func() { clear(w.side) })
				w.wantWhole(mergeLimit, nodes)
				w.split(nodes)
				w.wantRecovery(nodes)
			})
		})
	}
}

// A work queue keeps the beacons and calls of the old nodes for the new ones.
func TestReturnFromZero(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		listener, others := w.split(w.form(4, spec{}))
		w.locked(func() { w.denies = func(verb, inbox string) bool { return verb == "subscribe" && inbox == lobby } })
		w.crash(listener)
		time.Sleep(10 * time.Minute)
		for _, n := range others {
			w.crash(n)
		}
		w.locked(func() { w.denies = nil })

		w.written = nil
		w.wantRecovery(w.form(3, spec{timeout: 20 * time.Second}))
	})
}

// startWithNamedSeed starts a node without keys, whose only seed is the given name.
func startWithNamedSeed(ctx context.Context, b *broker, name, seed string, logger *slog.Logger) (*grapevine.Node, error) {
	connect := func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		return b.connect(ctx, name, inbox, deliver)
	}
	tr, err := msgtransport.Listen(ctx, transport.MakeAddr(network, name), msgtransport.Broker{Connect: connect}, nil)
	if err != nil {
		return nil, err
	}
	return grapevine.Start(ctx, grapevine.Config{
		Cluster: clusterName, Name: name, Transport: tr, Seeds: []string{network + ":" + seed}, WaitReady: true, Logger: logger,
	})
}

func TestChangeOverFromNamedSeeds(t *testing.T) {
	t.Parallel()
	run(t, changeOver)
}

// changeOver follows the steps in docs/brokers.md. The nodes with a named seed must not notice the lobby.
func changeOver(w *world) {
	var old []*grapevine.Node
	var logs []*nodetest.Log
	startNamed := func(name string) {
		log := new(nodetest.Log)
		n, err := startWithNamedSeed(w.t.Context(), w.broker, name, "old-0", log.Logger(slog.LevelInfo))
		w.check(err)
		old, logs = append(old, n), append(logs, log)
	}
	defer func() {
		for _, n := range old {
			n.Close()
		}
	}()
	startNamed("old-0")
	startNamed("old-1")
	w.written = []string{"flag"}
	w.check(old[0].AddInfo("flag", nil, 0))
	time.Sleep(time.Second)

	both := spec{isPlaintext: true, change: func(c *grapevine.Config) { c.Seeds = append(c.Seeds, network+":old-0") }}
	nodes := w.start(3, both)
	time.Sleep(time.Minute)

	// If the change is undone, a node with a named seed gets the checks that are meant for the process that had its name.
	listener, others := w.split(nodes)
	w.shutDown(others[0])
	startNamed(others[0].name)
	nodes = append(w.start(3, spec{isPlaintext: true}), listener, others[1])
	time.Sleep(5 * time.Minute)
	for i, n := range slices.Backward(old) {
		w.wantNoWarning("a node with a named seed", logs[i])
		_, err := n.GetInfo("flag")
		w.check(errors.Join(err, n.Shutdown(w.t.Context())))
	}
	w.wantRecovery(append(nodes, w.start(1, spec{isPlaintext: true})...))
}
