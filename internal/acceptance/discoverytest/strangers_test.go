package discoverytest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// mistakes are the ways in which a node can be misconfigured, with the error of its start.
var mistakes = []struct {
	name string
	spec spec
	err  error
}{
	{"wrong key", spec{key: "a key that no good node has ever had"}, transport.ErrUnauthorized},
	{"no key", spec{isPlaintext: true}, transport.ErrUnauthorized},
	{"other cluster", spec{change: func(c *grapevine.Config) { c.Cluster = "bank" }}, gossip.ErrOtherCluster},
}

// intrude starts a misconfigured node while the others are out of its reach, and makes it the only listener.
func (w *world) intrude(s spec) *node {
	w.t.Helper()
	s.name, s.bootstraps = "stranger", true
	w.locked(func() { w.side[s.name] = -2 })
	n, err := w.try(s)
	w.check(err)
	w.locked(func() {
		delete(w.side, s.name)
		w.end(func(c *client) bool { return c.inbox == lobby && c.process != s.name })
	})
	return n
}

func TestStrangerKeepsNobodyOut(t *testing.T) {
	t.Parallel()
	for _, m := range mistakes {
		for _, size := range []int{1, 3} {
			t.Run(fmt.Sprint(m.name, "/nodes=", size), func(t *testing.T) {
				run(t, func(w *world) {
					nodes := w.form(size, spec{})
					stranger := w.intrude(m.spec)
					for i := range 3 {
						start := time.Now()
						nodes = append(nodes, w.start(1, spec{bootstraps: i == 1, timeout: time.Minute})...)
						w.recorded("ready", time.Since(start).Seconds())
						time.Sleep(time.Duration(w.seed) * 2 * time.Second)
					}
					stranger.Close()
					w.wantRecovery(nodes)
				})
			})
		}
	}
}

// A misconfigured pod fails, and its controller creates another one with a new name.
func TestStrangerWithChangingNames(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		listener, nodes := w.split(w.form(3, spec{}))
		w.crash(listener)
		var strangers sync.WaitGroup
		defer strangers.Wait()
		s := mistakes[w.seed%3].spec
		s.timeout = 1900 * time.Millisecond
		strangers.Go(func() {
			for range 20 {
				next := time.After(2 * time.Second)
				_, _ = w.try(s) // fails, at the latest with its timeout
				<-next
			}
		})
		time.Sleep(time.Duration(w.seed) * 100 * time.Millisecond)
		w.wantRecovery(append(nodes, w.start(1, spec{})...))
	})
}

// A refusal of a group of waiting nodes hides the advice to bootstrap only for a while after the stranger has gone.
func TestRefusalIsForgotten(t *testing.T) {
	t.Parallel()
	runOn(t, func(w *world) {
		stranger := w.intrude(mistakes[0].spec)
		first, firstResult := w.launch(spec{timeout: time.Hour})
		second, secondResult := w.launch(spec{timeout: time.Hour})
		time.Sleep(time.Minute)
		w.wantText("CheckReady", first.CheckReady(), "link to stranger refused")
		stranger.Close()
		time.Sleep(30 * time.Minute)
		w.wantText("CheckReady", first.CheckReady(), "waiting too ("+second.name+")", "bootstrap one of its nodes")
		w.check(errors.Join(first.Bootstrap(), <-firstResult, <-secondResult))
		w.wantRecovery([]*node{first, second})
	}, fanOut)
}

// A node from gossip.New keeps running after a refusal has ended WaitReady. Although it is bootstrapped, it is not ready until it
// is bootstrapped again, or the refusals have ended.
func TestReadinessAfterRefusal(t *testing.T) {
	t.Parallel()
	for _, remedy := range []string{"bootstrap", "stranger stops"} {
		t.Run(remedy, func(t *testing.T) {
			run(t, func(w *world) {
				stranger := w.intrude(mistakes[w.seed%3].spec)
				keys, err := transport.NewKeyring([]byte(rightKey))
				w.check(err)
				tr, err := w.listen(w.t.Context(), "refused", &streamtransport.Options{TLS: keys.TLS()})
				w.check(err)
				seeds := []resolver.Resolver{resolver.Static(transport.MakeAddr(network, "*"))}
				cfg := gossip.Config{NodeID: 1, ClusterID: clusterName, Transport: tr, Resolvers: seeds, Seed: w.seed + 1}
				g, stop := nodetest.StartStop(w.t, cfg)
				w.stops = append(w.stops, func() { _ = errors.Join(stop(), tr.Close()) })
				w.check(g.Bootstrap())
				if err := g.WaitReady(w.t.Context()); err == nil {
					w.t.Fatal("WaitReady = nil, want the refusal")
				}
				time.Sleep(5 * time.Minute)
				if g.CheckReady() == nil {
					w.t.Fatal("the node is ready although it is refused")
				}

				if remedy == "bootstrap" {
					w.check(g.Bootstrap())
				} else {
					stranger.Close()
				}
				w.await("ready", time.Minute, g.CheckReady)
				w.wantRecovery(w.start(1, spec{}))
			})
		})
	}
}

