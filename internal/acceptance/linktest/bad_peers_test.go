package linktest

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

func TestNodeOfOtherClusterIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		near, a, unharmed := nodetest.StartPair(t, net, nil)
		var far nodetest.Observed
		cfg := config(net, 3)
		cfg.ClusterID = "other"
		cfg.Observer = far.Observer()
		g := start(t, cfg)
		mustAdd(t, g, "k", "v")
		pass(time.Second)
		if got := g.Stats().RefusedUs.OtherCluster; got == 0 {
			t.Error("Stats of node 3 does not count the refusal by node 1")
		}
		for _, o := range []*nodetest.Observed{near, &far} {
			if len(o.Refused) == 0 {
				t.Fatal("the Observer got no refusal")
			}
			if e := o.Refused[0]; !errors.Is(e, gossip.ErrOtherCluster) || e.ByPeer != (o == &far) {
				t.Errorf("the Observer got %v, ByPeer %v", e, e.ByPeer)
			}
		}
		if got := near.Refused[0].Peer; got.NodeID != 3 || got.Addr != cfg.Transport.Addr() {
			t.Errorf("refused %+v, want node 3 at n3", got)
		}
		if a.Stats().Refused.OtherCluster == 0 {
			t.Error("Stats of node 1 does not count the refusal")
		}
		wantInfo(t, a, "k", "")
		if s := g.Status(); hook.Of(g).IsConnected() || len(s.Links) > 0 && s.Links[0].Admitted {
			t.Errorf("node 3: Status = %+v", s)
		}
		unharmed()
	})
}

