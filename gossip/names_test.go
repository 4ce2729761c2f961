package gossip_test

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// named returns the configuration of a node whose ID is derived from its name. addr selects its address.
func named(net *gossiptest.Network, addr gossip.NodeID, name string) gossip.Config {
	cfg := config(net, addr)
	cfg.NodeID, cfg.Name = 0, name
	return cfg
}

// TestMakeNodeID pins the IDs derived from several names, which must never change between releases, and checks many
// more names for collisions.
func TestMakeNodeID(t *testing.T) {
	for name, want := range map[string]gossip.NodeID{
		"web-1": 3455875367268260, "web-2": 1709704626426685, "a": 3564032869835195,
		"db.example.com": 1377773862760899, "Küche": 2989333525455249,
	} {
		if got := gossip.MakeNodeID(name); got != want {
			t.Errorf("MakeNodeID(%q) = %d, want %d", name, got, want)
		}
	}
	seen := map[gossip.NodeID]string{}
	for i := range 50_000 {
		for _, format := range []string{"%d", "web-%d", "ip-10-0-%d.eu-1.compute.internal", "%032x"} {
			name := fmt.Sprintf(format, i)
			id := gossip.MakeNodeID(name)
			if seen[id] != "" || id == 0 || id >= 1<<52 {
				t.Fatalf("MakeNodeID(%q) = %d, as of %q; want another ID from 1 to 2^52-1", name, id,
					seen[id])
			}
			seen[id] = name
		}
	}
}

func TestCheckName(t *testing.T) {
	net := gossiptest.NewNetwork(nil, nil)
	for i, c := range []struct {
		name string
		ok   bool
	}{
		{name: "web-1", ok: true},
		{name: "Küche 7 \"alt\"", ok: true},
		{name: strings.Repeat("x", gossip.MaxName), ok: true},
		{name: strings.Repeat("x", gossip.MaxName+1)},
		{name: "web-1\n"},
		{name: "\x1b[31mred"},
		{name: "right\u202eleft"},
		{name: "zero\u200bwidth"},
		{name: "a\u2028b"},
		{name: "\xff"},
		{name: " web-1"},
		{name: "web-1 "},
	} {
		if err := gossip.CheckName(c.name); (err == nil) != c.ok ||
			err != nil && !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("CheckName(%q) = %v, want ok %t", c.name, err, c.ok)
		}
		g, err := gossip.New(named(net, gossip.NodeID(i+1), c.name))
		if (err == nil) != c.ok || err != nil && !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("New with Name %q = %v, want ok %t", c.name, err, c.ok)
		}
		if err == nil && g.GetNodeID() != gossip.MakeNodeID(c.name) {
			t.Errorf("GetNodeID with Name %q = %d, want that of MakeNodeID", c.name, g.GetNodeID())
		}
	}
	if err := gossip.CheckName(""); !errors.Is(err, gossip.ErrConfig) {
		t.Errorf("CheckName of no name = %v, want ErrConfig", err)
	}
}

// TestNames runs nodes with only a name, with a name and an ID, and with only an ID. The names must appear in
// lookups, Status, Observer events and logs.
func TestNames(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		web := gossip.MakeNodeID("web-1")
		cfg := named(net, 1, "web-1")
		log := recordLog(&cfg)
		var o nodetest.Observed
		cfg.Observer = o.Observer()
		a := start(t, cfg)
		cfg = config(net, 2)
		cfg.Name = "web-1" // two nodes may have one name
		b := start(t, cfg)
		c := start(t, config(net, 3))
		mustAdd(t, b, "k", "v")
		pass(time.Second)
		for _, g := range []*gossip.Gossip{a, b, c} {
			for id, want := range map[gossip.NodeID]string{web: "web-1", 2: "web-1", 3: "", 4: "", 0: ""} {
				if got := g.NodeName(id); got != want {
					t.Errorf("node %d: NodeName(%d) = %q, want %q", g.GetNodeID(), id, got, want)
				}
			}
			if e, err := g.Explain("k"); err != nil || e.Name != "web-1" || e.Info.NodeID != 2 {
				t.Errorf("node %d: Explain = %+v, %v, want node 2 with its name", g.GetNodeID(), e, err)
			}
		}
		if e, err := a.Explain("k"); err != nil || e.Peer.Name != a.NodeName(e.Peer.NodeID) {
			t.Errorf("Explain = %+v, %v, want the name of the peer", e, err)
		}
		for _, k := range b.Status().Links {
			if want := b.NodeName(k.Peer.NodeID); k.Peer.Name != want {
				t.Errorf("Status has a link to %v, want the name %q", k.Peer, want)
			}
		}
		if want := (gossip.Peer{NodeID: 2, Name: "web-1", Addr: cfg.Transport.Addr()}); !slices.Contains(o.Up, want) {
			t.Errorf("links up: %v, want %v among them", o.Up, want)
		}
		if e := log.Records("node started", slog.LevelInfo)[0].Attrs; e["name"].String() != "web-1" ||
			e["node"].Uint64() != uint64(web) {
			t.Errorf("the node logs its start with %v, want its ID and name", e)
		}
		for _, e := range log.Records("link up", slog.LevelInfo) {
			name, ok := e.Attrs["name"]
			if e.Attrs["node"].Uint64() == 2 && name.String() != "web-1" ||
				e.Attrs["node"].Uint64() == 3 && ok {
				t.Errorf("link up is logged with %v, want the name of node 2 only", e.Attrs)
			}
		}
	})
}

