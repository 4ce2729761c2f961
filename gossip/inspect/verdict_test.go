package inspect_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"html"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

func wantVerdict(t *testing.T, g *gossip.Gossip, level, text string) {
	t.Helper()
	if v := readState(t, g).Verdict; v.Level != level || v.Text != text {
		t.Errorf("verdict is %s: %q, want %s: %q", v.Level, v.Text, level, text)
	}
	if page := read(t, inspect.Handler(g, private), "/"); !strings.Contains(page, html.EscapeString(text)) {
		t.Errorf("the page does not say %q", text)
	}
}

func TestVerdictNearByteLimit(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, gossip.Config{NodeID: 1, Transport: net.Listen("host"), Limits: gossip.Limits{Bytes: 100_000}})
		defer g.Start(t.Context())()
		if err := g.AddInfo("<dump>:1", make([]byte, 85_000), 0); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		wantVerdict(t, g, "warning", "The entries are approaching the limit on bytes.")
		_, table, _ := strings.Cut(read(t, inspect.Handler(g, private), "/"), "Largest key prefixes")
		if !strings.Contains(table, ">&lt;dump&gt;:</bdi>") {
			t.Errorf("the page does not list the largest prefix:\n%s", table)
		}
	})
}

func TestVerdictOfHealthyNetwork(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := create(t, net, 1)
		wantVerdict(t, g, "error", "This node has not started yet.")
		stop := g.Start(t.Context())
		defer stop()
		pass(time.Second)
		wantVerdict(t, g, "ok", "This node is healthy and has no peers.")
		start(t, net, 2)
		third, _ := start(t, net, 3)
		pass(10 * time.Second)
		wantVerdict(t, g, "ok", "The cluster is connected and this node is healthy.")
		wantVerdict(t, third, "ok", "The cluster is connected and this node is healthy.")
		if _, err := third.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		wantVerdict(t, third, "warning", "This node has left the cluster.")
		wantVerdict(t, g, "ok", "The cluster is connected and this node is healthy.")
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		wantVerdict(t, g, "error", "This node has stopped.")
	})
}

// TestVerdictOfBarredNode checks that the absence of a banned node is not reported as a problem.
func TestVerdictOfBarredNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		start(t, net, 2)
		third := create(t, net, 3)
		stop := third.Start(t.Context())
		pass(10 * time.Second)
		if err := g.Bar(3, "sold"); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		if err := stop(); !errors.Is(err, gossip.ErrBarred) {
			t.Errorf("Run of the barred node = %v, want ErrBarred", err)
		}
		wantVerdict(t, g, "ok", "The cluster is connected and this node is healthy.")
		if d := strings.Join(readState(t, g).Verdict.Details, " "); !strings.Contains(d, "2 members are alive") || !strings.Contains(d, "Banned: web-3") {
			t.Errorf("details are %q, want 2 members and the name of the banned node", d)
		}
	})
}

// wrongClock is a clock that is off by a fixed time.
type wrongClock struct {
	clock.Clock
	by time.Duration
}

func (c wrongClock) Now() time.Time { return c.Clock.Now().Add(c.by) }

func TestVerdictOfWrongClock(t *testing.T) {
	for _, c := range []struct {
		by   time.Duration
		want string
	}{
		{11 * time.Minute, "This machine's clock is 11 min ahead of most of its peers."},
		{-3 * time.Hour, "This machine's clock is 3 h behind most of its peers."},
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			healthy, _ := start(t, net, 1)
			start(t, net, 2)
			g := nodetest.New(t, gossip.Config{ClusterID: "test", NodeID: 3, Transport: net.Listen("host-3"),
				Resolvers: []resolver.Resolver{net.Resolver()}, Clock: wrongClock{clock.System(), c.by}})
			defer g.Start(t.Context())()
			pass(time.Minute)
			wantVerdict(t, g, "warning", c.want)
			wantVerdict(t, healthy, "ok", "The cluster is connected and this node is healthy.")
			details := strings.Join(readState(t, healthy).Verdict.Details, " ")
			if got, want := strings.Contains(details, "from a node whose clock is ahead"), c.by > 0; got != want {
				t.Errorf("clock off by %v: another node says %q, want the clock in it: %t", c.by, details, want)
			}
		})
	}
}

