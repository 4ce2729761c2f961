package gossiptest

import (
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
)

// The in-memory network is implemented and documented in package [memnet].
type (
	// Network is an alias for [memnet.Network], an in-memory network for tests.
	Network = memnet.Network
	// NetworkOptions is an alias for [memnet.Options].
	NetworkOptions = memnet.Options
	// NetworkStats is an alias for [memnet.Stats].
	NetworkStats = memnet.Stats
	// LinkOptions is an alias for [memnet.LinkOptions].
	LinkOptions = memnet.LinkOptions
)

// NewNetwork returns an empty in-memory network. It is equivalent to [memnet.New].
func NewNetwork(clk clock.Clock, opts *NetworkOptions) *Network { return memnet.New(clk, opts) }
