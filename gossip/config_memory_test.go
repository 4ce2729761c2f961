package gossip_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// outsideKit is a transport whose address does not reveal that it is in memory. Its node can dial, but cannot be dialed.
type outsideKit struct{ transport.Transport }

func (o outsideKit) Addr() transport.Addr {
	return transport.MakeAddr("other", o.Transport.Addr().String())
}

// startWithMemory starts a node that is created while the runtime has the given memory limit.
func startWithMemory(t *testing.T, cfg gossip.Config, memory int64) *gossip.Gossip {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(memory))
	return start(t, cfg)
}

// writeReports writes n entries of half a MiB, and returns the first error.
func writeReports(t *testing.T, g *gossip.Gossip, n int) (err error) {
	for i := 0; i < n && err == nil; i++ {
		err = g.Put(t.Context(), fmt.Sprint("report:", i), make([]byte, 512<<10), nil)
	}
	return err
}

func TestDefaultBytesFollowsMemoryLimit(t *testing.T) {
	const most = min(4<<30, math.MaxInt/2+1)
	for _, tt := range []struct {
		memory, bytes int64
		isInKit       bool
		want          int64
	}{
		{memory: 64 << 20, want: 16 << 20},
		{memory: 16 << 20, want: 4 << 20},
		{memory: 16<<20 - 1, want: most},
		{memory: 0, want: most},
		{memory: 1 << 40, want: most},
		{memory: math.MaxInt64, want: most},
		{memory: 64 << 20, bytes: 50 << 20, want: 50 << 20},
		{memory: 64 << 20, isInKit: true, want: most},
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			cfg := config(net, 1)
			cfg.Limits.Bytes = tt.bytes
			if !tt.isInKit {
				cfg.Transport = outsideKit{cfg.Transport}
			}
			g := startWithMemory(t, cfg, tt.memory)
			pass(time.Second)
			if got := g.Status().BytesLimit; got != tt.want {
				t.Errorf("%+v: the limit is %d", tt, got)
			}
		})
	}
}

func TestNodeWithLessMemoryThanTheClusterHolds(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		large := start(t, config(net, 1))
		nodetest.Must(t, writeReports(t, large, 12))
		cfg := config(net, 2)
		cfg.Transport = outsideKit{cfg.Transport}
		small := startWithMemory(t, cfg, 16<<20)
		pass(time.Minute)
		if err := small.CheckReady(); err == nil || !strings.Contains(err.Error(), "Limits.Bytes") || !strings.Contains(err.Error(), "GOMEMLIMIT") {
			t.Errorf("CheckReady = %v, want an error that names Limits.Bytes and GOMEMLIMIT", err)
		}
		if err := writeReports(t, large, 13); err != nil {
			t.Errorf("the small node has stopped the writers: %v", err)
		}
	})
}

func TestMemoryLimitWithoutAUnitCountsAsNone(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		writer := start(t, config(net, 1))
		var log nodetest.Log
		cfg := config(net, 2)
		cfg.Transport, cfg.Logger = outsideKit{cfg.Transport}, log.Logger(slog.LevelWarn)
		startWithMemory(t, cfg, 512)
		pass(time.Second)
		nodetest.Must(t, writeReports(t, writer, 10))
		const warning = "GOMEMLIMIT is below 16 MiB, so the node does not derive its limits from it; include the unit, as in GOMEMLIMIT=512MiB"
		if got := log.Records(warning, slog.LevelWarn); len(got) != 1 {
			t.Errorf("the node has warned %d times about the unit, want once", len(got))
		}
	})
}

func TestRefusalNamesTheMemberAndTheSourceOfItsLimit(t *testing.T) {
	for _, tt := range []struct {
		memory, bytes int64
		declared      uint32 // by the application
		want          string
	}{
		{memory: 16 << 20, want: "derived from its GOMEMLIMIT"},
		{memory: 16 << 20, declared: 3, want: "derived from its GOMEMLIMIT"},
		{memory: 16 << 20, bytes: 4 << 20, want: "set in its configuration"},
		{memory: math.MaxInt64, bytes: 4 << 20, declared: 3, want: "its container"},
		{memory: math.MaxInt64, bytes: 4 << 20, declared: 1000, want: "does not report"},
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			server := start(t, config(net, 1))
			cfg := config(net, 2)
			cfg.Name, cfg.Transport, cfg.Limits.Bytes = "tool", outsideKit{cfg.Transport}, tt.bytes
			tool := startWithMemory(t, cfg, tt.memory)
			nodetest.Must(t, tool.SetNodeDescriptor(&gossip.NodeDescriptor{MaxBytesSource: tt.declared}))
			pass(time.Second)
			for _, g := range []*gossip.Gossip{server, tool} {
				err := writeReports(t, g, 10)
				limit, ok := errors.AsType[*gossip.LimitError](err)
				if !ok || limit.Name != "tool" || !strings.Contains(err.Error(), `"tool"`) || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("%+v: node %d gets %v", tt, g.GetNodeID(), err)
				}
				pass(time.Second)
			}
			if d, err := server.GetNodeDescriptor(2); err != nil || d.GetMaxBytesSource() != 0 {
				t.Errorf("GetNodeDescriptor = %v, %v, want no source, which is a field of the protocol", d, err)
			}
		})
	}
}

func TestStoreAboveDefaultBytesOpensWhole(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const reports = 16 // twice the default
		var store storage.Memory
		for run, memory := range []int64{math.MaxInt64, 16 << 20, 16 << 20} {
			cfg := config(net, 1)
			cfg.Transport, cfg.Resolvers = outsideKit{cfg.Transport}, nil
			cfg.Store, cfg.KeepInfos = &store, []string{"report:"}
			g := startWithMemory(t, cfg, memory)
			if run == 0 {
				nodetest.Must(t, writeReports(t, g, reports))
			} else if err := g.Put(t.Context(), "report:new", nil, nil); !errors.Is(err, gossip.ErrLimit) {
				t.Errorf("run %d: Put of a new key = %v, want ErrLimit", run, err)
			}
			pass(time.Hour) // includes a checkpoint
			if got, err := nodetest.CountInfos(g, "report:"), g.CheckReady(); got != reports || err != nil {
				t.Errorf("run %d: the node has %d entries and CheckReady = %v, want %d and nil", run, got, err, reports)
			}
			nodetest.Must(t, g.Stop(t.Context()))
		}
	})
}

func TestQueueIsBoundedByMemoryLimit(t *testing.T) {
	cfg := config(gossiptest.NewNetwork(nil, nil), 1)
	cfg.Transport = outsideKit{cfg.Transport}
	before := debug.SetMemoryLimit(64 << 20)
	g, err := gossip.New(cfg)
	debug.SetMemoryLimit(before)
	nodetest.Must(t, err)
	queued := 0
	for g.AddInfo("report", make([]byte, 1<<20), 0) == nil {
		queued++
	}
	if queued != 7 {
		t.Errorf("queued %d values of 1 MiB, want 7, which fit into an eighth of 64 MiB with their keys", queued)
	}
}
