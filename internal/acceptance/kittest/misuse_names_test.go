package kittest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

// An opaqueTransport hides the transport that it wraps.
type opaqueTransport struct{ hiddenTransport }

type hiddenTransport = transport.Transport

// An embeddingTransport lacks an Unwrap method.
type embeddingTransport struct{ transport.Transport }

func TestFaultFindsNameHoweverNodeStarts(t *testing.T) {
	hide := func(c *gossip.Config) { c.Name, c.Transport = "a", opaqueTransport{c.Transport} }
	for way, start := range map[string]func(t *testing.T, network *gossiptest.Network) *gossip.Gossip{
		"StartNode with a wrapper": func(t *testing.T, network *gossiptest.Network) *gossip.Gossip {
			return gossiptest.StartNode(t, network, grapevine.Config{Configure: hide}).Gossip
		},
		"NewNode with a wrapper": func(t *testing.T, network *gossiptest.Network) *gossip.Gossip {
			return gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network, Configure: hide}).Gossip
		},
		"NetworkHost": func(t *testing.T, network *gossiptest.Network) *gossip.Gossip {
			n, err := grapevine.Start(t.Context(), grapevine.Config{Name: "a", Host: gossiptest.NetworkHost(t, network)})
			nodetest.Must(t, err)
			return n.Gossip
		},
		"Start of an application with a wrapper": func(t *testing.T, network *gossiptest.Network) *gossip.Gossip {
			cfg := bareConfig(network, "a", "")
			cfg.Transport = embeddingTransport{cfg.Transport}
			app := struct{ *gossip.Gossip }{newBare(t, cfg)}
			gossiptest.Start(t, app)
			return app.Gossip
		},
		"Gossip.Start with a Weather": func(t *testing.T, network *gossiptest.Network) *gossip.Gossip {
			cfg := bareConfig(network, "a", "10.0.0.1:7946")
			cfg.Transport = gossiptest.Wrap(cfg.Transport, gossiptest.NewWeather(nil))
			g := newBare(t, cfg)
			stop := g.Start(t.Context())
			t.Cleanup(func() { nodetest.Must(t, stop()) })
			return g
		},
		"grapevine.Start": func(t *testing.T, network *gossiptest.Network) *gossip.Gossip {
			cfg := bareConfig(network, "a", "")
			n, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: cfg.ClusterID, Name: "a", Transport: cfg.Transport, Resolvers: cfg.Resolvers})
			nodetest.Must(t, err)
			t.Cleanup(func() { nodetest.Must(t, n.Close()) })
			return n.Gossip
		},
	} {
		t.Run(way, inBubble(func(t *testing.T) {
			network := gossiptest.NewNetwork(nil, nil)
			b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
			a := start(t, network)
			checkReaches(t, a, b.Gossip, true)
			network.Partition(side(mem("a")))
			checkReaches(t, a, b.Gossip, false)
			network.Heal()
			checkReaches(t, a, b.Gossip, true)
		}))
	}
}

func TestNameAndAddressAreOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, a, b := startPair(t)
		c := startNamed(t, network, "c")
		network.Partition(side(mem("a"), mem("b")), side(mem("n1")), side(mem("n2")))
		checkReaches(t, a.Gossip, b.Gossip, true)
		checkReaches(t, a.Gossip, c.Gossip, false)

		// The later setting wins, whichever way it names the nodes.
		for _, addrs := range [][2]string{{"a", "n1"}, {"n1", "a"}} {
			network.SetLink(mem(addrs[0]), mem("b"), gossiptest.LinkOptions{Latency: time.Minute})
			network.SetLink(mem(addrs[1]), mem("b"), gossiptest.LinkOptions{})
			checkReaches(t, a.Gossip, b.Gossip, true)
		}
	})
}

// Start must not fail on the embedded pointer of an application that creates its node in Run.
func TestStartOfApplicationWithoutNode(t *testing.T) {
	app := new(lazyApp)
	nodetest.Must(t, gossiptest.Start(t, app)())
	if !app.hasRun {
		t.Error("the application has not run")
	}
}

type lazyApp struct {
	*grapevine.Node
	hasRun bool
}

func (a *lazyApp) Run(context.Context) error {
	a.hasRun = true
	return nil
}
