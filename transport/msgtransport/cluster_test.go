package msgtransport_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A node is a real node on a bus.
type node struct {
	*grapevine.Node
	log       *nodetest.Log
	linksDown atomic.Int64
	changes   atomic.Int64 // of its member list
}

// startNode starts a node whose seed is the node "n0". The function configure may be nil.
func startNode(t *testing.T, tr transport.Transport, seed uint64, configure func(*gossip.Config)) *node {
	t.Helper()
	n := &node{log: new(nodetest.Log)}
	var err error
	n.Node, err = grapevine.Start(t.Context(), grapevine.Config{
		Cluster: "test", Name: tr.Addr().String(), Seeds: []string{"bus:n0"}, Transport: tr, Logger: n.log.Logger(slog.LevelInfo),
		Setup: (*grapevine.Node).Bootstrap,
		Configure: func(c *gossip.Config) {
			c.Seed = seed
			c.Observer = &gossip.Observer{LinkDown: func(gossip.Peer) { n.linksDown.Add(1) }}
			if configure != nil {
				configure(c)
			}
		},
	})
	check(t, err)
	t.Cleanup(func() { n.Close() })
	return n
}

// startCluster starts nodes with a shared key, and counts their changes once they have settled.
func startCluster(t *testing.T, b *bus, size int, seed uint64) (nodes []*node) {
	t.Helper()
	keys, err := transport.NewKeyring([]byte("a key that only this test knows"))
	check(t, err)
	for i := range size {
		tr := listen(t, fmt.Sprint("n", i), b.broker(), &streamtransport.Options{TLS: keys.TLS()})
		nodes = append(nodes, startNode(t, tr, 1+seed*100+uint64(i), nil))
	}
	time.Sleep(15 * time.Second)
	for _, n := range nodes {
		n.linksDown.Store(0)
		go func() {
			for e := range n.WatchMembers(t.Context()) {
				if !e.Replay {
					n.changes.Add(1)
				}
			}
		}()
	}
	synctest.Wait()
	return nodes
}

func wantUndisturbed(t *testing.T, nodes []*node) {
	t.Helper()
	for i, n := range nodes {
		if down, changes := n.linksDown.Load(), n.changes.Load(); down > 0 || changes > 0 || n.log.Count("no connection") > 0 {
			t.Errorf("node %d has closed %d links and seen %d changes of members, want none:\n%s", i, down, changes, n.log)
		}
	}
}

// agree lets each node write a key, and returns how long it takes until all have them all.
func agree(t *testing.T, nodes []*node, prefix string, size int) time.Duration {
	t.Helper()
	start := time.Now()
	for i, n := range nodes {
		check(t, n.AddInfo(fmt.Sprint(prefix, i), make([]byte, size), 0))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	for _, n := range nodes {
		for i := range nodes {
			_, err := n.WaitFor(ctx, fmt.Sprint(prefix, i), nil)
			check(t, err)
		}
	}
	return time.Since(start)
}

// writeSteadily lets each node write ten entries a second for d, and returns their sorted delays to the other nodes.
func writeSteadily(t *testing.T, nodes []*node, d time.Duration) []time.Duration {
	var mu sync.Mutex
	var delays []time.Duration
	var wg sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), d+time.Minute)
	defer cancel()
	interval := time.Second / time.Duration(10*len(nodes))
	for i := range int(d / interval) {
		key, writer, start := fmt.Sprint("steady:", i), nodes[i%len(nodes)], time.Now()
		check(t, writer.AddInfo(key, []byte("secret value"), 0))
		for _, reader := range nodes {
			if reader == writer {
				continue
			}
			wg.Go(func() {
				if _, err := reader.WaitFor(ctx, key, nil); err != nil {
					t.Errorf("%s has not arrived: %v", key, err)
				}
				mu.Lock()
				defer mu.Unlock()
				delays = append(delays, time.Since(start))
			})
		}
		time.Sleep(interval)
	}
	wg.Wait()
	slices.Sort(delays)
	return delays
}

