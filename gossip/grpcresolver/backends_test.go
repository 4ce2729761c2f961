package grpcresolver_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/grpcresolver"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

// TestOnlyBackend follows the list of a client that has a single backend, in the smallest clusters.
func TestOnlyBackend(t *testing.T) {
	const addr = "backend:443"
	mem := func(name string) transport.Addr { return transport.MakeAddr("mem", name) }
	type scene struct {
		*testing.T
		network *gossiptest.Network
		list    *listConn
	}
	start := func(s scene, name string) *grapevine.Node {
		return gossiptest.StartNode(s.T, s.network, grapevine.Config{Name: name})
	}
	stays := func(s scene, seconds int) {
		s.Helper()
		for range seconds {
			s.list.expect(s.T, addr)
		}
	}
	goes := func(s scene, within time.Duration) {
		s.Helper()
		time.Sleep(within)
		s.list.expect(s.T)
	}
	for name, then := range map[string]func(scene){
		"it crashes before a witness": func(s scene) {
			start(s, "witness")
			time.Sleep(15 * time.Second)
			s.network.Crash(mem("backend"))
			goes(s, 10*time.Second)
			s.network.Crash(mem("witness"))
			goes(s, 10*time.Second)
		},
		"it loses power before a witness": func(s scene) {
			start(s, "witness")
			time.Sleep(15 * time.Second)
			s.network.Silence(mem("backend"))
			goes(s, 15*time.Second)
		},
		"it is the only peer, until another one joins": func(s scene) {
			s.network.Crash(mem("backend"))
			stays(s, 60)
			start(s, "witness")
			goes(s, 15*time.Second)
		},
		"it is the only peer, and the link is cut": func(s scene) {
			s.network.Partition([]transport.Addr{mem("client")})
			stays(s, 60)
			s.network.Heal()
			stays(s, 30)
		},
		"the client is cut off from it and a witness": func(s scene) {
			start(s, "witness")
			s.network.Partition([]transport.Addr{mem("client")})
			stays(s, 60)
			s.network.Heal()
			stays(s, 30)
		},
	} {
		for kind, opts := range map[string]*gossip.KeyOptions{
			"ephemeral":                     {Ephemeral: true},
			"expires before links time out": {Ephemeral: true, TTL: time.Second},
			"permanent":                     nil,
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				if testing.Short() && (opts == nil || opts.TTL == 0) {
					t.Skip("-short runs only the hardest kind of entry")
				}
				synctest.Test(t, func(t *testing.T) {
					s := scene{t, gossiptest.NewNetwork(nil, nil), new(listConn)}
					client, key := start(s, "client"), gossip.NewKey("api", gossip.JSON[string](), opts)
					nodetest.Must(t, key.For("1").Put(t.Context(), start(s, "backend"), addr, nil))
					r, err := grpcresolver.New(client.Gossip, key, identity).Build(resolver.Target{}, s.list, resolver.BuildOptions{})
					nodetest.Must(t, err)
					defer r.Close()
					stays(s, 2)
					then(s)
				})
			})
		}
	}
}

// The end of an entry on the client's own node says nothing about the network, so the backend goes even without a link.
func TestExpiredLocalBackendIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := gossiptest.StartNode(t, nil, grapevine.Config{})
		key, list := gossip.NewKey("api", gossip.JSON[string](), &gossip.KeyOptions{TTL: 5 * time.Second}), new(listConn)
		nodetest.Must(t, key.For("1").Put(t.Context(), node, "local:443", nil))
		r, err := grpcresolver.New(node.Gossip, key, identity).Build(resolver.Target{}, list, resolver.BuildOptions{})
		nodetest.Must(t, err)
		defer r.Close()
		list.expect(t, "local:443")
		time.Sleep(5 * time.Second)
		list.expect(t)
	})
}
