package rooms

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

const (
	// MaxNames is the maximum size in bytes of the escaped names of a room and a user. With the prefix and the longest node
	// ID, they fit in a key, so a name that one daemon accepts is valid on all.
	MaxNames = 990
)

var (
	errEmptyName  = errors.New("the name of the room or the user is empty")
	errLongNames  = fmt.Errorf("the names of the room and the user exceed %d bytes when they are escaped for a URL: shorten them", MaxNames)
	errBadUnicode = errors.New("the name of the room or the user is not valid Unicode, or contains U+FFFD")
	errNotText    = errors.New("the value is not a JSON string")
)

// ErrTooManyUsers reports that a user is refused because of Options.Users.
var ErrTooManyUsers = errors.New("too many users")

// CountRefusal counts a batch that was refused before it reached Apply.
func (s *Service) CountRefusal() { s.sessions.refusals.Add(1) }

// Apply changes the users of n, and lists those that are refused with the result of describe. If the session ends first, it
// calls end, which must cancel ctx. The only error is ErrSessionEnded, also if ctx is done.
func (s *Service) Apply(ctx context.Context, end func(), n *Session, batch api.Batch, describe func(error) *api.Refusal) (api.BatchResult, error) {
	defer context.AfterFunc(n.ctx, end)()
	if !n.takeTurn(ctx) {
		return api.BatchResult{}, ErrSessionEnded // or the client is gone, and reads nothing
	}
	defer n.endTurn()

	// The leaves come first, because they make room for the other users.
	var leaving []seat
	for room, users := range batch.Leave {
		for _, user := range users {
			if _, ok := s.sessions.occupantOf(n, seat{room, user}); ok {
				leaving = append(leaving, seat{room, user})
			}
		}
	}
	inParallel(leaving, func(st seat) { s.sessions.leave(n, st) })

	refused := s.enterAll(ctx, n, batch.Enter, describe)
	if ctx.Err() != nil || n.ctx.Err() != nil {
		return api.BatchResult{}, ErrSessionEnded
	}
	return api.BatchResult{Users: s.sessions.sizeOf(n), Refused: refused}, nil
}

// enterAll enters users, and returns those that were refused. The caller must have the turn of n.
func (s *Service) enterAll(ctx context.Context, n *Session, rooms map[string]map[string]json.RawMessage,
	describe func(error) *api.Refusal) map[string]map[string]*api.Refusal {
	var seats []seat
	for room, users := range rooms {
		for user := range users {
			seats = append(seats, seat{room, user})
		}
	}

	var mu sync.Mutex // guards refused and byText
	refused := make(map[string]map[string]*api.Refusal)
	byText := make(map[string]*api.Refusal) // most refusals are equal, and can share their memory
	inParallel(seats, func(st seat) {
		if ctx.Err() != nil {
			return
		}
		err := s.enter(ctx, n, st, rooms[st.room][st.user])
		if err == nil || ctx.Err() != nil {
			return
		}
		s.sessions.refusals.Add(1)

		mu.Lock()
		defer mu.Unlock()
		text := err.Error()
		if byText[text] == nil {
			byText[text] = describe(err)
		}
		if refused[st.room] == nil {
			refused[st.room] = make(map[string]*api.Refusal)
		}
		refused[st.room][st.user] = byText[text]
	})
	return refused
}

// enter gives n a seat with a value that is encoded as JSON, or changes the value. After an error, nothing has changed.
func (s *Service) enter(ctx context.Context, n *Session, st seat, encoded json.RawMessage) error {
	if err := checkSeat(st); err != nil {
		return err
	}
	var value string
	if json.Unmarshal(encoded, &value) != nil {
		return errNotText
	}

	if s.writers != nil {
		select {
		case s.writers <- struct{}{}:
			defer func() { <-s.writers }()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}

	// An unchanged value is written too. Another session may have set a later one, which this node need not have received.
	o, isSeated := s.sessions.occupantOf(n, st)
	units := unitsOf(st, value)
	if isSeated {
		units -= unitsOf(st, o.value)
	}
	limit := s.opts.Users
	growth := max(units, 0) // a smaller value makes room only once it has replaced the old one
	if growth > 0 && unitsOf(st, value) > 1 && s.sessions.isLingering(limit) {
		return fmt.Errorf("%w with large values have just left: wait a few seconds, or start this node with a larger --max-users",
			ErrTooManyUsers)
	}
	if !s.sessions.charge(growth, limit) {
		return fmt.Errorf("%w: the limit is %d: use more nodes, or start this node with a larger --max-users", ErrTooManyUsers, limit)
	}

	var err error
	if isSeated {
		err = o.Update(ctx, []byte(value))
	} else {
		o.Session, err = n.roster.Enter(ctx, st.room, st.user, []byte(value))
	}
	if err != nil {
		s.sessions.charge(-growth, limit)
		return withoutSeat(err)
	}
	o.value = value
	s.sessions.put(n, st, o)
	s.sessions.charge(units-growth, limit)
	return nil
}

// withoutSeat removes the room and the key from an error of the roster, because the response already names the user.
func withoutSeat(err error) error {
	if cause := errors.Unwrap(errors.Unwrap(err)); cause != nil {
		return cause
	}
	return err
}

// checkSeat returns an error if a client may not enter a seat.
func checkSeat(st seat) error {
	switch {
	case st.room == "" || st.user == "": // in a query, the empty room stands for all rooms
		return errEmptyName
	case len(st.room)+len(st.user) > MaxNames || namesSize(st) > MaxNames:
		return errLongNames
	case strings.ContainsRune(st.room+st.user, utf8.RuneError):
		// Package json decodes every invalid character as U+FFFD, which would merge different users.
		return errBadUnicode
	}
	return nil
}

// namesSize returns the number of bytes that the names of a seat occupy in its key.
func namesSize(st seat) int { return len(url.QueryEscape(st.room)) + len(url.QueryEscape(st.user)) }

// unitsOf returns how often a user counts toward Options.Users.
func unitsOf(st seat, value string) int {
	return (namesSize(st) + len(value) + UserUnit - 1) / UserUnit
}
