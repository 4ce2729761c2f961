package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// zone returns a system config with one value.
func zone(name string) *gossip.SystemConfig {
	return &gossip.SystemConfig{Values: []*gossippb.KeyValue{
		{Key: []byte("zone"), Value: &gossippb.Value{RawBytes: []byte(name)}},
	}}
}

func mustConfigure(t *testing.T, g *gossip.Gossip, name string) {
	t.Helper()
	if err := g.AddInfoProto(gossip.KeySystemConfig, zone(name), 0); err != nil {
		t.Fatal(err)
	}
}

// wantZone fails the test unless the system config of g has the given zone. An empty name means that g must have no
// system config.
func wantZone(t *testing.T, g *gossip.Gossip, name string) {
	t.Helper()
	cfg := g.GetSystemConfig()
	if got := string(cfg.Lookup([]byte("zone")).GetRawBytes()); got != name ||
		(cfg == nil) != (name == "") {
		t.Errorf("node %d: GetSystemConfig = %v, want zone %q", g.GetNodeID(), cfg, name)
	}
}

type zoneCalls struct{ nodetest.Calls }

// zones records the zone of a system config. It then overwrites cfg, to check that the callback owns its argument.
func (c *zoneCalls) zones(cfg *gossip.SystemConfig) {
	c.Add("zone", append([]byte(nil), cfg.Lookup([]byte("zone")).GetRawBytes()...))
	clear(cfg.GetValues()[0].GetValue().GetRawBytes())
}

func registerZones(
	t *testing.T, g *gossip.Gossip, f func(*gossip.SystemConfig),
) (unregister func()) {
	t.Helper()
	unregister, err := g.RegisterSystemConfigCallback(f)
	if err != nil {
		t.Fatal(err)
	}
	return unregister
}

func TestSystemConfig(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		var early, late, gone zoneCalls
		registerZones(t, b, early.zones)
		registerZones(t, b, gone.zones)()
		pass(time.Second)
		wantZone(t, b, "")
		early.Want(t)
		mustConfigure(t, a, "eu")
		wantZone(t, a, "eu") // visible locally without delay
		pass(10 * time.Millisecond)
		wantZone(t, b, "eu")
		early.Want(t, "zone=eu")
		unregister := registerZones(t, b, late.zones)
		late.Want(t, "zone=eu")

		clear(b.GetSystemConfig().GetValues()[0].GetValue().GetRawBytes())
		wantZone(t, b, "eu") // GetSystemConfig returned a copy

		mustConfigure(t, a, "eu")
		pass(10 * time.Millisecond)
		early.Want(t) // an unchanged value causes no call
		mustConfigure(t, b, "us")
		pass(10 * time.Millisecond)
		wantZone(t, a, "us")
		early.Want(t, "zone=us")
		late.Want(t, "zone=us")
		unregister()
		unregister()
		mustConfigure(t, b, "asia")
		pass(10 * time.Millisecond)
		early.Want(t, "zone=asia")
		late.Want(t)
		gone.Want(t)
	})
}

// TestSystemConfigCallbackGetsDeletedConfig deletes the system config entry while one callback is busy and another
// has just been registered. Both must still receive the last config, which the node retains.
func TestSystemConfigCallbackGetsDeletedConfig(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var busy, late zoneCalls
		registerZones(t, g, func(c *gossip.SystemConfig) {
			busy.zones(c)
			time.Sleep(time.Minute)
		})
		mustConfigure(t, g, "eu")
		pass(time.Second)
		mustConfigure(t, g, "us")
		pass(time.Second)
		registerZones(t, g, late.zones)
		nodetest.MustDelete(t, g, gossip.KeySystemConfig)
		pass(10 * time.Minute)
		busy.Want(t, "zone=eu", "zone=us")
		late.Want(t, "zone=us")
	})
}

