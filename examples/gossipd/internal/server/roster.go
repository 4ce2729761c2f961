package server

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

// PresenceOptions holds the settings for rooms and sessions. A zero field selects the default.
type PresenceOptions struct {
	// RestartDelay is how long the users of a daemon that has stopped or failed stay listed; see [presence.Options].
	RestartDelay time.Duration

	// Sessions is the maximum number of open sessions.
	Sessions int

	// Users is the maximum number of users in all sessions. A user counts once for each room and session, and for each
	// started UserUnit of names and value.
	Users int

	// Batch is the maximum size in bytes of a request that changes a session's users.
	Batch int
}

// These are the defaults of PresenceOptions.
const (
	DefaultRestartDelay = 15 * time.Second
	DefaultSessions     = 1024
	DefaultUsers        = 100_000
	DefaultBatch        = 1 << 20
)

// UserUnit is the size in bytes of the names and the value for which a user counts once toward PresenceOptions.Users.
// The node's own limits are not enough, because they count a key once, however many sessions hold a value for it.
const UserUnit = 256

// rosterName is the name that a Go program passes to [presence.New] to share the daemons' rooms.
const rosterName = "room"

var errLeaving = errors.New(reasonLeaving + ": try again when it has restarted, or on another node")

func (o PresenceOptions) withDefaults() PresenceOptions {
	return PresenceOptions{
		RestartDelay: cmp.Or(o.RestartDelay, DefaultRestartDelay),
		Sessions:     cmp.Or(o.Sessions, DefaultSessions),
		Users:        cmp.Or(o.Users, DefaultUsers),
		Batch:        cmp.Or(o.Batch, DefaultBatch),
	}
}

// A lazyRoster creates the daemon's roster for the first request that needs it. A roster indexes the users of the whole
// cluster, which a daemon without such requests should not pay for.
type lazyRoster struct {
	node    *gossip.Gossip
	delay   time.Duration
	serving context.Context // done once the control API begins to close
	ctx     context.Context // done once serving is, or the node begins to leave
	cancel  context.CancelFunc

	// settled is closed once the node has been safe, and the roster has then run for the restart delay. A new roster does
	// not know the users whose daemon is restarting, which may be this one. By that time they have returned, or the
	// older rosters report that they have left.
	settled chan struct{}

	mu         sync.Mutex
	roster     *presence.Roster[[]byte] // nil until the first call of get
	background sync.WaitGroup           // grows only while mu is held and ctx is not done
}

func newLazyRoster(serving context.Context, g *gossip.Gossip, delay time.Duration) *lazyRoster {
	ctx, cancel := context.WithCancel(serving)
	return &lazyRoster{node: g, delay: delay, serving: serving, ctx: ctx, cancel: cancel, settled: make(chan struct{})}
}

// get returns the roster, and makes the request r end when the node begins to leave. A leaving node withdraws its users,
// which its own followers must not take for leaves, and its gateways have to know that their sessions have ended.
func (l *lazyRoster) get(r *http.Request) (*presence.Roster[[]byte], error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isStopping() {
		return nil, errLeaving
	}
	if l.roster == nil {
		roster, err := presence.New(l.node, rosterName, gossip.Bytes(), &presence.Options{RestartDelay: l.delay})
		if err != nil {
			return nil, withAdvice(err)
		}
		l.roster = roster
		l.background.Go(l.settle)
	}

	stop := context.AfterFunc(l.ctx, clientOf(r).cancel)
	context.AfterFunc(r.Context(), func() { stop() })
	return l.roster, nil
}

// settle closes l.settled when it is time, unless the daemon stops first.
func (l *lazyRoster) settle() {
	if l.node.WaitReady(l.ctx) != nil {
		return
	}
	select {
	case <-l.ctx.Done():
	case <-time.After(l.delay):
		close(l.settled)
	}
}

func (l *lazyRoster) isSettled() bool {
	select {
	case <-l.settled:
		return true
	default:
		return false
	}
}

// isStopping reports whether the daemon has begun to stop. It checks both contexts, because the cancellation of
// l.serving can reach a request before it reaches l.ctx.
func (l *lazyRoster) isStopping() bool { return l.serving.Err() != nil || l.ctx.Err() != nil }

// stop ends the requests that use the roster, and refuses new ones.
func (l *lazyRoster) stop() {
	l.mu.Lock()
	l.cancel()
	l.mu.Unlock()
	l.background.Wait()
}

// run calls f in the background, with a context that stop cancels. It does nothing after stop.
func (l *lazyRoster) run(f func(context.Context)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() == nil {
		l.background.Go(func() { f(l.ctx) })
	}
}
