package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

const (
	// listedUserCost and listedRoomCost are the approximate numbers of bytes that a snapshot holds for each user, apart
	// from the value, and for each room.
	listedUserCost, listedRoomCost = 160, 448

	// catchUpTime is how long a follower must have waited for changes, in total, to count as having none queued.
	catchUpTime = time.Second
)

var errNoRoom = errors.New("missing parameter room: specify a room, or use /v1/rooms to list the rooms")

// roomValues holds the users' values by room and user.
type roomValues = map[string]map[string][]byte

// A roomChange is a change that the roster reports.
type roomChange = presence.Event[[]byte]

// followRooms returns the users of a room, or of all rooms if room is empty, and their changes until ctx is done. The
// memory for the users stays reserved until the request ends or releases it.
func (s *Server) followRooms(ctx context.Context, r *http.Request, room string) (roomValues, iter.Seq[roomChange], error) {
	roster, err := s.roster.get(r)
	if err != nil {
		return nil, nil, err
	}
	if err := clientOf(r).reserveFor(ctx, s.clients.snapshots, func() int { return s.measureRooms(room) }); err != nil {
		return nil, nil, err
	}

	if room == "" {
		return roster.FollowAll(ctx)
	}
	users, changes, err := roster.Follow(ctx, room)
	return roomValues{room: users}, changes, err
}

// measureRooms estimates the size in bytes of a snapshot of a room, or of all rooms if room is empty.
func (s *Server) measureRooms(room string) (size int) {
	prefix := rosterName + ":"
	if room != "" {
		prefix += url.QueryEscape(room) + ":"
	}
	last := ""
	for key, info := range s.Node.InfosAfter(prefix, "") {
		size += listedUserCost + len(info.Value)
		if name := seatOf(key).room; name != last {
			size += listedRoomCost
			last = name
		}
	}
	return size
}

// snapshotRooms is like followRooms without the changes.
func (s *Server) snapshotRooms(r *http.Request, room string) (roomValues, error) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	rooms, _, err := s.followRooms(ctx, r, room)
	return rooms, err
}

// listRooms responds with an [api.Rooms].
func (s *Server) listRooms(w http.ResponseWriter, r *http.Request) {
	isSettled := s.roster.isSettled() // before the snapshot, which could otherwise be older
	rooms, err := s.snapshotRooms(r, "")
	if err != nil {
		respondError(w, r, err)
		return
	}
	writeListing(w, isSettled, "rooms", rooms, func(room string) any { return api.RoomSize{Room: room, Users: len(rooms[room])} })
}

// listRoom responds with an [api.Room].
func (s *Server) listRoom(w http.ResponseWriter, r *http.Request) {
	room := r.URL.Query().Get("room")
	if room == "" {
		respondError(w, r, errNoRoom)
		return
	}
	isSettled := s.roster.isSettled()
	rooms, err := s.snapshotRooms(r, room)
	if err != nil {
		respondError(w, r, err)
		return
	}
	users := rooms[room]
	writeListing(w, isSettled, "users", users, func(user string) any { return toPresence("", room, user, users[user]) })
}

// writeListing writes an object whose named field has an element for each key of m, in order. It encodes one element at a
// time, because the whole response may not fit in memory.
func writeListing[V any](w http.ResponseWriter, isSettled bool, field string, m map[string]V, element func(string) any) {
	w.Header().Set("Content-Type", "application/json")
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, `{"settled":%t,%q:[`, isSettled, field)
	for i, name := range slices.Sorted(maps.Keys(m)) {
		if i > 0 {
			out.WriteString(",")
		}
		if writeJSON(out, element(name), "") != nil {
			return // the client disconnected
		}
	}
	out.WriteString("]}\n")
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

func changeToPresence(c roomChange) (api.Presence, bool) {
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
	isSettled := s.roster.isSettled()
	rooms, changes, err := s.followRooms(r.Context(), r, r.URL.Query().Get("room"))
	if err != nil {
		return nil, err
	}

	return func(yield func(api.Presence) bool) {
		for _, room := range slices.Sorted(maps.Keys(rooms)) {
			for _, user := range slices.Sorted(maps.Keys(rooms[room])) {
				if !yield(toPresence(api.Joined, room, user, rooms[room][user])) {
					return
				}
			}
		}
		rooms = nil
		clientOf(r).release()

		lines := filterMap(changes, changeToPresence)
		if !isSettled {
			markWhenSettled(lines, s.roster.settled, clientOf(r).cancel, yield)
		} else if yield(api.Presence{Event: api.Replayed}) {
			lines(yield)
		}
	}, nil
}

// markWhenSettled passes lines to yield, and inserts [api.Replayed] once settled is closed and the consumer has caught up.
// A slow consumer could otherwise get the mark ahead of a join that preceded it. The function cancel must end lines.
func markWhenSettled(lines iter.Seq[api.Presence], settled <-chan struct{}, cancel func(), yield func(api.Presence) bool) {
	next := make(chan api.Presence)
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(next)
		for line := range lines {
			next <- line
		}
	})
	defer func() {
		cancel()
		for range next {
		}
		reading.Wait()
	}()

	// The timer runs only while the consumer waits, so it also expires in a room that is never quiet.
	timer := time.NewTimer(catchUpTime)
	timer.Stop()
	defer timer.Stop()
	remaining, isCatchingUp := catchUpTime, false
	for {
		start := time.Now()
		if isCatchingUp {
			timer.Reset(remaining)
		}
		line, ok := api.Presence{Event: api.Replayed}, true
		select {
		case <-settled:
			settled = nil
			isCatchingUp = true
			continue
		case <-timer.C:
			isCatchingUp = false
		case line, ok = <-next:
			timer.Stop()
			if isCatchingUp {
				remaining -= time.Since(start)
			}
		}
		if !ok || !yield(line) {
			return
		}
	}
}
