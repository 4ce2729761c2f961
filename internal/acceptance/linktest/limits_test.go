package linktest

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

const frameLimitWarning = "the transport's frame limit is below the configured Limits; larger entries will be refused"

// TestLimitsAboveTransportLimit configures Limits above the transport's maximum frame size. Writes that do not fit
// must be refused, the largest one that fits must reach all nodes, and no link may close.
func TestLimitsAboveTransportLimit(t *testing.T) {
	const key = "large"
	for _, tt := range []struct {
		name    string
		limits  gossip.Limits
		carried int // the transport's maximum frame size in bytes
		most    int // size in bytes of the largest value that must fit
		warns   int
	}{
		{"asked for", gossip.Limits{Value: 6 << 20, Frame: 7 << 20}, 4 << 20, 4<<20 - 8<<10 - len(key), 1},
		{"defaults", gossip.Limits{}, 64 << 10, 64<<10 - 8<<10 - len(key), 0},
		{"only the frame", gossip.Limits{Value: 1 << 20, Frame: 7 << 20}, 4 << 20, 1 << 20, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			shortrun.OnlyRows(t, "defaults")
			synctest.Test(t, func(t *testing.T) {
				opts := gossiptest.NetworkOptions{Latency: time.Millisecond, MaxFrame: tt.carried}
				net := gossiptest.NewNetwork(nil, &opts)
				var nodes []*gossip.Gossip
				var logs []*nodetest.Log
				for id := range gossip.NodeID(4) {
					cfg := config(net, id+1)
					cfg.Limits = tt.limits
					logs = append(logs, recordLog(&cfg))
					nodes = append(nodes, start(t, cfg))
				}
				pass(time.Second)
				err := nodes[0].AddInfo(key, make([]byte, tt.most+1), 0)
				if !errors.Is(err, gossip.ErrTooLarge) {
					t.Errorf("AddInfo of %d bytes = %v, want ErrTooLarge", tt.most+1, err)
				}
				if err := nodes[0].AddInfo(key, make([]byte, tt.most), 0); err != nil {
					t.Errorf("AddInfo of %d bytes = %v", tt.most, err)
				}
				mustAdd(t, nodes[0], "small", "1")
				pass(time.Second)
				for i, g := range nodes {
					if got, err := g.GetInfo(key); len(got) != tt.most {
						t.Errorf("node %d has %d bytes of the largest entry, %v, want %d",
							i+1, len(got), err, tt.most)
					}
					wantInfo(t, g, "small", "1")
					if n := len(logs[i].Records(frameLimitWarning, slog.LevelWarn)); n != tt.warns {
						t.Errorf("node %d logs %d warnings about the transport's frame limit, want %d",
							i+1, n, tt.warns)
					}
					if bad := logs[i].Records("link down", slog.LevelInfo); len(bad) > 0 {
						t.Errorf("node %d loses links: %+v", i+1, bad)
					}
				}
			})
		})
	}
}

// noFrameLimit wraps a transport and hides its maximum frame size.
type noFrameLimit struct{ transport.Transport }

// TestTransportWithoutALimit checks that Limits apply unchanged if the transport reports no maximum frame size.
func TestTransportWithoutALimit(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Transport = noFrameLimit{cfg.Transport}
		cfg.Limits = gossip.Limits{Value: 6 << 20, Frame: 7 << 20}
		if err := start(t, cfg).AddInfo("large", make([]byte, 6<<20), 0); err != nil {
			t.Error(err)
		}
	})
}

const lowerLimitsWarning = "peer has lower size limits than this node; configure the same limits on all nodes"

// TestPeerWithLowerLimits connects nodes with different limits. A node that may write more than its peer accepts
// must warn once, however often they reconnect.
func TestPeerWithLowerLimits(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		limits := []gossip.Limits{
			{Value: 2 << 20, Frame: 3 << 20},
			{},
			{Value: 2 << 20, Frame: 4 << 20}, // differs from the first only in Frame, which needs no warning
		}
		logs := make([]*nodetest.Log, len(limits))
		for i, l := range limits {
			cfg := config(net, gossip.NodeID(i+1))
			cfg.Limits = l
			logs[i] = recordLog(&cfg)
			start(t, cfg)
		}
		pass(10 * time.Second)
		addr := func(i int) transport.Addr { return transport.MakeAddr("mem", fmt.Sprint("n", i)) }
		for range 2 {
			net.Partition([]transport.Addr{addr(2)})
			pass(time.Minute)
			net.Heal()
			pass(time.Minute)
		}
		for i, want := range []int{1, 0, 1} {
			if ups := len(logs[i].Records("link up", slog.LevelInfo)); ups < 3 {
				t.Fatalf("node %d has had %d links, want several to each peer", i+1, ups)
			}
			got := logs[i].Records(lowerLimitsWarning, slog.LevelWarn)
			if len(got) != want {
				t.Errorf("node %d logs %+v, want %d lines", i+1, got, want)
			}
			for _, e := range got {
				text := fmt.Sprint(e.Attrs["node"], e.Attrs["what"], e.Attrs["own"], e.Attrs["peer"])
				if want := "2 Limits.Value 2097152 1048576"; text != want {
					t.Errorf("node %d logs %q, want %q", i+1, text, want)
				}
			}
		}
	})
}

