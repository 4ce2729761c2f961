package discoverytest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A mistake is a way in which a node can be misconfigured, with the error of its start.
type mistake struct {
	name string
	spec spec
	err  error
}

var mistakes = []mistake{
	{"wrong key", spec{key: "a key that no good node has ever had"}, transport.ErrUnauthorized},
	{"no key", spec{isPlaintext: true}, transport.ErrUnauthorized},
	{"other cluster", spec{change: func(c *grapevine.Config) { c.Cluster = "bank" }}, gossip.ErrOtherCluster},
}

// intrude starts a misconfigured node while the others are out of its reach, heals all partitions, and makes it the only listener.
func (w *world) intrude(s spec) *node {
	w.Helper()
	s.name, s.bootstraps, s.isCutOff = "stranger", true, true
	n := w.spawn(s)
	w.check(n.result())
	w.hosts.Heal()
	for _, host := range w.listeners() {
		if host != n.host.Index() {
			w.broker.Disconnect(lobby, host)
		}
	}
	return n
}

func TestStrangerKeepsNobodyOut(t *testing.T) {
	for _, m := range sample(2, mistakes...) {
		t.Run(m.name, func(t *testing.T) {
			run(t, func(w *world) {
				nodes := w.form(pick(w, 1, 3), spec{})
				stranger := w.intrude(m.spec)
				pause := pick(w, 0, w.Rand().N(40*time.Second))
				for i := range 3 {
					nodes = append(nodes, w.start(1, spec{bootstraps: i == 1, timeout: time.Minute})...)
					w.RunFor(pause)
				}
				w.stop(stranger)
				w.wantRecovery(nodes)
			})
		})
	}
}

// A misconfigured pod fails, and its controller creates another one with a new name.
func TestStrangerWithChangingNames(t *testing.T) {
	run(t, func(w *world) {
		listener, nodes := w.split(w.form(3, spec{}))
		w.crash(listener)
		s := pick(w, mistakes...).spec
		s.timeout = 1900 * time.Millisecond
		var pod *node
		var atReady <-chan error
		for i := range shortrun.Size(20, 5) {
			w.spawn(s) // fails, at the latest with its timeout
			var delay time.Duration
			if i == 0 {
				delay = w.Rand().N(2 * time.Second)
				w.RunFor(delay)
				pod, atReady = w.spawnChecked(spec{})
			}
			w.RunFor(2*time.Second - delay)
		}
		w.check(<-atReady)
		w.wantRecovery(append(nodes, pod))
	})
}

// A refusal of a group of waiting nodes hides the advice to bootstrap only for a while after the stranger has gone.
func TestRefusalIsForgotten(t *testing.T) {
	shortrun.Skip(t, "it waits for half an hour, and TestRefusedGroupWaits has the refusal of a group too")
	runOn(t, func(w *world) {
		stranger := w.intrude(mistakes[0].spec)
		first := w.launch(spec{timeout: time.Hour})
		second := w.launch(spec{timeout: time.Hour})
		w.RunFor(time.Minute)
		w.wantText("CheckReady", first.CheckReady(), "link to stranger refused")
		w.stop(stranger)
		w.RunFor(30 * time.Minute)
		w.wantText("CheckReady", first.CheckReady(), "waiting too ("+second.name+")", "bootstrap one of its nodes")
		w.check(errors.Join(first.Bootstrap(), first.result(), second.result()))
		w.wantRecovery([]*node{first, second})
	}, gossiptest.FanOut)
}

// A node from gossip.New keeps running after a refusal has ended WaitReady. Although it is bootstrapped, it is not ready until it
// is bootstrapped again, or the refusals have ended.
func TestReadinessAfterRefusal(t *testing.T) {
	for _, remedy := range sample(1, "bootstrap", "stranger stops") {
		t.Run(remedy, func(t *testing.T) {
			run(t, func(w *world) {
				stranger := w.intrude(pick(w, mistakes...).spec)
				keys, err := transport.NewKeyring([]byte(rightKey))
				w.check(err)
				seeds := []resolver.Resolver{resolver.Static(transport.MakeAddr(network, "*"))}
				g := w.addGossip("refused", &streamtransport.Options{TLS: keys.TLS()}, gossip.Config{NodeID: 1, Resolvers: seeds})
				w.check(g.Bootstrap())
				if err := g.WaitReady(w.Context()); err == nil {
					w.Fatal("WaitReady = nil, want the refusal")
				}
				w.idle(5 * time.Minute)
				if g.CheckReady() == nil {
					w.Fatal("the node is ready although it is refused")
				}

				if remedy == "bootstrap" {
					w.check(g.Bootstrap())
				} else {
					w.stop(stranger)
				}
				w.await("ready", time.Minute, g.CheckReady)
				w.wantRecovery(w.start(1, spec{}))
			})
		})
	}
}

func TestStrangerKeepsNoHalvesApart(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.halves(3)
		stranger := w.intrude(pick(w, mistakes...).spec)
		w.wantWhole(mergeLimit, nodes)
		w.stop(stranger)
		w.wantRecovery(nodes)
	})
}

