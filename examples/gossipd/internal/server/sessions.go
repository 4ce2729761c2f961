package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

const (
	// A session ends if a heartbeat goes unacknowledged for sessionTimeout. Together with the roster's delay of three
	// seconds, the users of a machine that has lost power thus leave within ten seconds.
	sessionHeartbeat, sessionTimeout = time.Second, 5 * time.Second

	// sessionWorkers is the number of a session's changes that wait for the node concurrently, so that they share the steps
	// of its event loop.
	sessionWorkers = 16

	// lingerTime is how long a roster keeps the value of a user who has left a session: its delay of three seconds, and a margin.
	lingerTime = 4 * time.Second
)

var (
	errTooManySessions = errors.New("too many sessions")
	errSessionEnded    = errors.New("the session has ended, or belongs to another daemon: open a new one, and enter its users again")
)

// A seat is a user in a room.
type seat struct{ room, user string }

// An occupant is a seat that a session has entered.
type occupant struct {
	*presence.Session[[]byte]
	value string
}

// A session holds the users of one client, for as long as the request that opened it lasts.
type session struct {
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
	byID      map[string]*session
	held      map[seat]int // the number of sessions that have each seat
	users     int          // sum of the lengths of session.seats
	units     int          // what counts toward PresenceOptions.Users, including the changes in progress
	lingering int          // the units of the large users who have left within lingerTime
	isGuarded bool         // whether guardSeats has been started
}

// openSession streams the ID of a new session, and ends the session when the client disconnects.
func (s *Server) openSession(w http.ResponseWriter, r *http.Request) {
	n, err := s.newSession(r)
	if err != nil {
		respondError(w, r, err)
		return
	}

	// The users are kept on a goroutine of their own, because the stream blocks if the client does not read it.
	var keeping sync.WaitGroup
	defer keeping.Wait()
	defer clientOf(r).cancel()
	keeping.Go(func() {
		s.keepSeats(n)
		s.endSession(n)
	})

	if conn, ok := n.ctx.Value(connKey{}).(*net.TCPConn); ok {
		if err := setAckTimeout(conn, sessionTimeout); err != nil && n.ctx.Err() == nil {
			slog.Warn("the users of a session may outlive its client's machine by many minutes", "err", err)
		}
	}
	w.Header().Set("Connection", "close") // the timeout must not apply to later requests
	stream(w, r, func(yield func(api.Session) bool) {
		if yield(api.Session{Session: n.id}) {
			<-n.ctx.Done()
		}
	}, sessionHeartbeat)
}

// newSession registers a session for r. The caller must pass it to endSession.
func (s *Server) newSession(r *http.Request) (*session, error) {
	// net/http notices that a client has disconnected only after the body has been read.
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		return nil, err
	}
	roster, err := s.roster.get(r)
	if err != nil {
		return nil, err
	}

	ss := &s.sessions
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if limit := s.Presence.withDefaults().Sessions; len(ss.byID) >= limit {
		ss.refusals.Add(1)
		return nil, fmt.Errorf("%w: the limit is %d: use one session for many users, or start this node with a larger --max-sessions",
			errTooManySessions, limit)
	}
	if !ss.isGuarded {
		ss.isGuarded = true
		s.roster.run(s.guardSeats)
	}
	if ss.byID == nil {
		ss.byID = make(map[string]*session)
		ss.held = make(map[seat]int)
	}

	n := &session{
		id: rand.Text(), opened: time.Now(), ctx: r.Context(), roster: roster,
		turn: make(chan struct{}, 1), seats: make(map[seat]occupant),
	}
	ss.byID[n.id] = n
	return n, nil
}

// endSession makes the users of n leave, and forgets n. The context of n must be done.
//
// A daemon that is stopping leaves the users to the node, which withdraws them after it has reported that it is draining.
// Other nodes can then tell the restart from an ordinary leave, and apply the restart delay.
func (s *Server) endSession(n *session) {
	n.turn <- struct{}{}
	defer n.endTurn()
	inParallel(s.sessions.seatsOf(n), func(st seat) {
		if !s.roster.isStopping() {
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
func (n *session) takeTurn(ctx context.Context) bool {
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

func (n *session) endTurn() { <-n.turn }

// find returns the open session with the given ID, or nil.
func (ss *sessions) find(id string) *session {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if n := ss.byID[id]; n != nil && n.ctx.Err() == nil {
		return n
	}
	return nil
}

// count returns the number of sessions, and that of their users.
func (ss *sessions) count() (sessions, users int) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return len(ss.byID), ss.users
}

func (ss *sessions) sizeOf(n *session) int {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return len(n.seats)
}

func (ss *sessions) seatsOf(n *session) []seat {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return slices.Collect(maps.Keys(n.seats))
}

func (ss *sessions) occupantOf(n *session, st seat) (occupant, bool) {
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
func (ss *sessions) put(n *session, st seat, o occupant) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if _, ok := n.seats[st]; !ok {
		ss.held[st]++
		ss.users++
	}
	n.seats[st] = o
}

// leave gives up a seat, if n has it.
func (ss *sessions) leave(n *session, st seat) {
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
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(len(items), sessionWorkers) {
		workers.Go(func() {
			for i := next.Add(1); i <= int64(len(items)); i = next.Add(1) {
				f(items[i-1])
			}
		})
	}
	workers.Wait()
}
