// Package nethook gives package gossiptest access to an in-memory network beyond the public API of package memnet.
package nethook

import (
	"sync"

	"github.com/grapevine-go/grapevine/transport"
)

// A Hook holds a Network. A type that embeds a Hook can be passed to [Of], but gains no exported method.
type Hook struct{ network Network }

func (h *Hook) hookNetwork() *Network { return &h.network }

// Of returns the Network in the Hook that v embeds.
func Of(v interface{ hookNetwork() *Network }) *Network { return v.hookNetwork() }

// A Network is an in-memory network as package gossiptest sees it. It is safe for concurrent use.
type Network struct {
	// Connects reports whether both addresses have an open endpoint, and no fault separates them in either direction.
	// Package memnet sets it when it creates the network.
	Connects func(a, b transport.Addr) bool

	// Nodes maps an address to what package gossiptest knows about the node that it has started there. The map is
	// here so that it is freed together with the network.
	Nodes sync.Map
}
