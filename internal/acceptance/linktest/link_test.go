package linktest

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// wrapAccepted returns a transport that passes each link that base accepts through wrap.
func wrapAccepted(base transport.Transport, wrap func(transport.Link) transport.Link) transport.Transport {
	return &gossipfake.Transport{Base: base, AcceptFunc: func() (transport.Link, error) {
		l, err := base.Accept()
		if err != nil {
			return nil, err
		}
		return wrap(l), nil
	}}
}

// TestNodeDialsAgainAfterBrokenLink makes a node's first link fail in each way that a faulty transport can fail.
// The next link must work.
func TestNodeDialsAgainAfterBrokenLink(t *testing.T) {
	for _, tt := range []struct {
		name   string
		fail   func(*gossipfake.Link)
		logged string
	}{
		{name: "Send fails", fail: func(l *gossipfake.Link) {
			l.SendFunc = func([]byte) error {
				return fmt.Errorf("send: %w: broken pipe", transport.ErrClosed)
			}
		}},
		{name: "Send panics", fail: func(l *gossipfake.Link) {
			l.SendFunc = func([]byte) error { panic("no buffer") }
		}},
		{name: "Send exits", fail: func(l *gossipfake.Link) {
			l.SendFunc = func([]byte) error { runtime.Goexit(); return nil }
		}},
		{name: "frame too large", fail: func(l *gossipfake.Link) {
			l.SendFunc = func([]byte) error { return transport.ErrFrameTooLarge }
		}, logged: "lower Limits.Frame"},
		{name: "Recv panics", fail: func(l *gossipfake.Link) {
			l.RecvFunc = func() ([]byte, error) { panic("no memory") }
		}, logged: "no memory"},
		{name: "Recv exits", fail: func(l *gossipfake.Link) {
			l.RecvFunc = func() ([]byte, error) { runtime.Goexit(); return nil, nil }
		}, logged: "Goexit"},
		{name: "Recv exits after a frame", fail: func(l *gossipfake.Link) {
			frames := 0
			l.RecvFunc = func() ([]byte, error) {
				frames++
				if frames > 1 {
					runtime.Goexit()
				}
				return l.Base.Recv()
			}
		}, logged: "Goexit"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := config(net, 1)
				var log nodetest.Log
				cfg.Logger = log.Logger(slog.LevelDebug)
				links := 0
				cfg.Transport = wrapAccepted(cfg.Transport, func(l transport.Link) transport.Link {
					links++
					if links > 1 {
						return l
					}
					bad := &gossipfake.Link{Base: l}
					tt.fail(bad)
					return bad
				})
				a, b := start(t, cfg), start(t, config(net, 2))
				pass(20 * time.Second)
				if links < 2 {
					t.Errorf("%d links were accepted, want another one after the broken link",
						links)
				}
				if got := a.Incoming(); !slices.Equal(got, []gossip.NodeID{2}) {
					t.Errorf("Incoming = %v, want node 2", got)
				}
				mustAdd(t, a, "k", "v")
				pass(100 * time.Millisecond)
				wantInfo(t, b, "k", "v")
				if !strings.Contains(log.String(), tt.logged) {
					t.Errorf("%q is not logged:\n%s", tt.logged, &log)
				}
			})
		})
	}
}

