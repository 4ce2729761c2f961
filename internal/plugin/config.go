package plugin

import "errors"

// ErrConfig is the value of gossip.ErrConfig. It is declared here so that the transports and resolvers, which do not import
// package gossip, can return it.
var ErrConfig = errors.New("gossip: bad configuration")