// TestD18SystemConfigKeepsTheLastGoodOne checks that a system config that does not decode is ignored, logged and
// counted, and that the last valid config survives deletion and expiry.
func TestD18SystemConfigKeepsTheLastGoodOne(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var log nodetest.Log
		cfg := config(net, 2)
		cfg.Logger = log.Logger(slog.LevelDebug)
		a, b := start(t, config(net, 1)), start(t, cfg)
		var c, late zoneCalls
		registerZones(t, b, c.zones)
		pass(time.Second)
		bad := func(value string, count uint64) {
			t.Helper()
			mustAdd(t, a, gossip.KeySystemConfig, value)
			pass(10 * time.Millisecond)
			if got := b.Stats().BadSystemConfigs; got != count {
				t.Errorf("Stats counts %d bad system configs, want %d", got, count)
			}
		}
		bad("\xff", 1)
		wantZone(t, a, "")
		wantZone(t, b, "")
		c.Want(t)
		if !strings.Contains(log.String(), "ignored an invalid system config") {
			t.Errorf("not logged:\n%s", &log)
		}
		mustConfigure(t, a, "eu")
		pass(10 * time.Millisecond)
		bad("\x0a", 2)
		wantZone(t, a, "eu")
		wantZone(t, b, "eu")
		c.Want(t, "zone=eu")
		registerZones(t, b, late.zones)
		late.Want(t, "zone=eu")
		mustConfigure(t, a, "eu") // the value that all nodes have
		pass(10 * time.Millisecond)
		c.Want(t)
		nodetest.MustDelete(t, a, gossip.KeySystemConfig)
		wantZone(t, a, "eu")
		pass(time.Second)
		wantZone(t, b, "eu")
		if err := a.AddInfoProto(gossip.KeySystemConfig, zone("us"), time.Second); err != nil {
			t.Fatal(err)
		}
		pass(2 * time.Second)
		wantInfo(t, b, gossip.KeySystemConfig, "")
		wantZone(t, b, "us")
		c.Want(t, "zone=us")
		// Similar keys have no effect.
		mustAdd(t, a, gossip.KeySystemConfig+"x", "\xff")
		pass(time.Second)
		if got := b.Stats().BadSystemConfigs; got != 2 {
			t.Errorf("Stats counts %d bad system configs, want still 2", got)
		}
	})
}

// TestSystemConfigCallbackIsIsolated blocks one system config callback and makes another panic. The other callbacks
// and the node must be unaffected.
func TestSystemConfigCallbackIsIsolated(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		free := make(chan struct{})
		var c, slow zoneCalls
		registerZones(t, g, func(cfg *gossip.SystemConfig) {
			<-free
			slow.zones(cfg)
		})
		registerZones(t, g, func(*gossip.SystemConfig) { panic("on purpose") })
		registerZones(t, g, c.zones)
		for _, name := range []string{"eu", "us", "asia"} {
			mustConfigure(t, g, name)
			c.Want(t, "zone="+name)
		}
		close(free)
		slow.Want(t, "zone=eu", "zone=asia") // the intermediate config was coalesced
		if s := g.Stats(); s.CallbackPanics != 3 || s.CallbacksCoalesced != 1 {
			t.Errorf("Stats counts %d panics and %d updates coalesced, want 3 and 1",
				s.CallbackPanics, s.CallbacksCoalesced)
		}
	})
}

func TestSystemConfigCallbackErrors(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, err := gossip.New(config(net, 1))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := g.RegisterSystemConfigCallback(nil); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("RegisterSystemConfigCallback(nil) = %v, want ErrConfig", err)
		}
		mustConfigure(t, g, "eu")
		wantZone(t, g, "eu") // before Run
		stop := g.Start(t.Context())
		pass(time.Second)
		mustStop(t, stop)
		wantZone(t, g, "eu")
		_, err = g.RegisterSystemConfigCallback(func(*gossip.SystemConfig) {})
		if !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("RegisterSystemConfigCallback after Run = %v, want ErrStopped", err)
		}
	})
}

func ExampleGossip_RegisterSystemConfigCallback() {
	net := gossiptest.NewNetwork(nil, nil)
	g, err := gossip.New(gossip.Config{ClusterID: "example", NodeID: 1,
		Transport: net.Listen("only")})
	if err != nil {
		panic(err)
	}
	heard := make(chan string)
	_, err = g.RegisterSystemConfigCallback(func(cfg *gossip.SystemConfig) {
		heard <- string(cfg.Lookup([]byte("zone")).GetRawBytes())
	})
	if err != nil {
		panic(err)
	}
	config := &gossip.SystemConfig{Values: []*gossippb.KeyValue{
		{Key: []byte("zone"), Value: &gossippb.Value{RawBytes: []byte("eu")}},
	}}
	if err := g.AddInfoProto(gossip.KeySystemConfig, config, 0); err != nil {
		panic(err)
	}
	stop := g.Start(context.Background())
	fmt.Println(<-heard)
	fmt.Println(stop())
	// Output:
	// eu
	// <nil>
}