// TestBadFrameClosesLink sends frames that violate the protocol. The node must close that link, report the refusal,
// and leave its other link alone.
func TestBadFrameClosesLink(t *testing.T) {
	info := func(change func(*gossippb.Info)) []byte {
		i := &gossippb.Info{
			// The checksum is the CRC-32 of key "k" and value "v".
			Value: &gossippb.Value{RawBytes: []byte("v"), Checksum: proto.Uint32(0x7eb6749a),
				Timestamp: &gossippb.Timestamp{WallTime: 1}},
			NodeId:      9,
			Incarnation: 5,
			Seq:         1,
			Hops:        1,
		}
		change(i)
		return hello(func(r *gossippb.Request) {
			r.Hello = nil
			r.Delta = map[string]*gossippb.Info{"k": i}
		})
	}
	keyed := func(key string) []byte {
		sum := crc32.ChecksumIEEE([]byte(key + "v"))
		written := key
		if !utf8.ValidString(key) { // the encoder rejects invalid UTF-8, so patch it in afterward
			written = strings.Repeat("#", len(key))
		}
		i := &gossippb.Info{
			Value: &gossippb.Value{RawBytes: []byte("v"), Checksum: &sum,
				Timestamp: &gossippb.Timestamp{WallTime: 1}},
			NodeId: 9, Incarnation: 5, Seq: 1, Hops: 1,
		}
		b := hello(func(r *gossippb.Request) {
			r.Hello = nil
			r.Delta = map[string]*gossippb.Info{written: i}
		})
		return bytes.Replace(b, []byte(written), []byte(key), 1)
	}
	count := func(s gossip.Stats) gossip.Refusals { return s.Refused }
	for _, tt := range []struct {
		name   string
		frames [][]byte
		want   error
		count  func(gossip.Stats) uint64
	}{
		{
			name:   "garbage",
			frames: [][]byte{[]byte("GET / HTTP/1.1\r\n\r\n")},
			want:   gossip.ErrCorrupt,
			count:  func(s gossip.Stats) uint64 { return count(s).Corrupt },
		},
		{
			name:   "truncated",
			frames: [][]byte{hello(nil)[:20]},
			want:   gossip.ErrCorrupt,
			count:  func(s gossip.Stats) uint64 { return count(s).Corrupt },
		},
		{
			name:   "garbage once admitted",
			frames: [][]byte{hello(nil), bytes.Repeat([]byte{0xff}, 100)},
			want:   gossip.ErrCorrupt,
			count:  func(s gossip.Stats) uint64 { return count(s).Corrupt },
		},
		{
			name:   "oversized",
			frames: [][]byte{hello(nil), make([]byte, 2<<20+1)},
			want:   gossip.ErrMisbehaved,
			count:  func(s gossip.Stats) uint64 { return count(s).Misbehaved },
		},
		{
			name: "future version",
			frames: [][]byte{hello(func(r *gossippb.Request) {
				r.Hello.MinVersion, r.Hello.MaxVersion = 90, 99
			})},
			want:  gossip.ErrVersion,
			count: func(s gossip.Stats) uint64 { return count(s).Version },
		},
		{
			name: "wrong checksum",
			frames: [][]byte{hello(nil), info(func(i *gossippb.Info) {
				i.Value.RawBytes = []byte("w")
			})},
			want:  gossip.ErrCorrupt,
			count: func(s gossip.Stats) uint64 { return count(s).Corrupt },
		},
		{
			name: "value over the limit",
			frames: [][]byte{hello(nil), info(func(i *gossippb.Info) {
				i.Value.RawBytes = make([]byte, 1<<20+1)
			})},
			want:  gossip.ErrMisbehaved,
			count: func(s gossip.Stats) uint64 { return count(s).Misbehaved },
		},
		{
			name:   "empty key",
			frames: [][]byte{hello(nil), keyed("")},
			want:   gossip.ErrCorrupt,
			count:  func(s gossip.Stats) uint64 { return count(s).Corrupt },
		},
		{
			name:   "key over the limit",
			frames: [][]byte{hello(nil), keyed(strings.Repeat("k", 1<<10+1))},
			want:   gossip.ErrMisbehaved,
			count:  func(s gossip.Stats) uint64 { return count(s).Misbehaved },
		},
		{
			name:   "key not UTF-8",
			frames: [][]byte{hello(nil), keyed("key\xff")},
			want:   gossip.ErrCorrupt,
			count:  func(s gossip.Stats) uint64 { return count(s).Corrupt },
		},
		{
			name:   "no hello",
			frames: [][]byte{info(func(*gossippb.Info) {})},
			want:   gossip.ErrMisbehaved,
			count:  func(s gossip.Stats) uint64 { return count(s).Misbehaved },
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				var log nodetest.Log
				o, a, unharmed := nodetest.StartPair(t, net, func(cfg *gossip.Config) {
					cfg.Logger = log.Logger(slog.LevelDebug)
				})
				link := nodetest.NewPeer(t, net).Connect(transport.MakeAddr("mem", "n1"))
				for _, f := range tt.frames {
					if err := link.Send(f); err != nil {
						t.Errorf("Send: %v", err)
					}
					pass(10 * time.Millisecond)
				}
				pass(5 * time.Second)
				if err := nodetest.Drain(link); !errors.Is(err, transport.ErrClosed) {
					t.Errorf("Recv on the link with the bad frame = %v, want ErrClosed", err)
				}
				if got := tt.count(a.Stats()); got != 1 {
					t.Errorf("Stats counts %d refusals, want 1: %+v", got, a.Stats().Refused)
				}
				if len(o.Refused) != 1 || !errors.Is(o.Refused[0], tt.want) {
					t.Errorf("the Observer got %v, want one %v", o.Refused, tt.want)
				} else if got := o.Refused[0].Peer.Addr.String(); got != "stranger" {
					t.Errorf("the Observer got the address %q, want that of the sender", got)
				}
				if !strings.Contains(log.String(), "link refused") {
					t.Errorf("not logged:\n%s", &log)
				}
				if errors.Is(tt.want, gossip.ErrMisbehaved) && !strings.Contains(log.String(), "peer misbehaved: ") {
					t.Errorf("the log does not say what the peer did:\n%s", &log)
				}
				wantInfo(t, a, "k", "")
				unharmed()
			})
		})
	}
}

