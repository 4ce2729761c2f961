package gossip_test

import (
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

// TestD01 to TestD28 each check one of the design decisions listed in docs/from-others.md. They are
// spread over this package and internal/core.

// TestD02NegativeTTLIsAnError checks that a write with a negative TTL fails and stores nothing, and that an entry
// with a TTL of more than 100 years never expires.
func TestD02NegativeTTLIsAnError(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		if err := g.AddInfo("k", []byte("v"), -1); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("AddInfo with a negative ttl = %v, want ErrConfig", err)
		}
		pass(time.Millisecond)
		wantInfo(t, g, "k", "")
		for _, ttl := range []time.Duration{math.MaxInt64, math.MaxInt64 - 1,
			101 * 365 * 24 * time.Hour} {
			if err := g.AddInfo("k", []byte("v"), ttl); err != nil {
				t.Fatal(err)
			}
			wantInfo(t, g, "k", "v")
			pass(time.Hour)
			wantInfo(t, g, "k", "v")
			for _, info := range g.Infos("k") {
				if !info.Expires.IsZero() || info.TTL != 0 {
					t.Errorf("with ttl %d, the entry has TTL %v and expires at %v, want never", ttl,
						info.TTL, info.Expires)
				}
			}
		}
	})
}

// TestD03ExpiredInfoIsAbsent checks that no method returns an expired entry, and that its key can be written again.
// This must hold from the instant of expiry, even before the event loop has processed it.
func TestD03ExpiredInfoIsAbsent(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var ahead atomic.Int64 // nanoseconds by which the clock of node 1 is ahead of its timers
		cfg := config(net, 1)
		cfg.Clock = clock.From(func() time.Time {
			return time.Now().Add(time.Duration(ahead.Load()))
		}, time.AfterFunc)
		a, b := start(t, cfg), start(t, config(net, 2))
		pass(time.Second)
		absent := func(nodes ...*gossip.Gossip) {
			t.Helper()
			for _, g := range nodes {
				wantInfo(t, g, "k", "")
				for key := range g.Infos("k") {
					t.Errorf("node %d: Infos has %q", g.GetNodeID(), key)
				}
				if text, err := g.GetInfosAsJSON(); err != nil ||
					strings.Contains(string(text), `"k"`) {
					t.Errorf("node %d: GetInfosAsJSON = %s, %v", g.GetNodeID(), text, err)
				}
				if e, err := g.Explain("k"); !errors.Is(err, gossip.ErrNotFound) {
					t.Errorf("node %d: Explain = %+v, %v", g.GetNodeID(), e, err)
				}
				var c nodetest.Calls
				unregister := nodetest.Register(t, g, "^k$", c.Add)
				c.Want(t)
				unregister()
			}
		}
		if err := a.AddInfo("k", []byte("v"), time.Second); err != nil {
			t.Fatal(err)
		}
		pass(time.Second + 10*time.Millisecond)
		absent(a, b)
		mustAdd(t, b, "k", "again")
		pass(10 * time.Millisecond)
		wantInfo(t, a, "k", "again")
		if err := a.AddInfo("k", []byte("v"), time.Minute); err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Millisecond)
		wantInfo(t, a, "k", "v")
		ahead.Store(int64(time.Minute))
		absent(a)
	})
}

// TestD05BytesAreCopied checks that the caller may modify any slice that it has passed to a node or received from
// it, without affecting the node.
func TestD05BytesAreCopied(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		var c nodetest.Calls
		nodetest.Register(t, a, "^k$", c.Add) // c.add clears its argument
		pass(time.Second)
		val := []byte("value")
		if err := a.AddInfo("k", val, 0); err != nil {
			t.Fatal(err)
		}
		clear(val)
		spoil := func(g *gossip.Gossip) {
			t.Helper()
			got, err := g.GetInfo("k")
			if err != nil {
				t.Fatal(err)
			}
			clear(got)
			for _, info := range g.Infos("k") {
				clear(info.Value)
			}
			if e, err := g.Explain("k"); err == nil {
				clear(e.Info.Value)
			}
			wantInfo(t, g, "k", "value")
		}
		spoil(a) // a has not processed the write yet
		pass(10 * time.Millisecond)
		c.Want(t, "k=value")
		for _, g := range []*gossip.Gossip{a, b} {
			spoil(g)
			desc, err := g.GetNodeDescriptor(1)
			if err != nil {
				t.Fatal(err)
			}
			desc.Address.Address = "spoiled"
			wantInfo(t, g, "k", "value")
			if addr, err := g.GetNodeIDAddress(1); err != nil || addr.String() != "n1" {
				t.Errorf("GetNodeIDAddress = %v, %v", addr, err)
			}
		}
	})
}