func TestRefusalFailsStart(t *testing.T) {
	for _, m := range sample(1, mistakes...) {
		t.Run(m.name, func(t *testing.T) {
			run(t, func(w *world) {
				nodes := w.form(pick(w, 1, 2, 3), spec{})
				s := m.spec
				s.bootstraps, s.timeout = true, time.Minute
				n := w.launch(s)
				err := n.result()
				if n.log.Count("node is ready") > 0 {
					w.Error("the node has been ready although it was refused")
				}
				if !errors.Is(err, m.err) || !strings.Contains(err.Error(), "link to pod-") || strings.Contains(err.Error(), "*") {
					w.Errorf("Start = %v, want %q with the name of a node", err, m.err)
				}
				for _, n := range append(nodes, n) {
					if n.log.Count("addr=*")+n.log.Count("dial *: transport") > 0 {
						w.Errorf("the log of %s blames the seed:\n%s", n.name, n.log)
					}
				}
				w.wantRecovery(nodes)
			})
		})
	}
}

func TestRefusalExplainsTimeout(t *testing.T) {
	run(t, func(w *world) {
		w.form(1, spec{})
		s := mistakes[0].spec
		waitsReady := pick(w, false, true)
		s.timeout, s.change = 10*time.Second, func(c *grapevine.Config) { c.WaitReady = waitsReady }
		if err := w.spawn(s).result(); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, transport.ErrUnauthorized) {
			w.Errorf("Start = %v, want the deadline and the refusal", err)
		}
	})
}

// Nodes that share a wrong key find each other, so their start does not fail. They join the cluster once their key is right.
func TestRefusedGroupWaits(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.form(3, spec{})
		keys, err := transport.NewKeyring([]byte(mistakes[0].spec.key))
		w.check(err)
		s := spec{timeout: time.Hour, tls: keysOf(keys)}
		first := w.launch(s)
		second := w.launch(s)
		w.idle(15 * time.Minute)
		w.wantText("CheckReady", errors.Join(first.CheckReady(), second.CheckReady()), "link to pod-", "refused", "bootstrap only if")

		w.check(keys.Set([]byte(rightKey)))
		nodes = append(nodes, first, second)
		w.wantWhole(mergeLimit, nodes)
		w.check(errors.Join(first.result(), second.result()))
		w.wantRecovery(nodes)
	})
}

// forge returns a message that another client might publish to the lobby: junk, or a beacon with any flags.
func forge(random *rand.Rand, nodes []*node) []byte {
	name := fmt.Sprint("ghost-", random.Uint32())
	if random.IntN(5) == 0 {
		name = nodes[random.IntN(len(nodes))].name
	}
	m := []byte{0x89, 'G', 'V', 1, 1, byte(random.IntN(8))}
	m = append(m, make([]byte, 4+8)...)
	m = binary.BigEndian.AppendUint64(m, 1+random.Uint64N(9))
	m = slices.Concat(m, make([]byte, 9), []byte{byte(len(name))}, []byte(name))
	if random.IntN(10) == 0 {
		m[random.IntN(len(m))] = byte(random.Uint32())
	}
	return m
}

func TestFloodInLobby(t *testing.T) {
	run(t, func(w *world) {
		nodes := w.form(3, spec{})
		members := slices.Clone(nodes)
		var forged atomic.Int64 // the share of the flood in the broker's load
		flooder := w.add(func(ctx context.Context, p *process) func() {
			c, err := p.client.connect(ctx, "flooder", func([]byte) {})
			w.check(err)
			pause := 10 * time.Second / shortrun.Size[time.Duration](500, 100) // for that many messages a second
			for random := p.host.Rand(); ctx.Err() == nil; time.Sleep(pause) {
				for range 10 {
					before, _ := w.broker.Load()
					_ = c.Publish(lobby, forge(random, members)) // the inbox exists
					after, _ := w.broker.Load()
					forged.Add(int64(after - before))
				}
			}
			return func() { c.Close() }
		})

		w.RunFor(20 * time.Second)
		nodes = append(nodes, w.start(1, spec{timeout: 5 * time.Minute})...)
		w.RunFor(20 * time.Second)
		const seconds = 20
		forged.Store(0)
		total := w.rate(seconds * time.Second)
		perNode := (total - float64(forged.Load())/seconds) / float64(len(nodes))
		w.Logf("each node causes %.1f messages a second", perNode)
		// Every node may listen, and send 20 responses a second. One that begins to within the period adds a burst of 300, and gets answers.
		if perNode > 45 {
			w.Errorf("each node causes %.0f messages a second, want at most 45", perNode)
		}
		for _, n := range members {
			if n.log.Count("no connection")+n.log.Count("ping timeout") > 0 {
				w.Errorf("%s has lost its connection or a link:\n%s", n.name, n.log)
			}
		}
		w.check(w.hosts.Stop(flooder.host.Index()))
		w.split(nodes)
		w.wantRecovery(nodes)
	})
}
