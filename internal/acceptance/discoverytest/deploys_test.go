package discoverytest

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// roll replaces all nodes twice, in batches, with nodes that have new names. Each old node writes an entry just before it stops. The
// function fault is called with the running nodes before one of the batches.
func (w *world) roll(nodes []*node, batch int, s spec, fault func(running []*node)) []*node {
	w.Helper()
	steps, excuses := 2*len(nodes)/batch, 2
	var unconfirmed []string // Shutdown hands these to one node, which need not be the one that the next node catches up from
	faultStep := w.Rand().IntN(steps)
	for step := range steps {
		if step == faultStep {
			fault(nodes)
		}
		nodes = append(nodes, w.start(batch, s)...)
		// A node that is still cut off by the fault cannot pass on a write, whatever its seeds are.
		w.await("linked", time.Minute, func() error { return w.apart(nodes) })
		for _, old := range nodes[:batch] {
			w.check(old.Put(w.Context(), "last:"+old.name, nil, nil))
		}
		for i, err := range w.tryShutDown(nodes[:batch]...) {
			// The search for a successor is short (rule H3), so lost messages can defeat it. Shutdown must then say so.
			if errors.Is(err, gossip.ErrTooFewPeers) && w.isLossy && excuses > 0 {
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
	type row struct {
		name  string
		fault func(w *world, running []*node)
	}
	for _, r := range sample(2,
		row{"no fault", func(*world, []*node) {}},
		row{"paused", func(w *world, running []*node) { w.pauseFor(2*time.Minute, running...) }},
		row{"broker restarts", func(w *world, _ []*node) {
			// The outage begins while the new nodes are starting.
			outage := pick(w, 0, 10*time.Second, 20*time.Second)
			w.At(w.Now()+w.Rand().N(100*time.Millisecond), func() { w.stopBrokerFor(outage) })
		}},
	) {
		for _, loss := range sample(1, 0, 0.2) {
			t.Run(fmt.Sprintf("%s/loss=%v", r.name, loss), func(t *testing.T) {
				run(t, func(w *world) {
					nodes := w.form(4, spec{})
					w.setLoss(loss)
					w.wantRecovery(w.roll(nodes, pick(w, 1, 4), spec{}, func(running []*node) { r.fault(w, running) }))
				})
			})
		}
	}
}

// Nodes that are bootstrapped at every start wait only five seconds for the others. That must suffice without a fault, although the
// listener is replaced too.
func TestRollingUpdateWithBootstrap(t *testing.T) {
	type row struct{ size, batch int }
	for _, c := range sample(0, row{1, 1}, row{2, 1}, row{4, 4}) {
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
	run(t, func(w *world) {
		others := w.form(4, spec{})
		for range 2 { // the nodes dial their seed anyway when they lose the node through which they have joined
			w.idle(10 * time.Minute) // they now probe the seed only every few minutes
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
	run(t, func(w *world) {
		var nodes []*node
		for range shortrun.Size(10, 4) {
			nodes = append(nodes, w.spawn(spec{}))
		}
		for _, n := range nodes {
			<-n.isSetUp
		}
		w.wantWhole(10*time.Second, nodes)

		w.RunFor(time.Minute)
		for _, n := range nodes {
			w.wantText("CheckReady", n.CheckReady(), "only others that are waiting too", "bootstrap one of its nodes")
		}
		w.check(pick(w, nodes...).Bootstrap())
		for _, n := range nodes {
			w.check(n.result())
		}
		w.split(nodes)
		w.wantRecovery(nodes)
	})
}

func TestSilenceIsNoProof(t *testing.T) {
	run(t, func(w *world) {
		n := w.launch(spec{timeout: 2 * time.Hour})
		w.idle(time.Hour)
		if err := n.CheckReady(); !errors.Is(err, gossip.ErrNotReady) || n.Status().Partitioned {
			w.Errorf("CheckReady = %v and Partitioned = %t, want ErrNotReady and false", err, n.Status().Partitioned)
		}
		advice := []string{"waiting for another node to appear on the broker", "if the cluster is new", "bootstrap one of its nodes"}
		w.wantText("CheckReady", n.CheckReady(), advice...)
		w.wantText("the log", n.log.Records("node is not ready yet", slog.LevelWarn), advice...)
		w.check(n.Bootstrap())
		w.check(n.result())
		w.write(n)
		w.wantRecovery(append(w.start(1, spec{}), n))
	})
}

func TestBootstrappedNodeStartsAlone(t *testing.T) {
	run(t, func(w *world) {
		dial := pick(w, 0, 3*time.Second) // the latter is shorter than a search
		n := w.start(1, spec{bootstraps: true, dial: dial, change: func(c *grapevine.Config) { c.WaitReady = false }})[0]
		n.log.Reset()
		w.idle(10 * time.Minute)
		w.wantNoWarning(n.name, n.log)
		if s := n.Status(); s.Partitioned || !hook.Of(n).IsCaughtUp() || n.CheckReady() != nil {
			w.Errorf("Partitioned = %t, CaughtUp = %t and CheckReady = %v, want false, true and nil", s.Partitioned, hook.Of(n).IsCaughtUp(), n.CheckReady())
		}
	})
}

// The last node is Partitioned while it cannot reach the broker, or still counts others as members.
func TestLastNode(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.form(2, spec{})
		i := w.Rand().IntN(2)
		last := nodes[i]
		wantPartitioned := func(when string) {
			if !last.Status().Partitioned {
				w.Errorf("the node is not Partitioned %s", when)
			}
		}
		w.crash(nodes[1-i])
		w.RunFor(30 * time.Second)
		if len(last.Members()) > 1 {
			wantPartitioned("while it has another member")
		}
		w.wantRecovery([]*node{last})

		w.stopBrokerFor(time.Minute)
		w.RunFor(30 * time.Second)
		wantPartitioned("during an outage")
		w.wantRecovery([]*node{last})
	})
}

func TestLongOutage(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.form(4, spec{})
		w.shutDown(nodes[0])
		w.RunFor(pick(w, 0, 10*time.Second)) // the outage may begin before another node listens
		w.broker.Stop()
		w.idle(3 * time.Hour)
		for _, n := range nodes[1:] {
			w.write(n)
		}
		w.RunFor(time.Minute)
		w.broker.Start()
		w.wantWhole(30*time.Second, nodes[1:])
		w.wantRecovery(nodes[1:])
	})
}

// halves returns the nodes of two clusters that have never met, and are still on different sides of the broker.
func (w *world) halves(size int) []*node {
	w.Helper()
	nodes := w.form(size, spec{})
	w.cutOff(nodes...)
	nodes = append(nodes, w.form(size, spec{})...)
	w.idle(10 * time.Minute) // the nodes now probe their seed only every few minutes
	return nodes
}

func TestHalvesMerge(t *testing.T) {
	for _, size := range sample(0, 1, 4) {
		t.Run(fmt.Sprint("nodes=", size), func(t *testing.T) {
			run(t, func(w *world) {
				nodes := w.halves(size)
				w.hosts.Heal()
				w.wantWhole(mergeLimit, nodes)
				w.split(nodes)
				w.wantRecovery(nodes)
			})
		})
	}
}

// A work queue keeps the beacons and calls of the old nodes for the new ones.
func TestReturnFromZero(t *testing.T) {
	run(t, func(w *world) {
		listener, others := w.split(w.form(4, spec{}))
		w.quirks.Store(&quirks{denied: "subscribe"})
		w.crash(listener)
		w.idle(10 * time.Minute)
		for _, n := range others {
			w.crash(n)
		}
		w.quirks.Store(new(quirks))

		w.written = nil
		w.wantRecovery(w.form(3, spec{timeout: 20 * time.Second}))
	})
}

func TestChangeOverFromNamedSeeds(t *testing.T) {
	run(t, changeOver)
}

// changeOver follows the steps in docs/brokers.md. The nodes with a named seed must not notice the lobby.
func changeOver(w *world) {
	var old []*node
	startNamed := func(name string) {
		n := w.spawn(spec{name: name, isPlaintext: true, change: func(c *grapevine.Config) { c.Seeds = []string{network + ":old-0"} }})
		w.check(n.result())
		old = append(old, n)
	}
	startNamed("old-0")
	startNamed("old-1")
	w.written = []string{"flag"}
	w.check(old[0].AddInfo("flag", nil, 0))
	w.RunFor(time.Second)

	both := spec{isPlaintext: true, change: func(c *grapevine.Config) { c.Seeds = append(c.Seeds, network+":old-0") }}
	nodes := w.start(3, both)
	w.RunFor(time.Minute)

	// If the change is undone, a node with a named seed gets the checks that are meant for the process that had its name.
	listener, others := w.split(nodes)
	w.shutDown(others[0])
	startNamed(others[0].name)
	nodes = append(w.start(3, spec{isPlaintext: true}), listener, others[1])
	w.idle(5 * time.Minute)
	for _, n := range slices.Backward(old) {
		w.wantNoWarning("a node with a named seed", n.log)
		_, err := n.GetInfo("flag")
		w.check(errors.Join(err, n.Shutdown(w.Context())))
	}
	w.wantRecovery(append(nodes, w.start(1, spec{isPlaintext: true})...))
}