// TestDescriptorHasName checks that SetNodeDescriptor fills in Config.Name and rejects a conflicting or invalid
// name.
func TestDescriptorHasName(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, named(net, 1, "web-1")), start(t, config(net, 2))
		desc := nodetest.Descriptor(a.GetNodeID(), "n1")
		desc.Build = "mine"
		if err := a.SetNodeDescriptor(desc); err != nil {
			t.Fatal(err)
		}
		if desc.Name != "" {
			t.Errorf("SetNodeDescriptor has set the name %q in the caller's descriptor", desc.Name)
		}
		desc.Name = "web-2"
		if !errors.Is(a.SetNodeDescriptor(desc), gossip.ErrConfig) {
			t.Error("SetNodeDescriptor accepts another name than that of the Config")
		}
		own := nodetest.Descriptor(2, "n2")
		own.Name = "two\nlines"
		if !errors.Is(b.SetNodeDescriptor(own), gossip.ErrConfig) {
			t.Error("SetNodeDescriptor accepts a name of two lines")
		}
		own.Name = "second"
		if err := b.SetNodeDescriptor(own); err != nil {
			t.Fatal(err)
		}
		if got := b.NodeName(2); got != "second" {
			t.Errorf("NodeName right after SetNodeDescriptor = %q, want second", got)
		}
		pass(time.Second)
		if got, err := b.GetNodeDescriptor(a.GetNodeID()); err != nil || got.GetName() != "web-1" ||
			got.GetBuild() != "mine" {
			t.Errorf("GetNodeDescriptor = %v, %v, want the name and the build", got, err)
		}
		if got := a.NodeName(2); got != "second" {
			t.Errorf("NodeName = %q, want second", got)
		}
	})
}

// renamedTransport is a Transport that advertises addr instead of its real address.
type renamedTransport struct {
	transport.Transport
	addr transport.Addr
}

func (a renamedTransport) Addr() transport.Addr { return a.addr }

// TestDuplicateIDNamesBothNodes starts a second node with an ID that is in use, under the same name or under a
// different one, as after a hash collision. The error and the log must identify the other process, whether the two
// meet directly or through a third node, and even if they advertise the same address.
func TestDuplicateIDNamesBothNodes(t *testing.T) {
	for _, c := range []struct{ test, name, via, addr string }{
		{test: "same name", name: "web-1"},
		{test: "other name", name: "db-7"},
		{test: "same name, by a third node", name: "web-1", via: "third"},
		{test: "other name, by a third node", name: "db-7", via: "third"},
		{test: "same address", name: "db-7", addr: "copied"},
	} {
		t.Run(c.test, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				cfg := named(net, 1, "web-1")
				seed, addr := cfg.Transport.Addr(), "n2"
				if c.addr != "" {
					addr = c.addr
					cfg.Transport = renamedTransport{cfg.Transport, transport.MakeAddr("mem", addr)}
				}
				first := nodetest.Launch(t, cfg)
				if c.via != "" {
					cfg := config(net, 3)
					seed = cfg.Transport.Addr()
					start(t, cfg)
				}
				pass(time.Minute)
				cfg = named(net, 2, c.name)
				cfg.NodeID = first.GetNodeID()
				cfg.Resolvers = []resolver.Resolver{resolver.Static(seed)}
				if c.addr != "" {
					cfg.Transport = renamedTransport{cfg.Transport, transport.MakeAddr("mem", addr)}
				}
				second := nodetest.Launch(t, cfg)
				pass(10 * time.Second)
				second.WantDuplicate(t, fmt.Sprintf(`%d is already in use by the process "web-1" at n1; `+
					`this is the process %q at %s`, cfg.NodeID, c.name, addr))
				lines := first.Log.Records("duplicate node ID: another process tried to use it; this node keeps the ID",
					slog.LevelWarn)
				if len(lines) != 1 || lines[0].Attrs["name"].String() != c.name ||
					lines[0].Attrs["addr"].String() != addr {
					t.Errorf("the first node logs %v, want a line with the name %s", lines, c.name)
				}
			})
		})
	}
}

