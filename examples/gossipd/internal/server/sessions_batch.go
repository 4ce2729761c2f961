package server

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/advice"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

const (
	// maxNames is the maximum size in bytes of the escaped names of a room and a user. With the prefix and the longest node
	// ID, they fit in a key, so a name that one daemon accepts is valid on all.
	maxNames = 990

	// These are the approximate numbers of bytes that applying a batch takes for each user and for each room, apart from
	// their text. For each byte of the body, they amount to BatchCost if every user has a room and very short names.
	batchUserCost, batchRoomCost = 160, 720

	// BatchCost is the most memory in bytes that applying a batch takes for each byte of its body.
	BatchCost = 64
)

var (
	errNoSession = errors.New("missing parameter session: open one with POST /v1/session")

	errEmptyName    = errors.New("the name of the room or the user is empty")
	errLongNames    = fmt.Errorf("the names of the room and the user exceed %d bytes when they are escaped for a URL: shorten them", maxNames)
	errBadUnicode   = errors.New("the name of the room or the user is not valid Unicode, or contains U+FFFD")
	errNotText      = errors.New("the value is not a JSON string")
	errTooManyUsers = errors.New("too many users")
)

// changeUsers applies an [api.Batch] to a session, and responds with an [api.BatchResult].
func (s *Server) changeUsers(w http.ResponseWriter, r *http.Request) {
	result, err := s.applyBatch(r)
	if err != nil {
		respondError(w, r, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	writeBatchResult(w, result)
}

func (s *Server) applyBatch(r *http.Request) (api.BatchResult, error) {
	id := r.URL.Query().Get("session")
	if id == "" {
		return api.BatchResult{}, errNoSession
	}
	n := s.sessions.find(id)
	if n == nil {
		return api.BatchResult{}, errSessionEnded
	}
	batch, err := s.readBatch(r)
	if err != nil {
		s.sessions.refusals.Add(1)
		return api.BatchResult{}, err
	}

	ctx := r.Context()
	defer context.AfterFunc(n.ctx, clientOf(r).cancel)()
	if !n.takeTurn(ctx) {
		return api.BatchResult{}, errSessionEnded // or the client is gone, and reads nothing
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

	refused := s.enterAll(ctx, n, batch.Enter)
	if ctx.Err() != nil || n.ctx.Err() != nil {
		return api.BatchResult{}, errSessionEnded
	}
	return api.BatchResult{Users: s.sessions.sizeOf(n), Refused: refused}, nil
}

// readBatch reads and decodes the body of r. The memory stays reserved until the request ends.
func (s *Server) readBatch(r *http.Request) (batch api.Batch, err error) {
	limit := s.Presence.withDefaults().Batch
	tooLarge := fmt.Errorf("%.0wthe batch exceeds %v: split it, or start this node with a larger --max-batch",
		gossip.ErrTooLarge, api.Size(limit))
	size := r.ContentLength
	if size > int64(limit) {
		return batch, tooLarge
	}
	if size < 0 {
		size = int64(limit)
	}

	// Reserve for the worst case. If the reservation had to grow, the request would hold its body while it waits.
	if size > smallBody {
		cost := min(size*BatchCost, int64(s.clients.values.size))
		if err := clientOf(r).reserve(r.Context(), s.clients.values, int(cost)); err != nil {
			return batch, err
		}
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, int64(limit)+1))
	if len(body) > limit {
		return batch, tooLarge
	}
	if err != nil {
		return batch, err
	}

	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&batch) != nil || len(bytes.TrimSpace(body[decoder.InputOffset():])) > 0 {
		return batch, errors.New(`invalid batch: send one JSON object such as {"enter": {"ROOM": {"USER": "VALUE"}}, "leave": {"ROOM": ["USER"]}}`)
	}
	clientOf(r).shrink(costOf(batch, len(body)))
	return batch, nil
}

// costOf estimates the memory in bytes for applying a batch whose body has the given size.
func costOf(batch api.Batch, size int) int {
	cost := 2*size + batchRoomCost*(len(batch.Enter)+len(batch.Leave))
	for _, users := range batch.Enter {
		cost += batchUserCost * len(users)
	}
	for _, users := range batch.Leave {
		cost += batchUserCost * len(users)
	}
	return cost
}

// enterAll enters users, and returns those that were refused. The caller must have the turn of n.
func (s *Server) enterAll(ctx context.Context, n *session, rooms map[string]map[string]json.RawMessage) map[string]map[string]*api.Refusal {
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
			isTemporary := statusCode(err) == http.StatusServiceUnavailable || errors.Is(err, gossip.ErrNoNodeID)
			byText[text] = &api.Refusal{Error: advice.Translate(text), Retry: isTemporary}
		}
		if refused[st.room] == nil {
			refused[st.room] = make(map[string]*api.Refusal)
		}
		refused[st.room][st.user] = byText[text]
	})
	return refused
}

