package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

// repair sets a key and gives it the current time, even if its timestamp is in the future; see
// [gossip.WriteOptions.Repair]. It has a route of its own, because an older daemon would ignore a new parameter of put,
// and report a plain write as a success.
func (s *Server) repair(r *http.Request, key string, want acks) error {
	pause := 5 * cmp.Or(s.Config.Timers.Ping, time.Second) // between the deletion and the write
	ttl, err := api.DurationParam(r.URL.Query(), "ttl")
	if err != nil {
		return err
	}
	if ttl > 0 && ttl <= pause {
		return fmt.Errorf("the value would expire during the repair: use a TTL above %v", pause)
	}
	value, err := s.readValue(r)
	if err != nil {
		return err
	}
	if want.timeout != 0 {
		want.timeout = max(want.timeout, want.timeout+pause) // the sum may overflow
	}
	_, missingBefore := s.Node.GetInfo(key)
	// A client that disconnects during the pause must not leave the key deleted. Put still returns when the node stops.
	err = s.await(context.WithoutCancel(r.Context()), want, func(ctx context.Context, opts *gossip.WriteOptions) error {
		// Without the correction, a clock that is ahead would give the key another timestamp in the future.
		opts.Version = s.Node.Clock().Now().Add(s.Node.Status().ClockOffset)
		opts.TTL, opts.Repair = ttl, true
		return s.Node.Put(ctx, key, value, opts)
	})
	_, missing := s.Node.GetInfo(key)
	if isUnconfirmed(err) || err != nil && missingBefore == nil && missing != nil {
		return fmt.Errorf("%w. The key may be absent or keep its timestamp until you repeat the repair", err)
	}
	return err
}