func TestStrangerKeepsNoHalvesApart(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		nodes := w.halves(3)
		stranger := w.intrude(mistakes[w.seed%3].spec)
		w.locked(func() { clear(w.side) })
		w.wantWhole(mergeLimit, nodes)
		stranger.Close()
		w.wantRecovery(nodes)
	})
}

func TestRefusalFailsStart(t *testing.T) {
	t.Parallel()
	for _, m := range mistakes {
		t.Run(m.name, func(t *testing.T) {
			run(t, func(w *world) {
				nodes := w.form(1+int(w.seed%3), spec{})
				s := m.spec
				s.bootstraps, s.timeout = true, time.Minute
				n, result := w.launch(s)
				err := <-result
				if n.log.Count("node is ready") > 0 {
					w.t.Error("the node has been ready although it was refused")
				}
				if !errors.Is(err, m.err) || !strings.Contains(err.Error(), "link to pod-") || strings.Contains(err.Error(), "*") {
					w.t.Errorf("Start = %v, want %q with the name of a node", err, m.err)
				}
				for _, n := range append(nodes, n) {
					if n.log.Count("addr=*")+n.log.Count("dial *: transport") > 0 {
						w.t.Errorf("the log of %s blames the seed:\n%s", n.name, n.log)
					}
				}
				w.wantRecovery(nodes)
			})
		})
	}
}

func TestRefusalExplainsTimeout(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		w.form(1, spec{})
		s := mistakes[0].spec
		s.timeout, s.change = 10*time.Second, func(c *grapevine.Config) { c.WaitReady = w.seed%2 == 1 }
		if _, err := w.try(s); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, transport.ErrUnauthorized) {
			w.t.Errorf("Start = %v, want the deadline and the refusal", err)
		}
	})
}

// Nodes that share a wrong key find each other, so their start does not fail. They join the cluster once their key is right.
func TestRefusedGroupWaits(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		nodes := w.form(3, spec{})
		keys, err := transport.NewKeyring([]byte(mistakes[0].spec.key))
		w.check(err)
		s := spec{timeout: time.Hour, tls: keysOf(keys)}
		first, firstResult := w.launch(s)
		second, secondResult := w.launch(s)
		time.Sleep(15 * time.Minute)
		w.wantText("CheckReady", errors.Join(first.CheckReady(), second.CheckReady()), "link to pod-", "refused", "bootstrap only if")

		w.check(keys.Set([]byte(rightKey)))
		nodes = append(nodes, first, second)
		w.wantWhole(mergeLimit, nodes)
		w.check(errors.Join(<-firstResult, <-secondResult))
		w.wantRecovery(nodes)
	})
}

// forge returns a message that a client without a subscription might publish to the lobby: junk, or a beacon with any flags.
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
	t.Parallel()
	run(t, func(w *world) {
		const perSecond = 500
		nodes := w.form(3, spec{})
		members := slices.Clone(nodes)
		ctx, cancel := context.WithCancel(w.t.Context())
		defer cancel()
		go func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Second / perSecond) {
				w.locked(func() {
					before := w.messages
					for range 10 {
						_ = w.route("stranger", lobby, forge(w.random, members)) // the inbox exists
					}
					w.messages = before
				})
			}
		}()

		time.Sleep(20 * time.Second)
		start := time.Now()
		nodes = append(nodes, w.start(1, spec{timeout: 5 * time.Minute})...)
		w.recorded("ready", time.Since(start).Seconds())
		time.Sleep(20 * time.Second)
		perNode := w.rate(20*time.Second) / float64(len(nodes))
		w.recorded("messages per node", perNode)
		// Every node may listen, and send 20 responses a second. One that begins to within the period adds a burst of 300, and gets answers.
		if perNode > 45 {
			w.t.Errorf("each node causes %.0f messages a second, want at most 45", perNode)
		}
		for _, n := range members {
			if n.log.Count("no connection")+n.log.Count("ping timeout") > 0 {
				w.t.Errorf("%s has lost its connection or a link:\n%s", n.name, n.log)
			}
		}
		cancel()
		w.split(nodes)
		w.wantRecovery(nodes)
	})
}
