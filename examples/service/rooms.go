package main

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

// serveRooms adds the routes for rooms. Its users have no values.
func serveRooms(node *grapevine.Node) error {
	rooms, err := presence.New(node.Gossip, "room", gossip.Bytes(), nil)
	if err != nil {
		return err
	}

	// The HTTP server's Shutdown waits for requests, so those that stay in a room must end on the same signals.
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	go func() { // ends when the node stops
		defer stop()
		if node.WaitReady(stopping) != nil {
			return
		}
		if err := logRooms(rooms); err != nil {
			slog.Error("cannot follow the rooms", "err", err)
		}
	}()

	http.HandleFunc("GET /rooms/{room}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		for _, user := range slices.Sorted(maps.Keys(rooms.List(r.PathValue("room")))) {
			fmt.Fprintf(w, "%q\n", user)
		}
	})
	http.HandleFunc("GET /rooms/{room}/{user}", func(w http.ResponseWriter, r *http.Request) {
		session, err := rooms.Enter(r.Context(), r.PathValue("room"), r.PathValue("user"), nil)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		defer session.Leave()
		_ = http.NewResponseController(w).Flush() // an error also ends the request's context
		select {
		case <-r.Context().Done():
		case <-stopping.Done():
		}
	})
	return nil
}

// logRooms logs a join for each user who is in a room, and then all joins and leaves until the node stops. A real service
// would send them to the clients that are connected to this node.
func logRooms(rooms *presence.Roster[[]byte]) error {
	present, changes, err := rooms.FollowAll(context.Background())
	if err != nil {
		return err
	}

	counts := map[string]int{} // Roster.Count may already include changes that have not been logged.
	report := func(room, user string, joined bool) {
		if joined {
			counts[room]++
		} else {
			counts[room]--
		}
		slog.Info("room changed", "room", room, "user", user, "joined", joined, "count", counts[room])
		if counts[room] == 0 {
			delete(counts, room)
		}
	}
	for room, users := range present {
		for user := range users {
			report(room, user, true)
		}
	}
	for e := range changes {
		if e.Kind != gossip.Updated {
			report(e.Room, e.User, e.Kind == gossip.Added)
		}
	}
	return nil
}
