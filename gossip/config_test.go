package gossip_test

import (
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

func TestNewReportsAllProblems(t *testing.T) {
	_, err := gossip.New(gossip.Config{
		ClusterID:    "\xff",
		Resolvers:    []resolver.Resolver{resolver.Static(), nil},
		Interval:     -time.Second,
		MaxPeers:     -1,
		Parents:      3,
		KeepSentinel: true,
		Limits: gossip.Limits{Key: -1, Value: 1 << 20, Frame: 1 << 20, Infos: -2, Origins: -3,
			Commands: -4, CommandBytes: 1},
		Timers: gossip.Timers{
			Ping: -1, Advert: -1, Graft: -1, Pace: -1, Resolve: -1, TombstoneTTL: -2, MaxSkew: -1,
			Sentinel: -1, ClusterID: -1, Dial: -1, Shutdown: -1, Counter: -1,
		},
	})
	if !errors.Is(err, gossip.ErrConfig) {
		t.Fatalf("New = %v, want ErrConfig", err)
	}
	for _, want := range []string{
		"Transport", "Resolvers[1]", "Interval", "MaxPeers", "Parents is 3", "not UTF-8",
		"Limits.Key", "Limits.Frame", "Limits.Infos", "Limits.Origins", "Limits.Commands:",
		"Limits.CommandBytes",
		"Timers.Ping", "Timers.Advert", "Timers.Graft", "Timers.Pace", "Timers.Resolve",
		"Timers.TombstoneTTL", "Timers.MaxSkew",
		"Timers.Sentinel", "Timers.ClusterID", "Timers.Dial", "Timers.Shutdown", "Timers.Counter",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("New = %v, want it to name %s", err, want)
		}
	}
}

// TestNewRefusesNonUTF8Address checks that New rejects a Transport whose address is not UTF-8, because peers would
// refuse every frame that contains it.
func TestNewRefusesNonUTF8Address(t *testing.T) {
	for _, addr := range []transport.Addr{transport.MakeAddr("mem", "\xff"), transport.MakeAddr("\xff", "n1")} {
		_, err := gossip.New(gossip.Config{Transport: nodetest.Advertising{As: addr}})
		if !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), "not UTF-8") {
			t.Errorf("New() with address %q = %v, want ErrConfig that says that it is not UTF-8", addr, err)
		}
	}
}

func TestTombstoneTTLAppliesOnlyToExpiredEntries(t *testing.T) {
	for _, tt := range []struct {
		timers gossip.Timers
		want   int // tombstones and expired entries left after two hours
	}{
		{timers: gossip.Timers{}, want: 2},
		{timers: gossip.Timers{TombstoneTTL: time.Minute}, want: 1},
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			cfg := config(net, 1)
			cfg.Timers = tt.timers
			g := start(t, cfg)
			mustAdd(t, g, "k", "v")
			nodetest.MustDelete(t, g, "k")
			if err := g.AddInfo("brief", nil, time.Second); err != nil {
				t.Fatal(err)
			}
			pass(2 * time.Hour)
			if got := g.Status(); got.Deletions != tt.want || got.Tombstones != 1 {
				t.Errorf("with %+v, Deletions is %d and Tombstones %d, want %d and 1", tt.timers, got.Deletions, got.Tombstones, tt.want)
			}
		})
	}
}

// TestNewRefusesNumbersThatOverflow sets limits to math.MaxInt, as a caller might to mean "no limit". New must
// reject each of them.
func TestNewRefusesNumbersThatOverflow(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	most := config(net, 1)
	most.MaxPeers = math.MaxInt
	most.Limits = gossip.Limits{Key: math.MaxInt, Value: math.MaxInt, Frame: math.MaxInt,
		Infos: math.MaxInt, CommandBytes: math.MaxInt}
	_, err := gossip.New(most)
	if !errors.Is(err, gossip.ErrConfig) {
		t.Fatalf("New = %v, want ErrConfig", err)
	}
	for _, want := range []string{"MaxPeers", "Limits.Key", "Limits.Value",
		"Limits.Frame", "Limits.Infos", "Limits.CommandBytes"} {
		if !strings.Contains(err.Error(), want+" is too large") {
			t.Errorf("New = %v, want it to name %s", err, want)
		}
	}
}

// TestNewRefusesDefaultSentinelAsClusterID checks that a node with KeepSentinel cannot use the default sentinel
// value as its cluster ID. Nodes use that value to tell whether any node has KeepSentinel set.
func TestNewRefusesDefaultSentinelAsClusterID(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	cfg := config(net, 1)
	cfg.ClusterID = "by default"
	if _, err := gossip.New(cfg); err != nil {
		t.Errorf("without KeepSentinel: %v", err)
	}
	cfg.KeepSentinel = true
	if _, err := gossip.New(cfg); !errors.Is(err, gossip.ErrConfig) {
		t.Errorf("with KeepSentinel: %v, want ErrConfig", err)
	}
}

func TestNewKeepSentinelNeedsClusterID(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	cfg := config(net, 1)
	cfg.ClusterID, cfg.KeepSentinel = "", true
	if _, err := gossip.New(cfg); !errors.Is(err, gossip.ErrConfig) ||
		!strings.Contains(err.Error(), "KeepSentinel") {
		t.Errorf("New = %v, want ErrConfig for KeepSentinel", err)
	}
}

func TestNewFrameHoldsLargestInfo(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	cfg := config(net, 1)
	for _, tt := range []struct {
		limits gossip.Limits
		ok     bool
	}{
		{limits: gossip.Limits{}, ok: true},
		{limits: gossip.Limits{Frame: 1 << 20}, ok: false},
		{limits: gossip.Limits{Frame: 64 << 10, Value: 32 << 10}, ok: true},
		{limits: gossip.Limits{Value: 4 << 20}, ok: false},
		// exceeds CommandBytes
		{limits: gossip.Limits{Value: 128 << 20, Frame: 256 << 20}, ok: false},
	} {
		cfg.Limits = tt.limits
		if _, err := gossip.New(cfg); (err == nil) != tt.ok {
			t.Errorf("New with %+v = %v, want error: %v", tt.limits, err, !tt.ok)
		}
	}
}

func TestNewDoesNotChangeConfig(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	cfg := config(net, 1)
	cfg.Observer = &gossip.Observer{}
	before := cfg
	if _, err := gossip.New(cfg); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(cfg, before) {
		t.Errorf("New changed its Config to %+v", cfg)
	}
}