// TestUnsentLastFrameDoesNotKeepLink refuses a peer that does not read. The link must close after a second,
// although its final frame could not be sent.
func TestUnsentLastFrameDoesNotKeepLink(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Transport = wrapAccepted(cfg.Transport, func(l transport.Link) transport.Link {
			closed := make(chan struct{})
			go func() { // until the link is closed
				for _, err := l.Recv(); err == nil; _, err = l.Recv() {
				}
				close(closed)
			}()
			return &gossipfake.Link{
				Base:     l,
				SendFunc: func([]byte) error { <-closed; return transport.ErrClosed },
				RecvFunc: func() func() ([]byte, error) {
					frames := [][]byte{hello(nil), []byte("garbage")}
					return func() ([]byte, error) {
						if len(frames) == 0 {
							<-closed
							return nil, transport.ErrClosed
						}
						f := frames[0]
						frames = frames[1:]
						if len(frames) == 0 {
							time.Sleep(time.Millisecond) // wait until the response to the Hello is being sent
						}
						return f, nil
					}
				}(),
			}
		})
		g := start(t, cfg)
		stranger := nodetest.NewPeer(t, net)
		stranger.Connect(cfg.Transport.Addr())
		pass(900 * time.Millisecond)
		if got := len(g.Status().Links); got != 1 {
			t.Errorf("%d links, want the one whose last frame is unsent", got)
		}
		pass(200 * time.Millisecond)
		if got := len(g.Status().Links); got != 0 {
			t.Errorf("%d links after a second, want none", got)
		}
	})
}

func TestTransportCloseErrorIsLogged(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		for name, closing := range map[string]func() error{
			"error": func() error { return errors.New("file is stuck") },
			"panic": func() error { panic("file is stuck") },
		} {
			cfg := config(net, 1)
			var log nodetest.Log
			cfg.Logger = log.Logger(slog.LevelDebug)
			base := cfg.Transport
			cfg.Transport = &gossipfake.Transport{Base: base, CloseFunc: func() error {
				base.Close()
				return closing()
			}}
			_, stop := startStop(t, cfg)
			pass(time.Second)
			if err := stop(); err != nil {
				t.Errorf("%s: Run = %v, want nil", name, err)
			}
			if !strings.Contains(log.String(), "file is stuck") {
				t.Errorf("%s: not logged:\n%s", name, &log)
			}
		}
	})
}

// TestD24ClusterIDIsAdopted checks that a node without a cluster ID adopts that of its first peer, and from then on
// refuses nodes of other clusters.
func TestD24ClusterIDIsAdopted(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		cfg := config(net, 2)
		cfg.ClusterID = ""
		g := start(t, cfg)
		pass(time.Second)
		if got := g.Status().ClusterID; got != "test" {
			t.Errorf("ClusterID = %q, want that of the peer", got)
		}
		var log nodetest.Log
		other := config(net, 3)
		other.ClusterID = "other"
		other.Resolvers = []resolver.Resolver{resolver.Static(cfg.Transport.Addr())}
		other.Logger = log.Logger(slog.LevelDebug)
		h := start(t, other)
		pass(time.Second)
		if h.Stats().RefusedUs.OtherCluster == 0 ||
			!strings.Contains(log.String(), "gossip: cluster ID mismatch") {
			t.Errorf("the node that adopted a cluster ID does not refuse other clusters:\n%s", &log)
		}
	})
}

// TestMaxPeers joins many nodes through one seed. No node may exceed MaxPeers, and redirects must still let all of
// them join.
func TestMaxPeers(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		size := shortrun.Size[gossip.NodeID](30, 10)
		var nodes []*gossip.Gossip
		for id := range size {
			cfg := config(net, id+1)
			cfg.MaxPeers = 3
			if id > 0 {
				cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem",
					"n1"))}
			}
			nodes = append(nodes, start(t, cfg))
		}
		var redirected, redirectedUs uint64
		for range shortrun.Size(200, 100) {
			pass(50 * time.Millisecond)
			for _, g := range nodes {
				if in, out := len(g.Incoming()), len(g.Outgoing()); in > 3 || out > 3 {
					t.Fatalf("node %d has %d links in and %d out, want at most 3 each",
						g.GetNodeID(), in, out)
				}
			}
		}
		for _, g := range nodes {
			s := g.Stats()
			redirected += s.Redirected
			redirectedUs += s.RedirectedUs
			for id := range size {
				if _, err := g.GetNodeDescriptor(id + 1); err != nil {
					t.Errorf("node %d: %v", g.GetNodeID(), err)
				}
			}
		}
		if redirected == 0 || redirectedUs == 0 {
			t.Errorf("Stats counts %d redirects, and %d at the other end", redirected, redirectedUs)
		}
	})
}