// TestVerdictOfFullDisk simulates a disk that is full when the node starts, and again later.
func TestVerdictOfFullDisk(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var memory storage.Memory
		var full atomic.Bool
		store := &gossipfake.Store{Base: &memory, PutFunc: func(ctx context.Context, key string, value []byte) error {
			if full.Load() {
				return errors.New("no space left on device")
			}
			return memory.Put(ctx, key, value)
		}}
		g := nodetest.New(t, gossip.Config{NodeID: 1, Transport: net.Listen("a"), Store: store, KeepInfos: []string{"k"}})
		full.Store(true)
		defer g.Start(t.Context())()
		pass(time.Minute)
		wantVerdict(t, g, "error", "This node cannot start because its Store is failing.")
		full.Store(false)
		pass(time.Minute)
		wantVerdict(t, g, "ok", "This node is healthy and has no peers.")
		full.Store(true)
		add(t, g, "k", "v")
		pass(5 * time.Minute)
		wantVerdict(t, g, "warning", "This node cannot write to its Store: no space left on device.")
		full.Store(false)
		pass(time.Minute)
		wantVerdict(t, g, "ok", "This node is healthy and has no peers.")
	})
}

// misplaced is a transport that advertises an address at which nothing listens.
type misplaced struct{ transport.Transport }

func (misplaced) Addr() transport.Addr { return transport.MakeAddr("mem", "void") }

func TestVerdictOfUnreachableNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodetest.Start(t, nodetest.Config(net, 1))
		cfg := nodetest.Config(net, 2)
		cfg.Transport = misplaced{cfg.Transport}
		g := nodetest.Start(t, cfg)
		pass(45 * time.Second)
		wantVerdict(t, g, "warning", "Other nodes cannot reach this node at its advertised address.")
		if d := readState(t, g).Verdict.Details; len(d) == 0 || !strings.Contains(d[0], "see this node at n2") {
			t.Errorf("details are %q, want the address at which the peer sees the node", d)
		}
	})
}

func TestVerdictOfNodeWithoutLink(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		why := errors.New("no such host <db>")
		g := nodetest.New(t, gossip.Config{NodeID: 1, Transport: net.Listen("a"), Resolvers: []resolver.Resolver{
			resolver.Func(func(context.Context) ([]transport.Addr, error) { return nil, why })}})
		defer g.Start(t.Context())()
		pass(time.Second)
		wantVerdict(t, g, "error", "This node is isolated: it has no links to other nodes.")
		if d := readState(t, g).Verdict.Details; len(d) == 0 || !strings.Contains(d[0], why.Error()) {
			t.Errorf("details are %q, want the reason %q", d, why)
		}
		if page := read(t, inspect.Handler(g, private), "/"); !strings.Contains(page, "no such host &lt;db&gt;") {
			t.Errorf("the page does not say why there is no link")
		}
	})
}

// TestVerdictShowsMostUsefulCause gives a node two dead seeds and one that belongs to a different cluster. The
// verdict must report the cluster ID mismatch, and so must the page of the node that refuses the link.
func TestVerdictShowsMostUsefulCause(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		refuses, _ := start(t, net, 1)
		seeds := []transport.Addr{transport.MakeAddr("mem", "gone-1"), transport.MakeAddr("mem", "host-1"), transport.MakeAddr("mem", "gone-2"),
			transport.MakeAddr("mem", "a")}
		g := nodetest.New(t, gossip.Config{ClusterID: "staging", NodeID: 2, Transport: net.Listen("a"), Resolvers: []resolver.Resolver{resolver.Static(seeds...)}})
		defer g.Start(t.Context())()
		for range 60 {
			pass(time.Second)
			if d := readState(t, g).Verdict.Details; len(d) == 0 || !strings.Contains(d[0], "cluster ID mismatch") {
				t.Fatalf("details are %q, want the cluster ID mismatch as the cause", d)
			}
		}
		wantVerdict(t, refuses, "ok", "This node is healthy and has no peers.")
		if d := strings.Join(readState(t, refuses).Verdict.Details, " "); !strings.Contains(d, "links refused or closed as OtherCluster (") {
			t.Errorf("details of the other node are %q, want the refusals", d)
		}
	})
}

