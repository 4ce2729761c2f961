package discoverytest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

func keysOf(keys *transport.Keyring) func(string) *tls.Config {
	return func(string) *tls.Config { return keys.TLS() }
}

// The dial-only nodes start first, and outlast all of their hubs.
func TestDialOnlyNodes(t *testing.T) {
	run(t, func(w *world) {
		var edges []*node
		for range 3 {
			edges = append(edges, w.launch(spec{change: func(c *grapevine.Config) { c.DialOnly = true }}))
		}
		w.RunFor(time.Minute)
		w.wantText("CheckReady", edges[0].CheckReady(), "no other node answers through the broker", "bootstrap one of its nodes")

		hubs := w.form(2, spec{})
		for _, n := range edges {
			w.check(n.result())
		}
		hubs = w.roll(hubs, pick(w, 1, 2), spec{}, func([]*node) {})
		nodes := slices.Concat(hubs, edges)
		w.wantRecovery(nodes)
		w.split(hubs)

		echo := func(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) { return request, nil }
		w.check(edges[0].Handle("echo", echo, nil))
		_, err := edges[1].Call(w.Context(), edges[0].GetNodeID(), "echo", nil)
		w.check(err)
	})
}

// After all nodes were down, no store shows that it has the latest data, so they wait for an operator.
func TestStores(t *testing.T) {
	run(t, func(w *world) {
		stores := make([]storage.Memory, 3)
		withStore := func(i int) spec {
			return spec{name: fmt.Sprint("db-", i), change: func(c *grapevine.Config) { c.Store, c.Persist = &stores[i], []string{"entry:"} }}
		}
		nodes := w.form(1, withStore(0))
		nodes = slices.Concat(nodes, w.start(1, withStore(1)), w.start(1, withStore(2)))
		for i := range nodes { // one by one
			w.shutDown(nodes[i])
			nodes[i] = w.start(1, withStore(i))[0]
		}
		w.wantRecovery(nodes)
		w.shutDown(nodes[:2]...)
		w.write(nodes[2]) // only this store has the entry
		w.check(nodes[2].WaitStored(w.Context()))
		w.stop(nodes[2])

		for i := range nodes {
			nodes[i] = w.launch(withStore(i))
			w.idle(2 * time.Minute)
			if nodes[0].CheckReady() == nil {
				w.Fatalf("the first node is ready while %d nodes run", i+1)
			}
			if i < 2 {
				w.wantText("CheckReady", nodes[0].CheckReady(), "db-2), and their stores", "bootstrap one of its nodes")
			}
		}
		w.check(errors.Join(nodes[0].Bootstrap(), nodes[0].result(), nodes[0].lacks(w.written), nodes[1].result(), nodes[2].result()))
		w.wantRecovery(nodes)
	})
}

func TestCertificates(t *testing.T) {
	run(t, func(w *world) {
		ca := testca.New(t)
		certify := func(name string) *tls.Config { return ca.Mutual(t, &x509.Certificate{DNSNames: []string{name}}) }
		nodes := w.form(2, spec{tls: certify})
		stranger := w.intrude(spec{tls: func(name string) *tls.Config {
			return testca.New(t).Mutual(t, &x509.Certificate{DNSNames: []string{name}})
		}})
		nodes = w.roll(nodes, 2, spec{tls: certify}, func([]*node) {})
		w.stop(stranger)
		w.wantRecovery(nodes)

		// The certificate must have the name of the node that was found.
		liarProcess, liar := w.addTransport("liar", &streamtransport.Options{TLS: certify("dialer")})
		dialerProcess, dialer := w.addTransport("dialer", &streamtransport.Options{TLS: certify("dialer")})
		w.hosts.Partition(liarProcess.host.Index(), dialerProcess.host.Index())
		seed := transport.MakeAddr(network, "*")
		_, _ = liar.Dial(w.Context(), seed) // makes it the listener
		_, err := dialer.Dial(w.Context(), seed)
		w.wantText("the error", err, "dial liar", transport.ErrUnauthorized.Error())
	})
}