func TestClusterOnLossyBroker(t *testing.T) {
	for seed := range seeds(20) {
		bubble(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			b := newBus(seed, faults{latency: time.Millisecond})
			b.watch = func(_ string, message []byte) {
				if bytes.Contains(message, []byte("secret value")) {
					t.Error("the broker can read a value")
				}
			}
			nodes := startCluster(t, b, 3, seed)
			b.setFaults(faults{latency: time.Millisecond, lost: .05, repeated: .01, late: .01})
			delays := writeSteadily(t, nodes, shortrun.Size(time.Minute, 15*time.Second))
			time.Sleep(time.Minute) // heartbeats alone must survive the losses too

			p99 := delays[len(delays)*99/100]
			t.Logf("99%% of %d deliveries within %v, all within %v", len(delays), p99, delays[len(delays)-1])
			if p99 > 200*time.Millisecond {
				t.Errorf("99%% of the entries arrive within %v, want 200ms", p99)
			}
			wantUndisturbed(t, nodes)
		})
	}
}

func TestClusterOnSlowBroker(t *testing.T) {
	for name, f := range map[string]faults{
		"distant": {latency: 200 * time.Millisecond},
		"limited": {latency: time.Millisecond, rate: 100_000},
	} {
		for seed := range seeds(20) {
			bubble(t, fmt.Sprint(name, "/seed=", seed), func(t *testing.T) {
				b := newBus(seed, f)
				nodes := startCluster(t, b, 3, seed)
				writeSteadily(t, nodes, shortrun.Size(10*time.Second, 2*time.Second))
				var took time.Duration
				for i := range 2 {
					took += agree(t, nodes, fmt.Sprint("large:", i, ":"), 200_000)
				}

				got := b.take()
				t.Logf("%+v; the large entries took %v", got, took)
				if got.resent > 0 || got.probes*20 > got.segments {
					t.Errorf("%d of %d segments were sent twice, with %d probes; want none, with 5%%", got.resent, got.segments, got.probes)
				}
				wantUndisturbed(t, nodes)
			})
		}
	}
}

// TestClusterOnCongestedBroker lets every node write a large entry, so that all links compete for one slow queue. The broker
// was fast before, which has widened the windows. Each link gets at least the 22 kbit/s that a node needs.
func TestClusterOnCongestedBroker(t *testing.T) {
	for size, rate := range map[int]int{5: 100_000, 10: 400_000} {
		for seed := range seeds(3) {
			bubble(t, fmt.Sprint("nodes=", size, "/seed=", seed), func(t *testing.T) {
				if size > 5 {
					shortrun.Skip(t, "a smaller cluster runs the same code")
				}
				b := newBus(seed, faults{latency: time.Millisecond})
				nodes := startCluster(t, b, size, seed)
				agree(t, nodes, "fast:", 300_000)
				time.Sleep(10 * time.Second)
				b.setFaults(faults{latency: time.Millisecond, rate: rate})
				b.take()

				ideal := time.Duration(size*(size-1)) * 50_000 * time.Second / time.Duration(rate)
				took := agree(t, nodes, "slow:", 50_000)
				t.Logf("%+v in %v; one copy for each node takes %v", b.take(), took, ideal)
				if took > 3*ideal {
					t.Errorf("the nodes agree after %v, want %v", took, 3*ideal)
				}
				for i, n := range nodes {
					if n.changes.Load() > 0 || n.log.Count("ping timeout") > 0 || n.log.Count("no connection") > 0 {
						t.Errorf("node %d has lost a link, a member or its connection:\n%s", i, n.log)
					}
				}
			})
		}
	}
}

