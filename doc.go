// Package grapevine is the root of Grapevine, an eventually consistent, in-memory key-value store that
// you embed in a Go server. Every node holds a full replica, updates spread by gossip, and the last
// writer wins.
//
// This package contains no code. Most programs import some of the following:
//
//   - [github.com/grapevine-go/grapevine/gossip] implements the node that a server embeds.
//   - [github.com/grapevine-go/grapevine/transport/grpctransport] connects nodes over gRPC.
//   - [github.com/grapevine-go/grapevine/resolver] discovers other nodes through DNS, files or HTTP.
//   - [github.com/grapevine-go/grapevine/gossip/members] reports which nodes are alive, suspect, failed or gone.
//   - [github.com/grapevine-go/grapevine/gossiptest] tests programs that embed a node.
//
// See examples/embed for a minimal program, README.md for an overview, and docs/guide for the user guide.
package grapevine