// opaque returns a transport that hides what it wraps, and passes on only the end of the context.
func opaque(base transport.Transport) transport.Transport {
	dial := func(ctx context.Context, to transport.Addr) (transport.Link, error) {
		bare, cancel := context.WithCancel(context.Background())
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		return base.Dial(bare, to)
	}
	return &gossipfake.Transport{AddrFunc: base.Addr, DialFunc: dial, AcceptFunc: base.Accept, CloseFunc: base.Close}
}

func TestWrappedTransport(t *testing.T) {
	run(t, func(w *world) {
		s := spec{change: func(c *grapevine.Config) { c.Transport = opaque(c.Transport) }}
		w.wantRecovery(w.roll(w.form(2, s), 1, s, func([]*node) {}))
	})
}

func TestSeedsFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seeds")
	nodetest.Must(t, os.WriteFile(path, []byte("# any other node\n"+anyNode+"\n"), 0o600))
	runOn(t, func(w *world) {
		w.wantRecovery(w.form(2, spec{change: func(c *grapevine.Config) { c.Seeds = []string{"file=" + path} }}))
	}, gossiptest.FanOut)
}

// A node from gossip.New finds the cluster with or without an ID, and through Join.
func TestGossipNew(t *testing.T) {
	run(t, func(w *world) {
		member := w.form(1, spec{isPlaintext: true})[0]
		seed := transport.MakeAddr(network, "*")
		start := func(id gossip.NodeID, seeds ...resolver.Resolver) *gossip.Gossip {
			return w.addGossip(fmt.Sprint("plain-", id), nil, gossip.Config{NodeID: id, Resolvers: seeds})
		}

		joiner := start(2)
		peer, err := joiner.Join(w.Context(), seed)
		if err != nil || peer.Addr.String() != member.name {
			w.Errorf("Join = %v, %v, want %s", peer, err, member.name)
		}
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		for _, g := range []*gossip.Gossip{joiner, start(0, resolver.Static(seed)), start(1, resolver.Static(seed))} {
			_, err := g.WaitFor(ctx, w.written[0], nil)
			w.check(err)
		}
	})
}

func TestDistantBroker(t *testing.T) {
	run(t, func(w *world) {
		w.latency = 300 * time.Millisecond
		w.setLoss(0)
		listener, others := w.split(w.form(3, spec{}))
		w.crash(listener)
		w.wantRecovery(append(others, w.start(2, spec{timeout: 2 * time.Minute})...))
	})
}

// TestIdleTraffic compares the seed "*" with the name of the first node. It checks the figure in docs/benchmarks.md.
func TestIdleTraffic(t *testing.T) {
	sizes := sample(0, 1, 2, 3)
	if os.Getenv("GRAPEVINE_FULL") == "1" {
		sizes = append(sizes, 5, 10, 30, 100)
	}
	for _, size := range sizes {
		t.Run(fmt.Sprint("nodes=", size), func(t *testing.T) {
			run(t, func(w *world) {
				w.MaxSteps(size * 1_000_000)
				measure := func(seed string) float64 {
					nodes := w.form(size, spec{change: func(c *grapevine.Config) { c.Seeds = []string{seed} }})
					w.RunFor(3 * time.Minute)
					rate := w.rate(5*time.Minute) / float64(size)
					for _, n := range nodes {
						w.crash(n)
					}
					return rate
				}
				named := measure(network + ":pod-1")
				if size == 2 {
					named = max(named, 2) // the documented rate: a heartbeat and an acknowledgment, which sometimes share a message
				}
				rate := measure(anyNode)
				w.Logf("%.2f messages a second for each node, %+.1f%%", rate, 100*(rate/named-1))
				if rate > 1.15*named {
					w.Errorf("each node causes %.2f messages a second, and %.2f with a named seed", rate, named)
				}
			})
		})
	}
}