// enter gives n a seat with a value that is encoded as JSON, or changes the value. After an error, nothing has changed.
func (s *Server) enter(ctx context.Context, n *session, st seat, encoded json.RawMessage) error {
	if err := checkSeat(st); err != nil {
		return err
	}
	var value string
	if json.Unmarshal(encoded, &value) != nil {
		return errNotText
	}

	// An unchanged value is written too. Another session may have set a later one, which this node need not have received.
	o, isSeated := s.sessions.occupantOf(n, st)
	units := unitsOf(st, value)
	if isSeated {
		units -= unitsOf(st, o.value)
	}
	limit := s.Presence.withDefaults().Users
	growth := max(units, 0) // a smaller value makes room only once it has replaced the old one
	if growth > 0 && unitsOf(st, value) > 1 && s.sessions.isLingering(limit) {
		return fmt.Errorf("%w with large values have just left: wait a few seconds, or start this node with a larger --max-users",
			errTooManyUsers)
	}
	if !s.sessions.charge(growth, limit) {
		return fmt.Errorf("%w: the limit is %d: use more nodes, or start this node with a larger --max-users", errTooManyUsers, limit)
	}

	var err error
	if isSeated {
		err = o.Update(ctx, []byte(value))
	} else {
		o.Session, err = n.roster.Enter(ctx, st.room, st.user, []byte(value))
	}
	if err != nil {
		s.sessions.charge(-growth, limit)
		return withAdvice(withoutSeat(err))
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
	case len(st.room)+len(st.user) > maxNames || namesSize(st) > maxNames:
		return errLongNames
	case strings.ContainsRune(st.room+st.user, utf8.RuneError):
		// Package json decodes every invalid character as U+FFFD, which would merge different users.
		return errBadUnicode
	}
	return nil
}

// namesSize returns the number of bytes that the names of a seat occupy in its key.
func namesSize(st seat) int { return len(url.QueryEscape(st.room)) + len(url.QueryEscape(st.user)) }

// unitsOf returns how often a user counts toward PresenceOptions.Users.
func unitsOf(st seat, value string) int {
	return (namesSize(st) + len(value) + UserUnit - 1) / UserUnit
}

// writeBatchResult encodes one refusal at a time, because all of them can be many times as large as the batch. It ignores
// errors, which mean that the client has disconnected.
func writeBatchResult(w io.Writer, result api.BatchResult) {
	out := bufio.NewWriter(w)
	defer out.Flush()
	fmt.Fprintf(out, `{"users":%d`, result.Users)
	if len(result.Refused) > 0 {
		out.WriteString(`,"refused":`)
		writeObject(out, result.Refused, func(users map[string]*api.Refusal) {
			writeObject(out, users, func(r *api.Refusal) { writeJSON(out, r, "") })
		})
	}
	out.WriteString("}\n")
}

// writeObject writes m as a JSON object, and calls writeValue for each value.
func writeObject[V any](out *bufio.Writer, m map[string]V, writeValue func(V)) {
	out.WriteString("{")
	for i, name := range slices.Sorted(maps.Keys(m)) {
		if i > 0 {
			out.WriteString(",")
		}
		writeJSON(out, name, ":")
		writeValue(m[name])
	}
	out.WriteString("}")
}