// TestD06Patterns checks that a pattern from MakePrefixPattern matches exactly that prefix, while a plain pattern
// matches anywhere in a key.
func TestD06Patterns(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		var precise, part nodetest.Calls
		nodetest.Register(t, g, gossip.MakePrefixPattern(gossip.KeyStorePrefix), precise.Add)
		nodetest.Register(t, g, "store:1", part.Add)
		pass(0)
		for _, key := range []string{"store:1", "mystore:1", "store", "stores:1"} {
			mustAdd(t, g, key, "v")
		}
		precise.Want(t, "store:1=v")
		part.Want(t, "store:1=v", "mystore:1=v")
	})
}

// TestD07Callbacks checks the contract of RegisterCallback. An invalid pattern is an error. Existing entries are
// delivered first, sorted by key, and then the writes to each key in order. Deletion and expiry cause no call. A
// panic is logged and counted. There are no calls after unregister.
func TestD07Callbacks(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var log nodetest.Log
		cfg := config(net, 1)
		cfg.Logger = log.Logger(slog.LevelDebug)
		g := start(t, cfg)
		_, err := g.RegisterCallback("(", func(string, []byte) {})
		if !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("RegisterCallback of a bad pattern = %v, want ErrConfig", err)
		}
		var want []string
		for i := range 100 {
			key := fmt.Sprintf("k%02d", 99-i)
			mustAdd(t, g, key, "old")
			want = append(want, fmt.Sprintf("k%02d=old", i))
		}
		var c nodetest.Calls
		unregister := nodetest.Register(t, g, "^k", c.Add)
		c.Want(t, want...)
		last := -1
		nodetest.Register(t, g, "^n$", func(_ string, content []byte) {
			var n int
			fmt.Sscan(string(content), &n)
			if n <= last {
				t.Errorf("the callback got value %d after %d", n, last)
			}
			last = n
			if n == 5 {
				panic("on purpose")
			}
		})
		for i := range 20 {
			mustAdd(t, g, "n", fmt.Sprint(i))
			if i < 10 {
				pass(0)
			}
		}
		pass(time.Millisecond)
		if last != 19 {
			t.Errorf("the last call was for %d, want 19", last)
		}
		if got := g.Stats().CallbackPanics; got != 1 ||
			!strings.Contains(log.String(), "callback panicked") {
			t.Errorf("Stats counts %d panics, want 1; the log is\n%s", got, &log)
		}
		nodetest.MustDelete(t, g, "k00")
		if err := g.AddInfo("k01", []byte("short"), time.Second); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		c.Want(t, "k01=short")
		unregister()
		mustAdd(t, g, "k02", "new")
		c.Want(t)
	})
}

// TestD08SameBytesCauseNoCall checks that rewriting a key with the same value, on any node, does not invoke a
// callback, even if a watch with Redundant follows the key.
func TestD08SameBytesCauseNoCall(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		pass(time.Second)
		watch(t, t.Context(), a, "^k$", &gossip.WatchOptions{Redundant: true})
		var c nodetest.Calls
		nodetest.Register(t, a, "^k$", c.Add)
		for _, g := range []*gossip.Gossip{a, b, a} {
			mustAdd(t, g, "k", "v")
			pass(10 * time.Millisecond)
		}
		c.Want(t, "k=v")
		mustAdd(t, b, "k", "w")
		pass(10 * time.Millisecond)
		c.Want(t, "k=w")
	})
}

// TestD09ClusterIDConnects checks that the cluster-id entry closes the Connected channel, whether it is written
// locally or arrives over a dialed or an accepted link.
func TestD09ClusterIDConnects(t *testing.T) {
	for writer := range 2 {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			var nodes []*gossip.Gossip
			for id := range gossip.NodeID(2) {
				cfg := config(net, id+1)
				cfg.Timers.Sentinel = time.Hour // keeps the nodes from publishing the cluster ID themselves
				nodes = append(nodes, start(t, cfg))
			}
			pass(time.Second)
			for _, g := range nodes {
				if nodetest.IsClosed(g.Connected()) {
					t.Errorf("node %d: Connected is closed before there is a cluster ID",
						g.GetNodeID())
				}
			}
			mustAdd(t, nodes[writer], gossip.KeyClusterID, "test")
			pass(10 * time.Millisecond)
			for _, g := range nodes {
				if !nodetest.IsClosed(g.Connected()) {
					t.Errorf("node %d: the cluster ID of node %d has not closed Connected",
						g.GetNodeID(), writer+1)
				}
			}
		})
	}
}

// TestD10NodeDescriptor checks that SetNodeDescriptor sets the node ID before it writes the first descriptor, so
// that the node is the descriptor's origin. A different ID, ID 0 and an empty address must be rejected without
// effect.
func TestD10NodeDescriptor(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 0))
		for _, bad := range []*gossip.NodeDescriptor{nodetest.Descriptor(0, "n0"), nodetest.Descriptor(7, "")} {
			if err := g.SetNodeDescriptor(bad); !errors.Is(err, gossip.ErrConfig) ||
				g.GetNodeID() != 0 {
				t.Errorf("SetNodeDescriptor(%v) = %v, want ErrConfig; the ID is %d", bad, err,
					g.GetNodeID())
			}
		}
		if err := g.SetNodeDescriptor(nodetest.Descriptor(7, "n0")); err != nil {
			t.Fatal(err)
		}
		if err := g.SetNodeDescriptor(nodetest.Descriptor(8, "n0")); !errors.Is(err, gossip.ErrNodeIDSet) {
			t.Errorf("SetNodeDescriptor of a second ID = %v, want ErrNodeIDSet", err)
		}
		pass(time.Millisecond)
		for key, info := range g.Infos("node:") {
			if key != "node:7" || info.NodeID != 7 {
				t.Errorf("%s is an entry of node %d, want node:7 of node 7", key, info.NodeID)
			}
		}
	})
}

