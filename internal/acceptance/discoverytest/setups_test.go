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
	t.Parallel()
	run(t, func(w *world) {
		var edges []*node
		var results []<-chan error
		for range 3 {
			n, result := w.launch(spec{change: func(c *grapevine.Config) { c.DialOnly = true }})
			edges, results = append(edges, n), append(results, result)
		}
		time.Sleep(time.Minute)
		w.wantText("CheckReady", edges[0].CheckReady(), "no other node answers through the broker", "bootstrap one of its nodes")

		hubs := w.form(2, spec{})
		for _, result := range results {
			w.check(<-result)
		}
		hubs = w.roll(hubs, 1+int(w.seed%2), spec{}, func([]*node) {})
		nodes := slices.Concat(hubs, edges)
		w.wantRecovery(nodes)
		w.split(hubs)

		echo := func(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) { return request, nil }
		w.check(edges[0].Handle("echo", echo, nil))
		_, err := edges[1].Call(w.t.Context(), edges[0].GetNodeID(), "echo", nil)
		w.check(err)
	})
}

// After all nodes were down, no store shows that it has the latest data, so they wait for an operator.
func TestStores(t *testing.T) {
	t.Parallel()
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
		w.check(nodes[2].WaitStored(w.t.Context()))
		nodes[2].Close()

		var results [3]<-chan error
		for i := range nodes {
			nodes[i], results[i] = w.launch(withStore(i))
			time.Sleep(2 * time.Minute)
			if nodes[0].CheckReady() == nil {
				w.t.Fatalf("the first node is ready while %d nodes run", i+1)
			}
			if i < 2 {
				w.wantText("CheckReady", nodes[0].CheckReady(), "db-2), and their stores", "bootstrap one of its nodes")
			}
		}
		w.check(errors.Join(nodes[0].Bootstrap(), <-results[0], nodes[0].lacks(w.written), <-results[1], <-results[2]))
		w.wantRecovery(nodes)
	})
}

func TestCertificates(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		ca := testca.New(w.t)
		certify := func(name string) *tls.Config { return ca.Mutual(w.t, &x509.Certificate{DNSNames: []string{name}}) }
		nodes := w.form(2, spec{tls: certify})
		stranger := w.intrude(spec{tls: func(name string) *tls.Config {
			return testca.New(w.t).Mutual(w.t, &x509.Certificate{DNSNames: []string{name}})
		}})
		nodes = w.roll(nodes, 2, spec{tls: certify}, func([]*node) {})
		stranger.Close()
		w.wantRecovery(nodes)

		// The certificate must have the name of the node that was found.
		w.locked(func() { w.side["liar"], w.side["dialer"] = 1, 1 })
		liar, err := w.listen(w.t.Context(), "liar", &streamtransport.Options{TLS: certify("dialer")})
		w.check(err)
		defer liar.Close()
		dialer, err := w.listen(w.t.Context(), "dialer", &streamtransport.Options{TLS: certify("dialer")})
		w.check(err)
		defer dialer.Close()
		seed := transport.MakeAddr(network, "*")
		_, _ = liar.Dial(w.t.Context(), seed) // makes it the listener
		_, err = dialer.Dial(w.t.Context(), seed)
		w.wantText("the error", err, "dial liar", transport.ErrUnauthorized.Error())
	})
}

// An opaque transport hides what it wraps, and passes on only the end of the context.
type opaque struct{ transport.Transport }

func (o opaque) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	bare, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	return o.Transport.Dial(bare, to)
}

func TestWrappedTransport(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		s := spec{change: func(c *grapevine.Config) { c.Transport = opaque{c.Transport} }}
		w.wantRecovery(w.roll(w.form(2, s), 1, s, func([]*node) {}))
	})
}

func TestSeedsFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "seeds")
	nodetest.Must(t, os.WriteFile(path, []byte("# any other node\n"+anyNode+"\n"), 0o600))
	runOn(t, func(w *world) {
		w.wantRecovery(w.form(2, spec{change: func(c *grapevine.Config) { c.Seeds = []string{"file=" + path} }}))
	}, fanOut)
}

// A node from gossip.New finds the cluster with or without an ID, and through Join.
func TestGossipNew(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		member := w.form(1, spec{isPlaintext: true})[0]
		seed := transport.MakeAddr(network, "*")
		start := func(id gossip.NodeID, seeds ...resolver.Resolver) *gossip.Gossip {
			tr, err := w.listen(w.t.Context(), fmt.Sprint("plain-", id), nil)
			w.check(err)
			g, stop := nodetest.StartStop(w.t, gossip.Config{NodeID: id, ClusterID: clusterName, Transport: tr, Resolvers: seeds})
			w.stops = append(w.stops, func() { _ = errors.Join(stop(), tr.Close()) })
			return g
		}

		joiner := start(2)
		peer, err := joiner.Join(w.t.Context(), seed)
		if err != nil || peer.Addr.String() != member.name {
			w.t.Errorf("Join = %v, %v, want %s", peer, err, member.name)
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
		defer cancel()
		for _, g := range []*gossip.Gossip{joiner, start(0, resolver.Static(seed)), start(1, resolver.Static(seed))} {
			_, err := g.WaitFor(ctx, w.written[0], nil)
			w.check(err)
		}
	})
}

func TestDistantBroker(t *testing.T) {
	t.Parallel()
	run(t, func(w *world) {
		w.locked(func() { w.latency = 300 * time.Millisecond })
		listener, others := w.split(w.form(3, spec{}))
		w.crash(listener)
		w.wantRecovery(append(others, w.start(2, spec{timeout: 2 * time.Minute})...))
	})
}

// TestIdleTraffic compares the seed "*" with the name of the first node. It checks the figure in docs/benchmarks.md.
func TestIdleTraffic(t *testing.T) {
	t.Parallel()
	sizes := []int{1, 2, 3, 10}
	if isFull() {
		sizes = append(sizes, 5, 30, 100)
	} else if testing.Short() {
		sizes = sizes[:3]
	}
	for _, size := range sizes {
		t.Run(fmt.Sprint("nodes=", size), func(t *testing.T) {
			t.Parallel()
			measure := func(k kind, seed string) (rate float64) {
				play(t, k, 1, func(w *world) {
					w.form(size, spec{change: func(c *grapevine.Config) { c.Seeds = []string{seed} }})
					time.Sleep(3 * time.Minute)
					rate = w.rate(5*time.Minute) / float64(size)
				})
				return rate
			}
			named := measure(fanOut, network+":pod-1")
			if size == 2 {
				named = max(named, 2) // the documented rate: a heartbeat and an acknowledgment, which sometimes share a message
			}
			for _, k := range []kind{fanOut, workQueue, takeover} {
				rate := measure(k, anyNode)
				t.Logf("%d nodes, %s: %.2f messages a second for each, %+.1f%%", size, k, rate, 100*(rate/named-1))
				if rate > 1.15*named {
					t.Errorf("on a %s broker, each node causes %.2f messages a second, and %.2f with a named seed", k, rate, named)
				}
			}
		})
	}
}
