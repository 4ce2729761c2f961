package gossip_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// TestBadDescriptorIsAnError writes invalid values under descriptor keys. Looking up those nodes must return an
// error.
func TestBadDescriptorIsAnError(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		nodetest.Forge(t, g, gossip.MakeNodeIDKey(8), "\xff", 0)
		if desc, err := g.GetNodeDescriptor(8); err == nil || errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetNodeDescriptor of a bad value = %v, %v, want an error but ErrNotFound",
				desc, err)
		}
		if addr, err := g.GetNodeIDAddress(8); err == nil {
			t.Errorf("GetNodeIDAddress of a bad value = %v, want an error", addr)
		}
		nodetest.Forge(t, g, gossip.MakeNodeIDKey(9), "", 0) // decodes as an empty descriptor
		if addr, err := g.GetNodeIDAddress(9); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetNodeIDAddress of an empty descriptor = %v, %v, want ErrNotFound", addr,
				err)
		}
	})
}

func TestSetNodeDescriptor(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 0)
		a, b := start(t, cfg), start(t, config(net, 2))
		pass(time.Second)
		if got := b.Incoming(); len(got)+len(b.Outgoing()) != 0 {
			t.Errorf("a node without ID is listed: %v, %v", b.Incoming(), b.Outgoing())
		}
		for _, bad := range []*gossip.NodeDescriptor{nil, {}, nodetest.Descriptor(0, "n0"),
			nodetest.Descriptor(1, "")} {
			if err := a.SetNodeDescriptor(bad); !errors.Is(err, gossip.ErrConfig) {
				t.Errorf("SetNodeDescriptor(%v) = %v, want ErrConfig", bad, err)
			}
		}
		if got := a.GetNodeID(); got != 0 {
			t.Errorf("GetNodeID = %d, want 0", got)
		}
		desc := nodetest.Descriptor(7, "n0")
		desc.Build = "v1"
		if err := a.SetNodeDescriptor(desc); err != nil {
			t.Fatal(err)
		}
		desc.Build = "changed after it was set"
		if got := a.GetNodeID(); got != 7 {
			t.Errorf("GetNodeID = %d right after SetNodeDescriptor, want 7", got)
		}
		mustAdd(t, a, "k", "v") // an ID is enough to publish
		if err := a.SetNodeDescriptor(nodetest.Descriptor(8, "n0")); !errors.Is(err, gossip.ErrNodeIDSet) {
			t.Errorf("SetNodeDescriptor of another ID = %v, want ErrNodeIDSet", err)
		}
		pass(time.Second)
		for _, g := range []*gossip.Gossip{a, b} {
			wantInfo(t, g, "k", "v")
			if got, err := g.GetNodeDescriptor(7); err != nil || got.GetNodeId() != 7 ||
				got.GetBuild() != "v1" {
				t.Errorf("GetNodeDescriptor = %v, %v", got, err)
			}
			if got, err := g.GetNodeIDAddress(7); err != nil || got.Network() != "mem" ||
				got.String() != "n0" {
				t.Errorf("GetNodeIDAddress = %v, %v", got, err)
			}
			if got, err := g.GetNodeIDAddress(2); err != nil || got.String() != "n2" {
				t.Errorf("GetNodeIDAddress of a node that set no descriptor = %v, %v", got, err)
			}
			if _, err := g.GetNodeDescriptor(9); !errors.Is(err, gossip.ErrNotFound) {
				t.Errorf("GetNodeDescriptor of an unknown node = %v, want ErrNotFound", err)
			}
			if _, err := g.GetNodeIDAddress(9); !errors.Is(err, gossip.ErrNotFound) {
				t.Errorf("GetNodeIDAddress of an unknown node = %v, want ErrNotFound", err)
			}
		}
		links := append(b.Incoming(), b.Outgoing()...)
		if !slices.Equal(links, []gossip.NodeID{7}) {
			t.Errorf("node 2 is linked to %v, want node 7", links)
		}
		if got := b.MaxHops(); got != 1 {
			t.Errorf("MaxHops = %d, want 1", got)
		}
	})
}

// TestApplicationDescriptorReplacesDefault checks that a descriptor set before or during Run replaces the default
// one.
func TestApplicationDescriptorReplacesDefault(t *testing.T) {
	for _, when := range []string{"before Run", "after Run"} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			g := nodetest.New(t, config(net, 1))
			set := func() {
				desc := nodetest.Descriptor(1, "n1")
				desc.Build = "mine"
				if err := g.SetNodeDescriptor(desc); err != nil {
					t.Fatal(err)
				}
			}
			if when == "before Run" {
				set()
			}
			stop := g.Start(t.Context())
			pass(time.Second)
			if when == "after Run" {
				set()
				pass(time.Second)
			}
			if got, err := g.GetNodeDescriptor(1); err != nil || got.GetBuild() != "mine" {
				t.Errorf("%s: GetNodeDescriptor = %v, %v", when, got, err)
			}
			mustStop(t, stop)
		})
	}
}

