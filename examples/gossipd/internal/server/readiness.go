package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/advice"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/nodeview"
)

// The daemon is ready when its node passes [gossip.Gossip.CheckReady]. Until then it answers no read, because a client
// would take a key that has not arrived for one that does not exist.
//
// The daemon does not excuse the seeds that grapevine.Start excuses without Config.WaitReady. A seed on this machine that is
// stopped may have the data in its store, and a restored store may be outdated or hold only the keys of --keep. In both
// cases the daemon would answer "no such key", and a rolling restart would go on to stop the nodes that have the key.

// These reasons reveal nothing about other nodes, so probes may respond with them.
const (
	reasonStarting = "the node is starting or cannot write to its --store: check its log"
	reasonLeaving  = "the node is leaving"
	reasonWaiting  = `the node is catching up, waiting for its seeds or draining: run "gossipd check" for details`
	reasonNoRoom   = "the node cannot hold all of the cluster's keys: give it more memory, or raise --max-bytes or --max-keys"
	reasonTooLarge = "the node is missing keys whose values are too large: raise --max-value here and on its peers"
)

// notReady returns the reason why the node is not ready, or "" if it is. The reason may contain the addresses of other
// nodes only if withAddresses is true.
func notReady(g *gossip.Gossip, withAddresses bool) string {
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
	return reasonWaiting
}

// commandNames rewrites the words that only an error of [gossip.Gossip.CheckReady] has in the terms of gossipd.
var commandNames = strings.NewReplacer(
	gossip.ErrNotReady.Error()+": ", "", "a resolver", "an item of --seeds",
)

var errMissingKeys = errors.New(api.MissingKeys)

// readyGrace is how long after a start or a bootstrap a request waits for the node to become ready, instead of failing.
// A healthy node needs less, so a script can read as soon as the API responds.
const readyGrace = 3 * time.Second

// expectReady begins the readyGrace.
func (s *Server) expectReady() { s.graceEnd.Store(new(time.Now().Add(readyGrace))) }

// requireData returns nil if the node is ready, or was ready when it began to stop. Otherwise, the error wraps
// errMissingKeys, and says what to do.
func (s *Server) requireData(ctx context.Context) error {
	if s.Node.CheckReady() == nil || s.wasReady.Load() {
		return nil
	}
	if end := s.graceEnd.Load(); end != nil && time.Now().Before(*end) {
		ctx, cancel := context.WithDeadline(ctx, *end)
		defer cancel()
		_ = nodeview.WaitReadyDespiteRefusals(ctx, s.Node) // notReady reports the outcome
	}
	if why := notReady(s.Node, true); why != "" && !s.wasReady.Load() {
		return fmt.Errorf("%w, because it is not ready: %s", errMissingKeys, why)
	}
	return nil
}

// requireAllKeys is like requireData, but also fails if a limit has kept keys from the node since it became ready. It must
// precede any answer from which a client concludes that a key does not exist.
func (s *Server) requireAllKeys(ctx context.Context) error {
	if err := s.requireData(ctx); err != nil {
		return err
	}
	switch st := s.Node.Status(); {
	case st.Incomplete:
		return fmt.Errorf("%w: %s", errMissingKeys, reasonNoRoom)
	case st.Withheld > 0:
		return fmt.Errorf("%w: %s", errMissingKeys, reasonTooLarge)
	}
	return nil
}

// requiring returns a handler that passes a request on to h unless check fails.
func requiring(check func(context.Context) error, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := check(r.Context()); err != nil {
			respondError(w, r, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// bootstrap declares that the cluster is new.
func (s *Server) bootstrap(*http.Request) (any, error) {
	s.expectReady()
	return struct{}{}, s.Node.Bootstrap()
}