// TestParentsSetsCopiesOfEachInfo checks that only nodes with Parents set to 2 receive each entry from two peers.
func TestParentsSetsCopiesOfEachInfo(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(6) {
			cfg := config(net, id+1)
			cfg.Parents = int(id % 3) // 0 means 1
			if id > 0 {
				cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem",
					"n1"))}
			}
			nodes = append(nodes, start(t, cfg))
		}
		pass(10 * time.Second)
		const updates = 20
		write := func() {
			for n := range updates {
				mustAdd(t, nodes[0], "k", fmt.Sprint(n))
				pass(200 * time.Millisecond)
			}
		}
		write()
		var before []uint64
		for _, g := range nodes {
			before = append(before, g.Stats().InfosReceived)
		}
		write()
		for i, g := range nodes[1:] {
			copies := float64(g.Stats().InfosReceived-before[i+1]) / updates
			// Sentinel refreshes add a few extra entries.
			if want := float64(max(1, (i+1)%3)); copies < want || copies > want*1.3 {
				t.Errorf("node %d has received %v copies of each update, want %v", i+2, copies,
					want)
			}
		}
	})
}

// TestRestartedNodeJoins restarts a node with the same ID, with and without a Store. Its new writes must reach its
// peer.
func TestRestartedNodeJoins(t *testing.T) {
	for _, remembers := range []bool{true, false} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			a := start(t, config(net, 1))
			store := new(storage.Memory)
			for life := range 3 {
				cfg := config(net, 2)
				if remembers {
					cfg.Store = store
				}
				g := nodetest.New(t, cfg)
				mustAdd(t, g, "life", fmt.Sprint(life))
				stop := g.Start(t.Context())
				pass(2 * time.Second)
				wantInfo(t, a, "life", fmt.Sprint(life))
				mustStop(t, stop)
			}
		})
	}
}

// TestInfosLimitIsLogged checks that the node counts and logs it when a peer sends more entries than Limits.Infos
// allows.
func TestInfosLimitIsLogged(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Limits.Infos = 10
		var log nodetest.Log
		cfg.Logger = log.Logger(slog.LevelDebug)
		g, h := start(t, cfg), start(t, config(net, 2))
		pass(time.Second)
		for i := range 20 {
			mustAdd(t, h, fmt.Sprint("k", i), "v")
		}
		pass(time.Second)
		if g.Stats().LimitHits == 0 || !strings.Contains(log.String(), "limit reached") {
			t.Errorf("the limit is not counted, or not logged:\n%.2000s", &log)
		}
	})
}

// TestD04ClockAhead runs a node whose clock is an hour ahead. The skew must be reported and corrected, and a later
// write on another node must still replace an entry with a future timestamp.
func TestD04ClockAhead(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		var log nodetest.Log
		cfg.Logger = log.Logger(slog.LevelDebug)
		ahead := config(net, 2)
		ahead.Clock = nodetest.AheadClock{By: time.Hour}
		g, h := start(t, cfg), start(t, ahead)
		for i := range 10 { // write before the node has corrected its clock
			pass(10 * time.Millisecond)
			mustAdd(t, h, fmt.Sprint("k", i), "v")
		}
		pass(time.Minute)
		if got := g.Stats().ClocksAhead; got < 10 {
			t.Errorf("Stats counts %d entries ahead, want 10", got)
		}
		if got := strings.Count(log.String(), "another node's clock is ahead"); got != 1 {
			t.Errorf("%d warnings in a minute, want 1", got)
		}
		before := g.Stats().ClocksAhead
		mustAdd(t, h, "late", "v")
		pass(time.Second)
		if got := g.Stats().ClocksAhead; got != before {
			t.Errorf("Stats counts an entry that was written after the clock was corrected")
		}
		if s, r := h.Status(), g.Status(); (s.ClockOffset+time.Hour).Abs() > 10*time.Millisecond ||
			r.ClockOffset != 0 {
			t.Errorf("ClockOffset = %v at the node whose clock is an hour ahead, and %v at another",
				s.ClockOffset, r.ClockOffset)
		}
		mustAdd(t, g, "k0", "mine") // must win over the entry with the future timestamp
		pass(time.Second)
		wantInfo(t, h, "k0", "mine")
	})
}