// TestHostileNames makes a peer send invalid names in its Hello and its descriptor. They must not reach the log,
// the Observer or NodeName.
func TestHostileNames(t *testing.T) {
	for _, name := range []string{"x\nlevel=ERROR msg=forged", "\x1b[2Jforged",
		"forged" + strings.Repeat("x", gossip.MaxName)} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var text nodetest.Log
			var o nodetest.Observed
			cfg := config(net, 1)
			cfg.Logger, cfg.Observer = text.Logger(slog.LevelDebug), o.Observer()
			g := start(t, cfg)

			nodetest.NewPeer(t, net).Connect(cfg.Transport.Addr(), hello(func(r *gossippb.Request) {
				r.Hello.ClusterId, r.Hello.Name = "other", name
			}))

			desc := nodetest.Descriptor(2, "n2")
			desc.Name = name
			value, err := desc.MarshalVT()
			if err != nil {
				t.Fatal(err)
			}
			client := nodetest.NewCaller(2, 1)
			client.Call(t, g, client.Write(gossip.MakeNodeIDKey(2), string(value), time.Now()))
			pass(time.Second)
			if got, err := g.GetNodeDescriptor(2); err != nil || got.GetName() != name {
				t.Fatalf("GetNodeDescriptor = %v, %v, want the hostile one", got, err)
			}
			if got := g.NodeName(2); got != "" {
				t.Errorf("NodeName = %q, want none", got)
			}
			if len(o.Refused) != 1 || o.Refused[0].Peer.NodeID != 9 || o.Refused[0].Peer.Name != "" {
				t.Errorf("refused: %v, want node 9 without a name", o.Refused)
			}
			if strings.Contains(text.String(), "forged") {
				t.Errorf("the log has the name %q:\n%s", name, text.String())
			}
		})
	}
}

// TestNameInLargeDescriptor checks that the cost of NodeName does not grow with the size of the descriptor, because
// status pages call it for every entry.
func TestNameInLargeDescriptor(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		attrs := &gossippb.Attributes{Attrs: slices.Repeat([]string{"ssd"}, 10_000)}
		if err := b.SetNodeDescriptor(&gossip.NodeDescriptor{Name: "web-2", Attrs: attrs}); err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		var name string
		if allocs := testing.AllocsPerRun(10, func() { name = a.NodeName(2) }); name != "web-2" || allocs > 10 {
			t.Errorf("NodeName(2) = %q, with %v allocations, want web-2, with 10 at most", name, allocs)
		}
	})
}

// TestNameInForeignDescriptorIsIgnored makes node 2 write a descriptor for node 3. NodeName must ignore it.
func TestNameInForeignDescriptorIsIgnored(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		desc := nodetest.Descriptor(3, "n3")
		desc.Name = "web-1"
		value, err := desc.MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		mustAdd(t, b, gossip.MakeNodeIDKey(3), string(value))
		for _, g := range []*gossip.Gossip{b, a} { // b is checked while its write is still pending
			if got := g.NodeName(3); got != "" {
				t.Errorf("node %d: NodeName = %q, want none: node 2 wrote it", g.GetNodeID(), got)
			}
			pass(time.Second)
		}
	})
}

// TestSharedAddressIsLoggedWithNames makes two nodes advertise the same address. The warning must give their IDs
// and names.
func TestSharedAddressIsLoggedWithNames(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var text nodetest.Log
		cfg := config(net, 1)
		cfg.Logger = text.Logger(slog.LevelDebug)
		start(t, cfg)
		for id, name := range map[gossip.NodeID]string{2: "a b", 3: ""} {
			cfg := config(net, id)
			cfg.Name = name
			if err := start(t, cfg).SetNodeDescriptor(nodetest.Descriptor(id, "shared")); err != nil {
				t.Fatal(err)
			}
		}
		pass(time.Minute)
		if want := `addr=shared nodes="[2 3]" names="[\"a b\" \"\"]" count=2`; !strings.Contains(
			text.String(), want) {
			t.Errorf("the log is missing %s:\n%s", want, text.String())
		}
	})
}
