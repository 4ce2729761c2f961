// Package rooms implements presence for a daemon: the sessions through which gateways enter their users, and the rooms of
// the whole cluster. Package server exposes it over HTTP.
package rooms

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/internal/nodeview"
)

// Options holds the settings for rooms and sessions. A zero field selects the default.
type Options struct {
	// RestartDelay is how long the users of a daemon that has stopped or failed stay listed; see [presence.Options].
	RestartDelay time.Duration

	// Sessions is the maximum number of open sessions.
	Sessions int

	// Users is the maximum number of users in all sessions. A user counts once for each room and session, and for each
	// started UserUnit of names and value.
	Users int

	// Batch is the maximum size in bytes of a request that changes a session's users.
	Batch int

	// WriteRate is the node's [gossip.Limits.WriteRate]. Zero means that it has none.
	WriteRate int
}

// These are the defaults of Options.
const (
	DefaultRestartDelay = 15 * time.Second
	DefaultSessions     = 1024
	DefaultUsers        = 100_000
	DefaultBatch        = 1 << 20
)

// UserUnit is the size in bytes of the names and the value for which a user counts once toward Options.Users.
// The node's own limits are not enough, because they count a key once, however many sessions hold a value for it.
const UserUnit = 256

// rosterName is the name that a Go program passes to [presence.New] to share the daemons' rooms.
const rosterName = "room"

// ErrLeaving reports that the daemon has begun to stop.
var ErrLeaving = errors.New("the node is leaving" + ": try again when it has restarted, or on another node")

func (o Options) withDefaults() Options {
	return Options{
		RestartDelay: cmp.Or(o.RestartDelay, DefaultRestartDelay),
		Sessions:     cmp.Or(o.Sessions, DefaultSessions),
		Users:        cmp.Or(o.Users, DefaultUsers),
		Batch:        cmp.Or(o.Batch, DefaultBatch),
		WriteRate:    o.WriteRate,
	}
}

// A Service holds the rooms and the sessions of a daemon. It is safe for concurrent use. Open and Follow require Start.
//
// It creates its roster for the first request that needs it. A roster indexes the users of the whole cluster, which a daemon
// without such requests should not pay for.
type Service struct {
	node     *gossip.Gossip
	opts     Options
	sessions sessions

	// writers has an element for each user that is being written. It is nil without a write rate. All writes that wait for
	// the rate compete equally, so the workers of many batches would otherwise starve the other clients.
	writers chan struct{}

	// Start sets these fields.
	serving context.Context // done once the control API begins to close
	ctx     context.Context // done once serving is, or the node begins to leave
	cancel  context.CancelFunc

	// settled is closed once the node has been ready, and the roster has then run for the restart delay. A new roster does
	// not know the users whose daemon is restarting, which may be this one. By that time they have returned, or the
	// older rosters report that they have left.
	settled chan struct{}

	mu         sync.Mutex
	roster     *presence.Roster[[]byte] // nil until the first call of rosterFor
	background sync.WaitGroup           // grows only while mu is held and ctx is not done
}

// New returns the rooms of the node g.
func New(g *gossip.Gossip, opts Options) *Service {
	s := &Service{node: g, opts: opts.withDefaults(), settled: make(chan struct{})}
	if opts.WriteRate > 0 {
		s.writers = make(chan struct{}, 1+opts.WriteRate/100) // the writes of about 10 ms
	}
	return s
}

// Start lets s serve requests, whose contexts must derive from serving. The caller must call Stop before the node leaves.
func (s *Service) Start(serving context.Context) {
	s.serving = serving
	s.ctx, s.cancel = context.WithCancel(serving)
}

// rosterFor returns the roster for the request with the context ctx, and calls end if the node begins to leave before ctx
// is done. A leaving node withdraws its users, which its own followers must not take for leaves, and its gateways have to
// know that their sessions have ended.
func (s *Service) rosterFor(ctx context.Context, end func()) (*presence.Roster[[]byte], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isStopping() {
		return nil, ErrLeaving
	}
	if s.roster == nil {
		roster, err := presence.New(s.node, rosterName, gossip.Bytes(), &presence.Options{RestartDelay: s.opts.RestartDelay})
		if err != nil {
			return nil, err
		}
		s.roster = roster
		s.background.Go(s.settle)
	}

	stop := context.AfterFunc(s.ctx, end)
	context.AfterFunc(ctx, func() { stop() })
	return s.roster, nil
}

// settle closes s.settled when it is time, unless the daemon stops first.
func (s *Service) settle() {
	if nodeview.WaitReadyDespiteRefusals(s.ctx, s.node) == nil && sleep(s.ctx, s.opts.RestartDelay) {
		close(s.settled)
	}
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// IsSettled reports whether the rooms have all users, including those whose daemons have just restarted.
func (s *Service) IsSettled() bool {
	select {
	case <-s.settled:
		return true
	default:
		return false
	}
}

// isStopping reports whether the daemon has begun to stop. It checks both contexts, because the cancellation of
// s.serving can reach a request before it reaches s.ctx.
func (s *Service) isStopping() bool { return s.serving.Err() != nil || s.ctx.Err() != nil }

// Stop ends the requests that use the roster, and refuses new ones.
func (s *Service) Stop() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.background.Wait()
}

// run calls f in the background, with a context that Stop cancels. It does nothing after Stop.
func (s *Service) run(f func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() == nil {
		s.background.Go(func() { f(s.ctx) })
	}
}