// TestObserverIsCalledAgainAfterPanic makes an Observer panic or call runtime.Goexit. It must still receive later
// events.
func TestObserverIsCalledAgainAfterPanic(t *testing.T) {
	for name, end := range map[string]func(){"panic": func() {
		panic("boom")
	}, "Goexit": runtime.Goexit} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			cfg := config(net, 1)
			heard := 0
			cfg.Observer = &gossip.Observer{LinkUp: func(gossip.Peer) { heard++; end() }}
			g := start(t, cfg)
			start(t, config(net, 2))
			pass(time.Second)
			start(t, config(net, 3))
			pass(time.Second)
			if heard < 2 {
				t.Errorf("%s: the Observer was called %d times, want more than once", name, heard)
			}
			if got := g.Stats().EventsDropped; name == "panic" && got != uint64(heard) {
				t.Errorf("%s: Stats counts %d dropped events, want %d", name, got, heard)
			}
		})
	}
}

func TestPeerString(t *testing.T) {
	addr := transport.MakeAddr("tcp", "10.0.0.1:7946")
	for _, c := range []struct {
		peer gossip.Peer
		want string
	}{
		{peer: gossip.Peer{NodeID: 7, Addr: addr}, want: "node 7 at 10.0.0.1:7946"},
		{peer: gossip.Peer{NodeID: 7}, want: "node 7"},
		{peer: gossip.Peer{NodeID: 7, Name: `a"b`, Addr: addr},
			want: `node 7 "a\"b" at 10.0.0.1:7946`},
		{peer: gossip.Peer{NodeID: 7, Name: "web-1"}, want: `node 7 "web-1"`},
		{peer: gossip.Peer{Addr: addr}, want: "peer at 10.0.0.1:7946"},
		{peer: gossip.Peer{}, want: "peer"},
	} {
		if got := c.peer.String(); got != c.want {
			t.Errorf("%#v is %q, want %q", c.peer, got, c.want)
		}
	}
}

// TestFullClusterKeepsLinks makes six nodes each write a new key when the cluster has capacity for only one more.
// No link may close, all six keys must replicate, and existing keys must still be updatable, while a further new
// key is refused.
func TestFullClusterKeepsLinks(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const limit = 60
		var nodes []*gossip.Gossip
		var ended atomic.Int32
		for id := range gossip.NodeID(6) {
			cfg := config(net, id+1)
			cfg.Limits.Infos = limit
			cfg.Observer = &gossip.Observer{LinkDown: func(gossip.Peer) { ended.Add(1) }}
			nodes = append(nodes, start(t, cfg))
			pass(time.Second)
		}
		pass(10 * time.Second)
		mustAdd(t, nodes[0], "known", "old")
		for i := 0; nodes[0].Status().Infos < limit-1; i++ {
			if err := nodes[0].AddInfo(fmt.Sprint("k", i), []byte("v"), time.Minute); err != nil {
				t.Fatal(err)
			}
			pass(0)
		}
		pass(time.Second)
		ended.Store(0)
		for i, g := range nodes {
			mustAdd(t, g, fmt.Sprint("last:", i), "v")
		}
		pass(time.Second)
		mustAdd(t, nodes[5], "known", "new")
		mustAdd(t, nodes[5], "refused", "v")
		pass(20 * time.Second)
		for _, g := range nodes {
			wantInfo(t, g, "known", "new")
			wantInfo(t, g, "refused", "")
			for i := range nodes {
				wantInfo(t, g, fmt.Sprint("last:", i), "v")
			}
		}
		if n := ended.Load(); n > 0 || nodes[0].Stats().LimitHits > 0 {
			t.Errorf("%d links were closed, and %d peers were over the limit, want none",
				n, nodes[0].Stats().LimitHits)
		}
	})
}