// TestSetPartialDescriptor sets descriptors without an ID, address or name. The node must fill in those fields
// without modifying the caller's descriptor.
func TestSetPartialDescriptor(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Name = "web-1"
		g := nodetest.New(t, cfg)
		if err := g.SetNodeDescriptor(nil); !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), "nil descriptor") {
			t.Errorf("SetNodeDescriptor(nil) = %v, want ErrConfig", err)
		}
		b := start(t, config(net, 2))
		var stop func() error
		for _, zone := range []string{"before Run", "later"} {
			desc := &gossip.NodeDescriptor{
				Locality: &gossippb.Locality{Tiers: []*gossippb.Tier{{Key: "zone", Value: zone}}}}
			if err := g.SetNodeDescriptor(desc); err != nil || desc.NodeId != 0 {
				t.Fatalf("SetNodeDescriptor = %v, which makes the descriptor %v", err, desc)
			}
			if stop == nil {
				stop = g.Start(t.Context())
			}
			pass(time.Second)
			got, err := b.GetNodeDescriptor(1)
			if err != nil || got.Name != "web-1" || got.Address.Network != "mem" || got.Address.Address != "n1" ||
				got.Locality.Tiers[0].Value != zone {
				t.Errorf("the other node has %v, %v, want web-1 at n1, zone %q", got, err, zone)
			}
		}
		mustStop(t, stop)
	})
}

// TestDescriptorRefusesInvalidUTF8 checks that the error for invalid UTF-8 in a descriptor names the node and the
// field.
func TestDescriptorRefusesInvalidUTF8(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 7))
		for _, tt := range []struct {
			desc *gossip.NodeDescriptor
			want string
		}{
			{
				desc: &gossip.NodeDescriptor{Attrs: &gossippb.Attributes{Attrs: []string{"ssd", "\xff"}}},
				want: `attrs.attrs[1] "\xff"`,
			},
			{desc: &gossip.NodeDescriptor{Build: "v\xff"}, want: `build "v\xff"`},
		} {
			err := g.SetNodeDescriptor(tt.desc)
			want := "set descriptor of node 7: gossip: bad configuration: " + tt.want + " is not UTF-8"
			if !errors.Is(err, gossip.ErrConfig) || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("SetNodeDescriptor = %v, want it to begin with %s", err, want)
			}
		}
	})
}

// TestDescriptorWaitsForPersistedID sets a descriptor before the node has loaded its ID from the Store. The latest
// descriptor must be published once the ID is known.
func TestDescriptorWaitsForPersistedID(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 0)
		cfg.KeepNodeID, cfg.Store = true, new(storage.Memory)
		g := nodetest.New(t, cfg)
		if err := g.SetNodeDescriptor(&gossip.NodeDescriptor{Name: "two\nlines"}); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("SetNodeDescriptor of a bad name = %v, want ErrConfig", err)
		}
		for _, build := range []string{"v1", "v2"} {
			if err := g.SetNodeDescriptor(&gossip.NodeDescriptor{Build: build}); err != nil {
				t.Fatal(err)
			}
		}
		b := start(t, config(net, 2))
		stop := g.Start(t.Context())
		pass(time.Second)
		for _, build := range []string{"v2", "v3"} {
			if got, err := b.GetNodeDescriptor(g.GetNodeID()); err != nil || got.Build != build || got.Address.Address != "n0" {
				t.Errorf("the other node has %v, %v, want %s at n0", got, err, build)
			}
			if err := g.SetNodeDescriptor(&gossip.NodeDescriptor{Build: "v3"}); err != nil {
				t.Error(err)
			}
			pass(time.Second)
		}
		mustStop(t, stop)
		if err := g.SetNodeDescriptor(&gossip.NodeDescriptor{Build: "v4"}); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("SetNodeDescriptor after Run = %v, want ErrStopped", err)
		}
	})
}

// TestDefaultDescriptorIgnoresCommandLimit fills the command queue before the node starts. The node must still
// publish its descriptor.
func TestDefaultDescriptorIgnoresCommandLimit(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Limits.Commands = 1
		g := nodetest.New(t, cfg)
		mustAdd(t, g, "k", "v")
		stop := g.Start(t.Context())
		pass(time.Second)
		if _, err := g.GetNodeDescriptor(1); err != nil {
			t.Error(err)
		}
		mustStop(t, stop)
	})
}

// A descriptor that the application writes under the node's own key must keep the fields that the node fills in. Without
// them, other members would not know the node's limits or capabilities, or that it is draining.
func TestOwnDescriptorWrittenAsEntry(t *testing.T) {
	t.Run("new", func(t *testing.T) { writeOwnDescriptor(t, false) })
	t.Run("edited copy of the entry", func(t *testing.T) { writeOwnDescriptor(t, true) })
}

func writeOwnDescriptor(t *testing.T, isCopy bool) {
	key, desc := gossip.MakeNodeIDKey(1), &gossip.NodeDescriptor{NodeId: 1, Build: "v2"}
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		var want gossip.NodeDescriptor
		if err := errors.Join(b.GetInfoProto(key, &want), a.AddInfoProto(key, desc, time.Second)); err != nil {
			t.Fatal(err)
		}
		want.Build = desc.Build
		if isCopy {
			if err := a.AddInfoProto(key, &want, time.Second); err != nil {
				t.Fatal(err)
			}
		}
		for _, want.Draining = range []bool{false, true} {
			if err := a.SetDraining(want.Draining); err != nil {
				t.Fatal(err)
			}
			pass(time.Minute)
			var got gossip.NodeDescriptor
			if err := b.GetInfoProto(key, &got); err != nil || !proto.Equal(&got, &want) {
				t.Errorf("the peer holds %v, %v, want %v", &got, err, &want)
			}
		}
	})
}