// TestVerdictOfFullNode fills a node up to Limits.Infos and beyond.
func TestVerdictOfFullNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := nodetest.New(t, gossip.Config{NodeID: 1, Transport: net.Listen("a"), Limits: gossip.Limits{Infos: 101}})
		defer g.Start(t.Context())()
		pass(time.Minute)
		fill := func(to int) {
			for i := g.Status().Infos; i < to; i++ {
				add(t, g, fmt.Sprint("k:", i), "v")
			}
			pass(time.Second)
		}
		fill(80)
		wantVerdict(t, g, "ok", "This node is healthy and has no peers.")
		fill(81)
		wantVerdict(t, g, "warning", "This node is nearly full.")
		fill(101)
		wantVerdict(t, g, "warning", "This node is full and rejects writes of new keys.")

		larger := nodetest.New(t, gossip.Config{NodeID: 2, Transport: net.Listen("b"), Resolvers: []resolver.Resolver{net.Resolver()}})
		defer larger.Start(t.Context())()
		for i := range 100 {
			add(t, larger, fmt.Sprint("larger:", i), "v")
		}
		pass(10 * time.Second)
		wantVerdict(t, g, "error", "This node is full and is missing entries that other nodes have.")
	})
}

// TestVerdictOfRenamedNode restarts a node under a new ID. The page must point out the replacement.
func TestVerdictOfRenamedNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		nodes, stops := startAll(t, net, 3)
		if err := stops[2](); err != nil {
			t.Fatal(err)
		}
		g := nodetest.New(t, gossip.Config{ClusterID: "test", NodeID: 9, Transport: net.Listen("host-3"),
			Resolvers: []resolver.Resolver{net.Resolver()}})
		defer g.Start(t.Context())()
		pass(20 * time.Second)
		wantVerdict(t, nodes[0], "warning", "1 member is not responding: web-3 (node 3).")
		const want = "node 9 now has the address of web-3 (node 3)."
		if d := strings.Join(readState(t, nodes[0]).Verdict.Details, " "); !strings.Contains(d, want) {
			t.Errorf("details are %q, want %q", d, want)
		}
	})
}

// TestVerdictOfCertificate replaces a node's certificate with one that is about to expire.
func TestVerdictOfCertificate(t *testing.T) {
	g := gossiptest.NewNode(t, nil)
	if err := g.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	ca, dir := testca.New(t), t.TempDir()
	config, err := transport.LoadTLS(ca.Save(t, dir, nil))
	if err != nil {
		t.Fatal(err)
	}
	const warning = "certificate needs attention"
	page := inspect.Handler(g.Gossip, &inspect.Options{Private: true, TLS: config})
	if text := read(t, page, "/"); strings.Contains(text, warning) {
		t.Errorf("the page warns of a good certificate:\n%s", text)
	}
	ca.Save(t, dir, &x509.Certificate{NotAfter: time.Now().Add(time.Minute)})
	if text := read(t, page, "/"); !strings.Contains(text, warning) {
		t.Errorf("the page does not say %q", warning)
	}
}

// inContainer is a transport that advertises a container-internal address.
type inContainer struct{ transport.Transport }

func (inContainer) Addr() transport.Addr { return transport.MakeAddr("mem", "172.17.0.2") }

// TestVerdictOfSharedAddress runs two nodes that advertise the same address.
func TestVerdictOfSharedAddress(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		first, _ := start(t, net, 1)
		for id := range gossip.NodeID(2) {
			seeds := []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "host-1"))}
			g := nodetest.New(t, gossip.Config{ClusterID: "test", NodeID: id + 2, Resolvers: seeds,
				Transport: inContainer{net.Listen(fmt.Sprint("host-", id+2))}})
			defer g.Start(t.Context())()
		}
		pass(5 * time.Second)
		wantVerdict(t, first, "warning", "Several members advertise the same address, 172.17.0.2: node 2, node 3.")
	})
}

