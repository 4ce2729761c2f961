package server

import (
	"errors"
	"net/http"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
)

// gossipd has two readiness checks. A node is "ready" once it has caught up, which it also assumes if no other node
// answers for some time. It is "safe" once it passes [gossip.Gossip.CheckReady], so that the node that it replaces may
// stop. The first check keeps its results because probes and scripts depend on them.

// These reasons reveal nothing about other nodes, so probes may respond with them.
const (
	reasonStarting = "the node is starting or cannot write to its --store: check its log"
	reasonNoLink   = "cannot reach any other node: check the log"
	reasonBehind   = "the node is still catching up with the cluster"
	reasonLeaving  = "the node is leaving"
	reasonNoRoom   = "the node cannot hold all of the cluster's keys: " +
		"give it more memory, or raise --max-bytes or --max-keys"
	reasonTooLarge = "the node is missing keys whose values are too large: raise --max-value here and on its peers"
)

// notReady returns the reason why the node should not receive traffic, or "" if it is ready. Unlike "gossipd
// check", it also treats a node that is leaving the cluster as not ready.
func notReady(g *gossip.Gossip) string {
	s := g.Status()
	switch {
	case notLive(g) != "":
		return notLive(g)
	case s.Incarnation == 0:
		return reasonStarting
	case !s.CaughtUp && s.Incomplete:
		return reasonNoRoom
	case !s.CaughtUp && len(s.Links) == 0:
		return reasonNoLink
	case !s.CaughtUp:
		return reasonBehind
	case !s.Ready && !s.Partitioned:
		return reasonLeaving
	}
	return ""
}

// notSafe returns the reason why the node is not safe, or "" if it is. The reason may contain the addresses of other
// nodes only if withAddresses is true.
func notSafe(g *gossip.Gossip, withAddresses bool) string {
	switch err := g.CheckReady(); {
	case err == nil:
		return ""
	case notLive(g) != "":
		return notLive(g)
	case errors.Is(err, gossip.ErrStopped):
		return reasonLeaving
	case errors.Is(err, gossip.ErrLimit):
		return reasonNoRoom
	case errors.Is(err, gossip.ErrTooLarge):
		return reasonTooLarge
	case g.Status().Incarnation == 0:
		return reasonStarting
	case withAddresses:
		return commandNames.Replace(err.Error())
	}
	return `the node is catching up, waiting for its seeds or draining: run "gossipd check --safe" for details`
}

// commandNames rewrites an error of [gossip.Gossip.CheckReady] in the terms of gossipd.
var commandNames = strings.NewReplacer(
	gossip.ErrNotReady.Error()+": ", "", "a resolver", "an item of --seeds",
	"bootstrap one of its nodes", `run "gossipd bootstrap" on one of its nodes`,
)

// bootstrap declares that the cluster is new.
func (s *Server) bootstrap(*http.Request) (any, error) { return struct{}{}, s.Node.Bootstrap() }
