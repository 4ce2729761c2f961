package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/rooms"
	"github.com/grapevine-go/grapevine/gossip"
)

var errNoRoom = errors.New("missing parameter room: specify a room, or use /v1/rooms to list the rooms")

// followRooms returns the users of a room, or of all rooms if room is empty, and their changes until ctx is done. The
// memory for the users stays reserved until the request ends or releases it.
func (s *Server) followRooms(ctx context.Context, r *http.Request, room string) (rooms.Values, iter.Seq[rooms.Change], error) {
	if err := clientOf(r).reserveFor(ctx, s.clients.snapshots, func() int { return s.rooms.Measure(room) }); err != nil {
		return nil, nil, err
	}
	values, changes, err := s.rooms.Follow(ctx, clientOf(r).cancel, room)
	return values, changes, withAdvice(err)
}

// snapshotRooms is like followRooms without the changes.
func (s *Server) snapshotRooms(r *http.Request, room string) (rooms.Values, error) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	values, _, err := s.followRooms(ctx, r, room)
	return values, err
}

// listRooms responds with an [api.Rooms].
func (s *Server) listRooms(w http.ResponseWriter, r *http.Request) {
	isSettled := s.rooms.IsSettled() // before the snapshot, which could otherwise be older
	values, err := s.snapshotRooms(r, "")
	if err != nil {
		respondError(w, r, err)
		return
	}
	writeListing(w, isSettled, "rooms", values, func(room string) any { return api.RoomSize{Room: room, Users: len(values[room])} })
}

// listRoom responds with an [api.Room].
func (s *Server) listRoom(w http.ResponseWriter, r *http.Request) {
	room := r.URL.Query().Get("room")
	if room == "" {
		respondError(w, r, errNoRoom)
		return
	}
	isSettled := s.rooms.IsSettled()
	values, err := s.snapshotRooms(r, room)
	if err != nil {
		respondError(w, r, err)
		return
	}
	users := values[room]
	writeListing(w, isSettled, "users", users, func(user string) any { return toPresence("", room, user, users[user]) })
}

// writeListing writes an object whose named field has an element for each key of m, in order. It encodes one element at a
// time, because the whole response may not fit in memory.
func writeListing[V any](w http.ResponseWriter, isSettled bool, field string, m map[string]V, element func(string) any) {
	w.Header().Set("Content-Type", "application/json")
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, `{"settled":%t,%q:`, isSettled, field)
	writeSorted(out, "[]", m, func(name string, _ V) error { return writeJSON(out, element(name), "") })
	out.WriteString("}\n")
	out.Flush()
}

// toPresence converts a user for a response. It leaves Text empty for a large value, and writeJSON fills it in.
func toPresence(event, room, user string, value []byte) api.Presence {
	p := api.Presence{Event: event, Room: room, User: user, RawBytes: value}
	if len(value) <= pieceSize && utf8.Valid(value) {
		p.Text = string(value)
	}
	return p
}

func changeToPresence(c rooms.Change) (api.Presence, bool) {
	event := api.Updated
	switch c.Kind {
	case gossip.Added:
		event = api.Joined
	case gossip.Deleted:
		event = api.Left
	}
	return toPresence(event, c.Room, c.User, c.Value), true
}

// watchRooms streams the users who are present, and then each change.
//
// A client that reconnects takes [api.Replayed] to mean that the users whom the stream has not mentioned have left. That
// event is therefore held back until the roster has settled. Otherwise each restart of a daemon would make its
// followers report that the users of its gateways have left.
func (s *Server) watchRooms(r *http.Request) (iter.Seq[api.Presence], error) {
	isSettled := s.rooms.IsSettled()
	values, changes, err := s.followRooms(r.Context(), r, r.URL.Query().Get("room"))
	if err != nil {
		return nil, err
	}

	return func(yield func(api.Presence) bool) {
		for _, room := range slices.Sorted(maps.Keys(values)) {
			for _, user := range slices.Sorted(maps.Keys(values[room])) {
				if !yield(toPresence(api.Joined, room, user, values[room][user])) {
					return
				}
			}
		}
		values = nil
		clientOf(r).release()

		lines := filterMap(changes, changeToPresence)
		if !isSettled {
			s.rooms.MarkWhenSettled(lines, clientOf(r).cancel, yield)
		} else if yield(api.Presence{Event: api.Replayed}) {
			lines(yield)
		}
	}, nil
}
