package logtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// TestLogTellsLocalNodeAndPeerApart provokes many kinds of log lines on node 1. Every line must have "self" and
// "self_name", "peer_node" must appear exactly on the lines that are about another node, and each ID must have a name.
func TestLogTellsLocalNodeAndPeerApart(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		cfg := config(net, 1)
		cfg.Name, cfg.Store = "web-1", new(storage.Memory)
		check(cfg.Store.Put(t.Context(), "gossip.incarnation", []byte("not a number")))
		cfg.Resolvers = []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
			return nil, errors.New("out of order")
		})}
		cfg.Transport = failsToClose(cfg.Transport)
		local := nodetest.Launch(t, cfg)
		pass(10 * time.Second)
		join := func(id gossip.NodeID, change func(*gossip.Config)) *nodetest.Process {
			cfg := config(net, id)
			cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", local.Addr))}
			cfg.Name = fmt.Sprint("web-", id)
			change(&cfg)
			p := nodetest.Launch(t, cfg)
			pass(10 * time.Second)
			return p
		}

		peer := join(2, func(cfg *gossip.Config) { cfg.Limits.Value = 1000 })
		join(3, func(cfg *gossip.Config) { cfg.ClusterID = "other" }).Cancel()
		nodetest.Register(t, local.Gossip, "^future$", func(string, []byte) { panic("on purpose") })
		check(local.Put(t.Context(), "future", nil, &gossip.WriteOptions{Version: time.Now().Add(time.Hour), NoWait: true}))
		mustAdd(t, local.Gossip, gossip.KeySystemConfig, "\xff written by node 1")
		pass(time.Second)
		mustAdd(t, peer.Gossip, gossip.KeySystemConfig, "\xff written by node 2")
		pass(2 * time.Minute)
		check(peer.Put(t.Context(), "ahead", nil, &gossip.WriteOptions{Version: time.Now().Add(time.Hour), NoWait: true}))
		pass(time.Second)
		peer.Cancel()
		pass(time.Minute)
		join(4, func(cfg *gossip.Config) { cfg.NodeID = 1 })
		check(local.Bar(1, "retired"))
		<-local.Ended

		type line struct {
			text string
			peer uint64 // 0 if the line is not about another node
		}
		seen := map[line]bool{}
		for _, e := range local.Log.Records("", slog.LevelInfo) {
			if self, ok := e.Attrs["self"]; !ok || self.Uint64() != 1 {
				t.Errorf("%q has self=%v, want 1", e.Message, self)
			}
			node, hasNode := e.Attrs["node"]
			if name := e.Attrs["self_name"].String(); name != "web-1" {
				t.Errorf("%q has self_name=%s, want web-1", e.Message, name)
			}
			if name := e.Attrs["name"].String(); hasNode && !strings.HasPrefix(name, "web-") {
				t.Errorf("%q is about node %v, but has name=%s", e.Message, node, name)
			}
			l := line{text: e.Message}
			switch other, ok := e.Attrs["peer_node"]; {
			case ok && !other.Equal(node):
				t.Errorf("%q has peer_node=%v and node=%v, want the same value", e.Message, other, node)
			case ok:
				l.peer = other.Uint64()
			case hasNode && node.Uint64() != 1:
				t.Errorf("%q is about node %v, but has no peer_node", e.Message, node)
			}
			seen[l] = true
		}
		for _, want := range []line{
			{text: "node started"},
			{text: "ignored a damaged value in the store"},
			{text: "resolver failed"},
			{text: "no link to any peer"},
			{text: "node is no longer isolated"},
			{text: "callback panicked"},
			{text: "local write has a version in the future"},
			{text: "ignored an invalid system config"},
			{text: "node stopped because of an error"},
			{text: "failed to close the transport"},
			{text: "link up", peer: 2},
			{text: "link down", peer: 2},
			{text: "link refused", peer: 3},
			{text: "peer has lower size limits than this node; configure the same limits on all nodes", peer: 2},
			{text: "ignored an invalid system config", peer: 2},
			{text: "clock skew: another node's clock is ahead", peer: 2},
			{text: "member suspected: the link was lost and its address does not respond", peer: 2},
			{text: "member failed", peer: 2},
			{text: "duplicate node ID: another process tried to use it; this node keeps the ID", peer: 1},
		} {
			if !seen[want] {
				t.Errorf("the log is missing %+v; it has %+v", want, seen)
			}
		}
	})
}

// failsToClose returns a transport whose Close closes tr, and returns an error.
func failsToClose(tr transport.Transport) transport.Transport {
	return &gossipfake.Transport{Base: tr, CloseFunc: func() error { return errors.Join(tr.Close(), errors.New("stuck")) }}
}