// TestD11BadValuesDoNotStopNode checks that a node keeps running when it has no resolvers and when invalid values
// are written to the system config key or to similar keys.
func TestD11BadValuesDoNotStopNode(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Resolvers = nil
		g := start(t, cfg)
		for _, key := range []string{"system-db", "system-db:1", "my-system-db", "system-dbs"} {
			mustAdd(t, g, key, "\xff\xff")
		}
		if err := g.SetResolvers(nil); err != nil {
			t.Fatal(err)
		}
		pass(time.Minute)
		if s := g.Status(); !hook.Of(g).IsConnected() {
			t.Errorf("Status = %+v, want one that is ready", s)
		}
		if got := g.Stats().BadSystemConfigs; got != 1 {
			t.Errorf("Stats counts %d bad system configs, want 1", got)
		}
	})
}

// TestD12InfosAreSentOnce checks that no entry is sent again once all nodes have it.
func TestD12InfosAreSentOnce(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(5) {
			cfg := config(net, id+1)
			cfg.Timers.Sentinel = time.Hour
			nodes = append(nodes, start(t, cfg))
		}
		for i := range 100 {
			mustAdd(t, nodes[i%5], fmt.Sprint("k", i), "v")
		}
		pass(5 * time.Second)
		for id, g := range nodes {
			for i := range 100 {
				wantInfo(t, g, fmt.Sprint("k", i), "v")
			}
			before := g.Stats().InfosReceived
			pass(time.Minute)
			if got := g.Stats().InfosReceived - before; got != 0 {
				t.Errorf("%d entries came to node %d, want none because nothing changed", got, id+1)
			}
		}
	})
}

// TestD14IncomingFollowsLinks checks that Incoming lists a peer for as long as its link is open, whatever local
// address the peer claims.
func TestD14IncomingFollowsLinks(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		_, a, unharmed := nodetest.StartPair(t, net, nil)
		link := nodetest.NewPeer(t, net).Connect(transport.MakeAddr("mem", "n1"))
		first := hello(func(r *gossippb.Request) {
			// Claim the address of another peer.
			r.LAddr = &gossippb.UnresolvedAddr{Network: "mem", Address: "n2"}
		})
		if err := link.Send(first); err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Millisecond)
		if got := a.Incoming(); !slices.Equal(got, []gossip.NodeID{2, 9}) {
			t.Errorf("Incoming = %v, want nodes 2 and 9", got)
		}
		link.Close()
		pass(10 * time.Millisecond)
		if got := a.Incoming(); !slices.Equal(got, []gossip.NodeID{2}) {
			t.Errorf("after the link of node 9 closed, Incoming = %v, want node 2", got)
		}
		unharmed()
	})
}

// TestD27WrongChecksumClosesLink sends a frame in which one value has a wrong checksum. The node must close the
// link and apply no entry from that frame.
func TestD27WrongChecksumClosesLink(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		o, a, unharmed := nodetest.StartPair(t, net, nil)
		link := nodetest.NewPeer(t, net).Connect(transport.MakeAddr("mem", "n1"))
		info := func(key, value string, seq uint64) *gossippb.Info {
			return &gossippb.Info{
				Value: &gossippb.Value{
					RawBytes:  []byte(value),
					Checksum:  new(crc32.ChecksumIEEE([]byte(key + "v"))),
					Timestamp: &gossippb.Timestamp{WallTime: 1},
				},
				NodeId: 9, Incarnation: 5, Seq: seq, Hops: 1,
			}
		}
		frame, err := proto.Marshal(&gossippb.Request{Delta: map[string]*gossippb.Info{
			"a": info("a", "v", 1), "b": info("b", "w", 2), "c": info("c", "v", 3),
		}})
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range [][]byte{hello(nil), frame} {
			if err := link.Send(f); err != nil {
				t.Fatal(err)
			}
			pass(10 * time.Millisecond)
		}
		for _, key := range []string{"a", "b", "c"} {
			wantInfo(t, a, key, "")
		}
		if len(o.Refused) != 1 || !errors.Is(o.Refused[0], gossip.ErrCorrupt) {
			t.Errorf("the Observer got %v, want one ErrCorrupt", o.Refused)
		}
		if got := a.Incoming(); slices.Contains(got, 9) {
			t.Errorf("Incoming = %v, want it without node 9", got)
		}
		unharmed()
	})
}