// TestPeerWithSmallerFrames writes many small entries on a node with default limits. A peer that accepts only small
// frames must receive them all.
func TestPeerWithSmallerFrames(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const infos = 1000
		one := start(t, config(net, 1))
		add := func(prefix string) {
			for i := range infos {
				mustAdd(t, one, fmt.Sprint(prefix, i), strings.Repeat("x", 256))
			}
		}
		add("before:")
		cfg := config(net, 2)
		cfg.Limits = gossip.Limits{Key: 64, Value: 4 << 10, Frame: 16 << 10}
		two := start(t, cfg)
		pass(time.Second)
		add("after:")
		pass(time.Second)
		for _, prefix := range []string{"before:", "after:"} {
			got := 0
			for range two.Infos(prefix) {
				got++
			}
			if got != infos {
				t.Errorf("the peer has %d entries under %q, want %d", got, prefix, infos)
			}
		}
		if n := two.Stats().Refused.Misbehaved; n > 0 {
			t.Errorf("the peer closed %d links", n)
		}
	})
}

// TestPersistedEntryExceedsLimits restarts nodes with limits too low for one of their persisted entries. The entry
// must stay on the nodes that persisted it, without being replicated or closing any link.
func TestPersistedEntryExceedsLimits(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var stores [3]storage.Memory
		nodes, stop := nodetest.StartPersistent(t, net, stores[:2])
		large := strings.Repeat("x", 500<<10)
		mustAdd(t, nodes[0], "kept:large", large)
		mustAdd(t, nodes[0], "kept:small", "1")
		pass(5 * time.Second)
		stop(0)
		stop(1)

		for range 2 { // the second run checks that the entry is still in the Store
			var again []*gossip.Gossip
			var logs []*nodetest.Log
			var stops []func() error
			for i := range stores {
				cfg := nodetest.PersistentConfig(net, gossip.NodeID(i+1), &stores[i])
				cfg.Limits = gossip.Limits{Value: 100 << 10, Frame: 200 << 10}
				logs = append(logs, recordLog(&cfg))
				g, stop := startStop(t, cfg)
				again, stops = append(again, g), append(stops, stop)
			}
			pass(time.Minute)
			for i, g := range again {
				want, lines := large, 1
				if i == 2 {
					want, lines = "", 0
				}
				if got, _ := g.GetInfo("kept:large"); string(got) != want {
					t.Errorf("node %d has %d bytes of the large entry, want %d", i+1, len(got), len(want))
				}
				wantInfo(t, g, "kept:small", "1")
				stays := logs[i].Records("persisted entry exceeds the size limits and will not be replicated", slog.LevelWarn)
				if n := len(stays); n != lines {
					t.Errorf("node %d logs %d warnings about the oversized entry, want %d", i+1, n, lines)
				}
				if s := g.Stats(); s.Refused.Misbehaved > 0 {
					t.Errorf("node %d closed %d links", i+1, s.Refused.Misbehaved)
				}
			}
			for _, stop := range stops {
				mustStop(t, stop)
			}
		}
	})
}

// TestCallerEntryExceedsTransportLimit makes a request/response caller write an entry that Limits allow but the
// transport cannot carry. The node must refuse it, because forwarding it would close its links.
func TestCallerEntryExceedsTransportLimit(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Limits = gossip.Limits{Value: 6 << 20, Frame: 7 << 20}
		g := start(t, cfg)
		large := nodetest.NewCaller(50, 1).Write("large", strings.Repeat("x", 5<<20), time.Now())
		if _, err := g.Gossip(t.Context(), large); !errors.Is(err, gossip.ErrMisbehaved) {
			t.Errorf("Gossip with 5 MiB = %v, want ErrMisbehaved", err)
		}
		fits := nodetest.NewCaller(50, 1).Write("fits", strings.Repeat("x", 4<<20-9<<10), time.Now())
		if _, err := g.Gossip(t.Context(), fits); err != nil {
			t.Errorf("Gossip with 4,087 KiB = %v", err)
		}
	})
}