// TestVerdictOfNewCluster runs two nodes of a new cluster whose third seed never starts.
func TestVerdictOfNewCluster(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := net.Listen("a"), net.Listen("b")
		seeds := []resolver.Resolver{resolver.Static(a.Addr(), b.Addr(), transport.MakeAddr("mem", "absent"))}
		var g *gossip.Gossip
		for i, tr := range []transport.Transport{a, b} {
			var err error
			g, err = gossip.New(nodetest.Seeded(t, gossip.Config{ClusterID: "test", NodeID: gossip.NodeID(i + 1),
				Transport: tr, Resolvers: seeds}))
			if err != nil {
				t.Fatal(err)
			}
			defer g.Start(t.Context())()
		}
		pass(time.Minute)
		wantVerdict(t, g, "warning", "This node is not ready.")
		if d := readState(t, g).Verdict.Details; len(d) == 0 || !strings.Contains(d[0], "(absent)") {
			t.Errorf("details are %q, want the seed that is missing", d)
		}
		if err := g.Bootstrap(); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		wantVerdict(t, g, "ok", "The cluster is connected and this node is healthy.")
	})
}

// TestVerdictOfDrainingNode checks that draining is a problem only on the page of the draining node.
func TestVerdictOfDrainingNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, _ := start(t, net, 1)
		draining, _ := start(t, net, 2)
		pass(10 * time.Second)
		if err := draining.SetDraining(true); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		wantVerdict(t, draining, "warning", "This node is not ready.")
		wantVerdict(t, g, "ok", "The cluster is connected and this node is healthy.")
		for path, want := range map[string]string{
			"/":                 "Draining: web-2",
			"/?member=draining": `alive</span> <span class="soft">draining</span>`,
			"/state.json":       `"draining"`,
		} {
			if n := strings.Count(read(t, inspect.Handler(g, private), path), want); n != 1 {
				t.Errorf("%s contains %q %d times, want once", path, want, n)
			}
		}
	})
}

// An allowingTransport allows plaintext, and reports every link that it accepts as such.
type allowingTransport struct{ transport.Transport }

func (allowingTransport) AllowsPlaintext() bool { return true }

func (t allowingTransport) Accept() (transport.Link, error) {
	l, err := t.Transport.Accept()
	if err != nil {
		return nil, err
	}
	return plaintextLink{l}, nil
}

type plaintextLink struct{ transport.Link }

func (l plaintextLink) Peer() transport.Peer {
	return transport.Peer{Addr: l.Link.Peer().Addr, Plaintext: true}
}

func TestVerdictWhilePlaintextIsAllowed(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		tr := allowingTransport{net.Listen("host")}
		g := nodetest.Start(t, gossip.Config{NodeID: 1, Transport: tr})
		pass(time.Second)
		wantVerdict(t, g, "warning", "This node allows plaintext links, so anyone who can reach it can join.")
		if page := read(t, inspect.Handler(g, private), "/"); !strings.Contains(page, "It has no plaintext links.") {
			t.Error("the page of a node without links does not say that none is in plaintext")
		}
		nodetest.Start(t, gossip.Config{NodeID: 2, Name: "old-node", Transport: net.Listen("other"),
			Resolvers: []resolver.Resolver{resolver.Static(tr.Addr())}})
		pass(time.Second)
		_, list, _ := strings.Cut(read(t, inspect.Handler(g, private), "/"), "<h3>Plaintext links</h3>")
		if list, _, _ = strings.Cut(list, "</ul>"); !strings.Contains(list, "old-node") {
			t.Errorf("the list of plaintext links is %q, want old-node", list)
		}
	})
}

// TestCrashOfTheSentinelsPublisher checks that the page does not take the expiry of the sentinel for a partition.
func TestCrashOfTheSentinelsPublisher(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		stop := nodetest.New(t, gossip.Config{ClusterID: "test", NodeID: 1, Transport: net.Listen("host-1"), KeepSentinel: true}).Start(t.Context())
		g, _ := start(t, net, 2)
		start(t, net, 3)
		pass(10 * time.Second)
		stop()
		hasExpired := false
		for range 120 {
			pass(500 * time.Millisecond)
			hasExpired = hasExpired || g.Status().Partitioned
			if v := readState(t, g).Verdict; strings.Contains(v.Text, "partition") {
				t.Fatalf("the verdict is %q", v.Text)
			}
		}
		if !hasExpired {
			t.Error("the sentinel has never expired")
		}
		wantVerdict(t, g, "warning", "1 member is not responding: node 1.")
	})
}