func TestClusterRecovers(t *testing.T) {
	type outage struct {
		name  string
		cause func(*bus) // returns when the outage is over
		limit time.Duration
	}
	outages := []outage{
		{"frozen", func(b *bus) { b.each("", freeze) }, 15 * time.Second},
		{"one frozen", func(b *bus) { b.each("n1", freeze) }, 15 * time.Second},
		{"deaf", func(b *bus) { b.each("n0", func(c *client) { c.isDeaf = true }) }, 15 * time.Second},
		{"mute", func(b *bus) { b.each("n1", func(c *client) { c.isMute = true }) }, 15 * time.Second},
		{"stuck", func(b *bus) { b.each("n2", func(c *client) { c.isStuck = true }) }, 15 * time.Second},
	}
	for _, d := range shortrun.Size([]time.Duration{0, 15 * time.Second, 100 * time.Second}, []time.Duration{15 * time.Second}) {
		stopped := func(b *bus) {
			b.setDown(true)
			time.Sleep(d)
			b.setDown(false)
		}
		dark := func(b *bus) {
			b.change(func() { b.isDark = true })
			b.each("", freeze)
			time.Sleep(d)
			b.change(func() { b.isDark = false })
		}
		outages = append(outages, outage{fmt.Sprint("stopped for ", d), stopped, 10 * time.Second})
		outages = append(outages, outage{fmt.Sprint("dark for ", d), dark, 10 * time.Second})
	}

	for _, o := range outages {
		t.Run(o.name, func(t *testing.T) {
			var longest time.Duration
			for seed := range seeds(20) {
				synctest.Test(t, func(t *testing.T) {
					b := newBus(seed, faults{latency: time.Millisecond})
					nodes := startCluster(t, b, 3, seed)
					time.Sleep(time.Duration(seed) * 1370 * time.Millisecond)
					o.cause(b)
					took := agree(t, nodes, "after:", 10)
					if took > o.limit {
						t.Errorf("seed %d: the nodes agree after %v, want %v", seed, took, o.limit)
					}
					longest = max(longest, took)
				})
			}
			t.Log("the nodes agree within", longest)
		})
	}
}

// TestIdleTraffic checks the figures for brokers in docs/benchmarks.md.
func TestIdleTraffic(t *testing.T) {
	for size, limit := range map[int]float64{1: .5, 2: 2.1, 3: 1.7, 10: 1.7} {
		bubble(t, fmt.Sprint("nodes=", size), func(t *testing.T) {
			if size > 2 {
				shortrun.Skip(t, "a smaller cluster runs the same code")
			}
			const period = 200 * time.Second
			b := newBus(1, faults{latency: time.Millisecond})
			startCluster(t, b, size, 1)
			time.Sleep(3 * time.Minute)
			b.take()
			time.Sleep(period)
			got := b.take()
			rate := float64(got.messages) / period.Seconds() / float64(size)
			t.Logf("each node publishes %.2f messages a second, of %d bytes", rate, got.bytes/got.messages)
			if rate > limit {
				t.Errorf("each node publishes %.2f messages a second, want at most %v", rate, limit)
			}
		})
	}
}

func wantText(t *testing.T, what string, got any, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(fmt.Sprint(got), text) {
			t.Errorf("%s lacks %q:\n%v", what, text, got)
		}
	}
}

func TestOutageIsReported(t *testing.T) {
	for _, size := range []int{1, 2} {
		bubble(t, fmt.Sprint("nodes=", size), func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			nodes := startCluster(t, b, size, 1)
			b.setDown(true)
			time.Sleep(time.Minute)
			for _, n := range nodes {
				wantText(t, "the log", n.log.Records("no connection to the broker", slog.LevelWarn), errBusDown.Error())
				if err := n.Status().AddressError; !errors.Is(err, errBusDown) {
					t.Errorf("AddressError = %v, want the broker's error", err)
				}
				if lines := n.log.Count("no connection to the broker"); lines > 20 || n.log.Count("link refused") > 0 {
					t.Errorf("the log has %d lines about the outage, or a refusal:\n%s", lines, n.log)
				}
			}
			if size > 1 {
				wantText(t, "Attempts", nodes[1].Status().Attempts, "no connection to the broker", errBusDown.Error())
			}

			b.setDown(false)
			time.Sleep(10 * time.Second)
			for _, n := range nodes {
				if s := n.Status(); s.AddressError != nil || !hook.Of(n).IsConnected() {
					t.Errorf("after the outage, AddressError = %v and IsConnected = %t", s.AddressError, hook.Of(n).IsConnected())
				}
				wantText(t, "the log", n.log, `level=INFO msg="reconnected to the broker"`)
			}
		})
	}
}

func TestSharedInboxIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const text = "another process uses this node's inbox"
		b := newBus(1, faults{latency: time.Millisecond})
		nodes := startCluster(t, b, 2, 1)
		b.inject("n1", packet{kind: kindPing, toRun: 1, fromRun: 1, name: "n1"}.bytes()) // as from its previous process
		time.Sleep(time.Minute)
		before := nodes[1].log.Count(text)
		b.listen(t, "n1")
		time.Sleep(time.Minute)
		if after := nodes[1].log.Count(text); before > 0 || after == 0 {
			t.Errorf("the log has %d warnings before the second process has started, and %d after", before, after)
		}
	})
}

func TestAbsentSeedIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, newBus(1, faults{latency: time.Millisecond}).listen(t, "n1"), 1, nil)
		time.Sleep(time.Minute)
		const want = `answers through the broker`
		wantText(t, "the log", n.log, want)
		wantText(t, "Attempts", n.Status().Attempts, `no node named "n0"`, want)
	})
}

func TestStrayMessagesAreLogged(t *testing.T) {
	future := packet{kind: kindOpen, fromRun: 1, name: "peer"}.bytes()
	future[3] = 2
	cut := packet{kind: kindData, fromRun: 1, name: "peer", payload: []byte("abc")}.bytes()
	for want, message := range map[string][]byte{
		"another program":      []byte(`{"password": "hunter2"}`),
		"version 2":            future,
		"2 bytes instead of 3": cut[:len(cut)-1],
		"malformed":            packet{kind: kindOpen, fromRun: 1, name: "a.>"}.bytes(),
	} {
		bubble(t, want, func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			nodes := startCluster(t, b, 2, 1)
			for range 300 {
				b.inject("n0", message)
				time.Sleep(200 * time.Millisecond)
			}
			log := nodes[0].log
			wantText(t, "the log", log.Records("message from the broker ignored", slog.LevelWarn), want)
			if lines := log.Count("ignored"); lines > 6 || log.Count("hunter2") > 0 {
				t.Errorf("the log has %d lines for a minute of messages, or quotes them:\n%s", lines, log)
			}
			wantUndisturbed(t, nodes)
		})
	}
}

func TestCertificatesNameTheInbox(t *testing.T) {
	for _, c := range []struct {
		name, certified, serverName string
		isAccepted                  bool
	}{
		{name: "own name", certified: "to_1", isAccepted: true},
		{name: "name of another node", certified: "from"},
		{name: "localhost", certified: "localhost"},
		{name: "server name of the address", certified: "shared", serverName: "shared", isAccepted: true},
	} {
		bubble(t, c.name, func(t *testing.T) {
			b, ca := newBus(1, faults{latency: time.Millisecond}), testca.New(t)
			options := func(name string) *streamtransport.Options {
				config, err := transport.LoadTLS(ca.Save(t, t.TempDir(), &x509.Certificate{DNSNames: []string{name}}))
				check(t, err)
				return &streamtransport.Options{TLS: config}
			}
			from, to := listen(t, "from", b.broker(), options("from")), listen(t, "to_1", b.broker(), options(c.certified))
			l, err := from.Dial(t.Context(), to.Addr().WithServerName(c.serverName))
			if c.isAccepted {
				check(t, err)
				defer l.Close()
			} else if !errors.Is(err, transport.ErrUnauthorized) {
				t.Errorf("Dial = %v, want ErrUnauthorized", err)
			}
		})
	}
}

func TestAdmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ca := newBus(1, faults{latency: time.Millisecond}), testca.New(t)
		secure := func(inbox, certified string) transport.Transport {
			config := ca.Mutual(t, &x509.Certificate{DNSNames: []string{certified}})
			return listen(t, inbox, b.broker(), &streamtransport.Options{TLS: config})
		}
		admit := func(c *gossip.Config) {
			c.Admission = gossip.Admission{Names: []string{"n*"}, NodeID: gossip.MakeNodeID}
		}
		agree(t, []*node{startNode(t, secure("n0", "n0"), 1, admit), startNode(t, secure("n1", "n1"), 2, admit)}, "k", 1)

		for certified, want := range map[string]error{"stranger": gossip.ErrNotMember, "n1": gossip.ErrWrongNodeID} {
			n, err := grapevine.Start(t.Context(), grapevine.Config{
				Cluster: "test", Name: "n2", Seeds: []string{"bus:n0"}, Transport: secure("n2", certified), Logger: slog.New(slog.DiscardHandler),
			})
			if err == nil {
				n.Close()
			}
			if !errors.Is(err, want) {
				t.Errorf("with a certificate for %q, Start = %v, want %v", certified, err, want)
			}
		}
	})
}
