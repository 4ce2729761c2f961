package rooms

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/grapevine-go/grapevine/gossip/presence"
)

const (
	// sessionWorkers is the number of a session's changes that wait for the node concurrently, so that they share the steps
	// of its event loop.
	sessionWorkers = 16

	// lingerTime is how long a roster keeps the value of a user who has left a session: its delay of three seconds, and a margin.
	lingerTime = 4 * time.Second
)

// These errors concern a whole session.
var (
	ErrTooManySessions = errors.New("too many sessions")
	ErrSessionEnded    = errors.New("the session has ended, or belongs to another daemon: open a new one, and enter its users again")
)

// A seat is a user in a room.
type seat struct{ room, user string }

// An occupant is a seat that a session has entered.
type occupant struct {
	*presence.Session[[]byte]
	value string
}

// A Session holds the users of one client, for as long as the request that opened it lasts.
type Session struct {
	id     string
	opened time.Time
	ctx    context.Context // done once the session has ended
	roster *presence.Roster[[]byte]

	// turn has an element while the session's users are being changed. It keeps a batch whose client has given up from
	// overtaking the next one, and from entering users after the session has ended.
	turn chan struct{}

	seats map[seat]occupant // guarded by sessions.mu; changed only during a turn
}

// sessions tracks the open sessions. The zero value is ready for use.
type sessions struct {
	refusals atomic.Uint64 // number of sessions, batches and users that were refused
	doubts   atomic.Uint64 // grows whenever the key of a seat may have been deleted or overwritten

	mu        sync.Mutex
	byID      map[string]*Session
	held      map[seat]int // the number of sessions that have each seat
	users     int          // sum of the lengths of Session.seats
	units     int          // what counts toward Options.Users, including the changes in progress
	lingering int          // the units of the large users who have left within lingerTime
	isGuarded bool         // whether guardSeats has been started
}

// Open opens a session that lasts until ctx is done. Stop calls end, which must cancel ctx. The caller must pass the session
// to Keep.
func (s *Service) Open(ctx context.Context, end func()) (*Session, error) {
	roster, err := s.rosterFor(ctx, end)
	if err != nil {
		return nil, err
	}

	ss := &s.sessions
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if limit := s.opts.Sessions; len(ss.byID) >= limit {
		ss.refusals.Add(1)
		return nil, fmt.Errorf("%w: the limit is %d: use one session for many users, or start this node with a larger --max-sessions",
			ErrTooManySessions, limit)
	}
	if !ss.isGuarded {
		ss.isGuarded = true
		s.run(s.guardSeats)
	}
	if ss.byID == nil {
		ss.byID = make(map[string]*Session)
		ss.held = make(map[seat]int)
	}

	n := &Session{
		id: rand.Text(), opened: time.Now(), ctx: ctx, roster: roster,
		turn: make(chan struct{}, 1), seats: make(map[seat]occupant),
	}
	ss.byID[n.id] = n
	return n, nil
}

// ID returns the name by which [Service.Find] knows n.
func (n *Session) ID() string { return n.id }

// Keep keeps the users of n present until the session has ended, and then makes them leave.
func (s *Service) Keep(n *Session) {
	s.keepSeats(n)
	s.endSession(n)
}

// endSession makes the users of n leave, and forgets n. The context of n must be done.
//
// A daemon that is stopping leaves the users to the node, which withdraws them after it has reported that it is draining.
// Other nodes can then tell the restart from an ordinary leave, and apply the restart delay.
func (s *Service) endSession(n *Session) {
	n.turn <- struct{}{}
	defer n.endTurn()
	inParallel(s.sessions.seatsOf(n), func(st seat) {
		if !s.isStopping() {
			s.sessions.leave(n, st)
		}
	})

	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()
	delete(s.sessions.byID, n.id)
	if len(s.sessions.byID) == 0 { // a map never shrinks
		s.sessions.byID = nil
		s.sessions.held = nil
	}
}

// takeTurn waits until nothing else changes the users of n. It fails if ctx is done or the session has ended.
func (n *Session) takeTurn(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case n.turn <- struct{}{}:
	}
	if ctx.Err() != nil || n.ctx.Err() != nil {
		n.endTurn()
		return false
	}
	return true
}

func (n *Session) endTurn() { <-n.turn }

// Find returns the open session with the given ID, or nil.
func (s *Service) Find(id string) *Session {
	ss := &s.sessions
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if n := ss.byID[id]; n != nil && n.ctx.Err() == nil {
		return n
	}
	return nil
}

// Count returns the number of sessions, and that of their users.
func (s *Service) Count() (sessions, users int) {
	ss := &s.sessions
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return len(ss.byID), ss.users
}

func (ss *sessions) sizeOf(n *Session) int {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return len(n.seats)
}

func (ss *sessions) seatsOf(n *Session) []seat {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return slices.Collect(maps.Keys(n.seats))
}

func (ss *sessions) occupantOf(n *Session, st seat) (occupant, bool) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	o, ok := n.seats[st]
	return o, ok
}

// charge adds units, which may be negative, to the count that limit applies to. It returns false if they do not fit.
func (ss *sessions) charge(units, limit int) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if units > 0 && ss.units+units > limit {
		return false
	}
	ss.units += units
	return true
}

// linger counts the units of a user who has just left, for lingerTime. The caller must hold ss.mu.
func (ss *sessions) linger(units int) {
	ss.lingering += units
	time.AfterFunc(lingerTime, func() {
		ss.mu.Lock()
		defer ss.mu.Unlock()
		ss.lingering -= units
	})
}

// isLingering reports whether the large users who have just left have more than limit units.
func (ss *sessions) isLingering(limit int) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.lingering > limit
}

// put records that n has entered a seat, or has changed its value. The caller has charged for it.
func (ss *sessions) put(n *Session, st seat, o occupant) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if _, ok := n.seats[st]; !ok {
		ss.held[st]++
		ss.users++
	}
	n.seats[st] = o
}

// leave gives up a seat, if n has it.
func (ss *sessions) leave(n *Session, st seat) {
	ss.mu.Lock()
	o, ok := n.seats[st]
	if ok {
		delete(n.seats, st)
		ss.users--
		units := unitsOf(st, o.value)
		ss.units -= units
		if units > 1 { // small users cannot be replaced quickly enough to matter
			ss.linger(units)
		}
		ss.held[st]--
		if ss.held[st] == 0 {
			delete(ss.held, st)
		}
	}
	ss.mu.Unlock()

	if ok {
		o.Leave()
	}
}

// inParallel calls f for each item, on up to sessionWorkers goroutines, and waits for all calls.
func inParallel[T any](items []T, f func(T)) {
	var workers errgroup.Group
	workers.SetLimit(sessionWorkers)
	for _, item := range items {
		workers.Go(func() error {
			f(item)
			return nil
		})
	}
	workers.Wait()
}