// TestOtherClusterIDIsRefused makes a peer send a cluster-id entry that names another cluster. The node must refuse
// that entry and keep its other link.
func TestOtherClusterIDIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var log nodetest.Log
		o, a, unharmed := nodetest.StartPair(t, net, func(cfg *gossip.Config) {
			// A long sentinel interval keeps the nodes from publishing their own cluster ID during the test.
			cfg.Logger, cfg.Timers.Sentinel = log.Logger(slog.LevelDebug), time.Hour
		})
		link := nodetest.NewPeer(t, net).Connect(transport.MakeAddr("mem", "n1"))
		delta := map[string]*gossippb.Info{gossip.KeyClusterID: {
			Value: &gossippb.Value{
				RawBytes:  []byte("other"),
				Checksum:  new(crc32.ChecksumIEEE([]byte(gossip.KeyClusterID + "other"))),
				Timestamp: &gossippb.Timestamp{WallTime: 1},
			},
			NodeId:      9,
			Incarnation: 5,
			Seq:         1,
			Hops:        1,
		}}
		frame, err := proto.Marshal(&gossippb.Request{Delta: delta})
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range [][]byte{hello(nil), frame} {
			if err := link.Send(f); err != nil {
				t.Fatal(err)
			}
			pass(10 * time.Millisecond)
		}
		wantInfo(t, a, gossip.KeyClusterID, "")
		if nodetest.IsClosed(a.Connected()) {
			t.Error("the ID of another cluster has closed Connected")
		}
		if got := a.Stats().InfosRefused; got != 1 {
			t.Errorf("Stats counts %d refused entries, want 1", got)
		}
		if want := []string{"cluster-id: gossip: cluster ID mismatch"}; !slices.Equal(o.InfosRefused, want) {
			t.Errorf("the Observer got %q, want %q", o.InfosRefused, want)
		}
		if !strings.Contains(log.String(), "entry from peer refused") {
			t.Errorf("not logged:\n%s", &log)
		}
		unharmed()
	})
}

// TestLinksWithoutHelloAreBounded opens more links than a node accepts and sends nothing on them. The idle links
// must not prevent a real peer from joining.
func TestLinksWithoutHelloAreBounded(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		_, a, unharmed := nodetest.StartPair(t, net, func(cfg *gossip.Config) { cfg.MaxPeers = 2 })
		stranger := nodetest.NewPeer(t, net)
		for range 100 {
			stranger.Connect(transport.MakeAddr("mem", "n1"))
		}
		synctest.Wait()
		if got := a.Stats(); got.Accepts-got.AcceptsDropped > 4*2+16 ||
			got.AcceptsDropped < 100-4*2-16 {
			t.Errorf("of %d accepted links, %d were closed immediately, want all but 24", got.Accepts,
				got.AcceptsDropped)
		}
		late := start(t, config(net, 3))
		pass(100 * time.Millisecond)
		if !slices.Contains(a.Incoming(), late.GetNodeID()) {
			t.Errorf("the links are of nodes %v, want one of node 3", a.Incoming())
		}
		pass(10 * time.Second) // links without a Hello are closed
		if got := len(a.Status().Links); got != 2 {
			t.Errorf("%d links are open, want 2", got)
		}
		unharmed()
	})
}

func TestObserverGetsLinkEvents(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var o nodetest.Observed
		cfg := config(net, 1)
		cfg.Observer = o.Observer()
		cfg.Resolvers = nil
		start(t, cfg)
		other := config(net, 2)
		_, stop := startStop(t, other)
		pass(time.Second)
		want := []gossip.Peer{{NodeID: 2, Addr: other.Transport.Addr()}}
		if !slices.Equal(o.Up, want) || len(o.Down) > 0 {
			t.Errorf("links up: %v, down: %v, want %v up", o.Up, o.Down, want)
		}
		net.Crash(other.Transport.Addr())
		pass(time.Second)
		if err := stop(); !errors.Is(err, transport.ErrClosed) {
			t.Errorf("Run of the node that crashed = %v, want ErrClosed", err)
		}
		if !slices.Equal(o.Down, want) {
			t.Errorf("after the crash, links down: %v, want %v", o.Down, want)
		}
	})
}

// TestHangingObserverDoesNotDelayNode blocks the Observer. The node must keep running and count the events that it
// drops.
func TestHangingObserverDoesNotDelayNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		free := make(chan struct{})
		defer close(free)
		cfg := config(net, 1)
		cfg.Limits.Infos = 4
		var log nodetest.Log
		cfg.Logger = log.Logger(slog.LevelDebug)
		cfg.Observer = &gossip.Observer{InfoRefused: func(string, error) { <-free }}
		g := start(t, cfg)
		for i := range 2000 {
			mustAdd(t, g, fmt.Sprint("k", i), "v")
		}
		pass(0)
		s := g.Stats()
		if s.InfosRefused < 1990 {
			t.Errorf("Stats counts %d entries refused, want all but 4", s.InfosRefused)
		}
		if s.EventsDropped+1024+1 < s.InfosRefused {
			t.Errorf("%d entries were refused and %d events dropped, want at most 1025 events queued",
				s.InfosRefused, s.EventsDropped)
		}
		if !strings.Contains(log.String(), "limit reached") {
			t.Error("the log does not name the limit")
		}
	})
}
