package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/advice"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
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
	reasonLeaving  = api.ReasonLeaving
	reasonNoRoom   = api.ReasonNoRoom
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
	case !s.CaughtUp && !slices.ContainsFunc(s.Links, func(l gossip.LinkStatus) bool { return l.Admitted }):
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
	case errors.Is(err, gossip.ErrLimit) && !strings.Contains(err.Error(), "Limits.Origins"): // that one refuses a link
		return reasonNoRoom
	case errors.Is(err, gossip.ErrTooLarge):
		return reasonTooLarge
	case g.Status().Incarnation == 0:
		return reasonStarting
	case withAddresses:
		return advice.Translate(commandNames.Replace(err.Error()))
	}
	return `the node is catching up, waiting for its seeds or draining: run "gossipd check --safe" for details`
}

// commandNames rewrites the words that only an error of [gossip.Gossip.CheckReady] has in the terms of gossipd.
var commandNames = strings.NewReplacer(
	gossip.ErrNotReady.Error()+": ", "", "a resolver", "an item of --seeds",
)

var (
	errNotReady = errors.New("this node has not caught up with the cluster and may be missing keys: " +
		"try again once \"gossipd check --safe\" succeeds")
	errNotSafe = errors.New("this node may be missing keys")
)

// requireCaughtUp returns errNotReady if the node has not caught up with the cluster since it started. A request
// that would act on the absence of a key must use requireData instead.
func (s *Server) requireCaughtUp() error {
	if s.Node.Status().CaughtUp {
		return nil
	}
	return errNotReady
}

// requireData returns nil if the node has received the cluster's data, apart from the keys that exceed its limits; see
// requireRoom for those. Otherwise, the error wraps errNotSafe, and says what to do.
//
// Being ready is not enough: two nodes that restart while the one with the data is unreachable catch up from each
// other, and are both ready and empty.
func (s *Server) requireData(ctx context.Context) error {
	isCaughtUp := s.Node.Status().CaughtUp
	hasData := func(why string) bool {
		return why == "" || s.wasSafe.Load() || isCaughtUp && (why == reasonNoRoom || why == reasonTooLarge)
	}
	why := notSafe(s.Node, true)
	if isCaughtUp && !hasData(why) {
		ctx, cancel := context.WithTimeout(ctx, api.SafeDelay)
		defer cancel()
		_ = s.Node.WaitReady(ctx) // notSafe reports the outcome
		why = notSafe(s.Node, true)
	}
	if hasData(why) {
		return nil
	}
	return fmt.Errorf("%w: %s", errNotSafe, why)
}

// requireRoom returns an error that wraps errNotSafe if the node is missing keys because of its limits.
func (s *Server) requireRoom() error {
	switch st := s.Node.Status(); {
	case st.Incomplete:
		return fmt.Errorf("%w: %s", errNotSafe, reasonNoRoom)
	case st.Withheld > 0:
		return fmt.Errorf("%w: %s", errNotSafe, reasonTooLarge)
	}
	return nil
}

// warnIfLimited passes requests on to h. If the node is missing keys because of its limits, the response says so.
func (s *Server) warnIfLimited(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.requireRoom(); err != nil {
			w.Header().Add(api.HeaderWarning, err.Error())
		}
		h.ServeHTTP(w, r)
	})
}

// warnIfUnsafe is like warnIfLimited, but also warns if the node is not safe. It is for a request
// that does no harm on such a node, but may leave work undone.
func (s *Server) warnIfUnsafe(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		why := notSafe(s.Node, true)
		if why == "" || s.wasSafe.Load() || s.requireRoom() != nil {
			s.warnIfLimited(h).ServeHTTP(w, r)
			return
		}
		w.Header().Add(api.HeaderWarning, fmt.Sprintf("%v: %s", errNotSafe, why))
		h.ServeHTTP(w, r)
	})
}

// bootstrap declares that the cluster is new.
func (s *Server) bootstrap(*http.Request) (any, error) { return struct{}{}, s.Node.Bootstrap() }
