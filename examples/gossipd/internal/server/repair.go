package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

// repairTimeout is the default timeout of a repair. It ends before a client gives up, which takes a minute.
const repairTimeout = 45 * time.Second

var errNotRepaired = errors.New("check \"gossipd status\" on the members, and repeat the repair, if necessary with a longer --timeout")

// repair sets a key and gives it the current time, even if its timestamp is in the future; see
// [gossip.WriteOptions.Repair].
func (s *Server) repair(r *http.Request, key string, want acks) error {
	query := r.URL.Query()
	ttl, err := api.DurationParam(query, "ttl")
	if err != nil {
		return err
	}
	timeout, err := api.DurationParam(query, "timeout")
	if err != nil {
		return err
	}
	value, err := s.readValue(r)
	if err != nil {
		return err
	}
	if err := s.checkLimit(r.Context(), key, value); err != nil {
		return err
	}
	timeout = max(minTimeout, cmp.Or(want.timeout, timeout, repairTimeout))
	// A client that disconnects must not leave the key deleted. Put still returns when the node stops.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), timeout)
	defer cancel()
	// Without the correction, a clock that is ahead would give the key another timestamp in the future.
	version := s.Node.Clock().Now().Add(s.Node.Status().ClockOffset)
	err = s.Node.Put(ctx, key, value,
		&gossip.WriteOptions{Version: version, TTL: ttl, Repair: true, Stored: want.Stored, Replicas: want.Replicas})
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, gossip.ErrTooFewPeers) {
		return fmt.Errorf("%w: %w", err, errNotRepaired)
	}
	return withAdvice(err)
}
