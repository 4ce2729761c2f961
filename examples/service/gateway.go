package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// requestTime bounds a long poll and the wait for a confirmation. It is shorter than the time that run gives a request.
const requestTime = 10 * time.Second

// serveGateway adds the routes that use the recipes in presence.go, blocklist.go, limits.go and flags.go. A real service
// would authenticate the users, and serve the routes that change anything on a private port.
func serveGateway(node *grapevine.Node) error {
	limiter, err := limitTenants(node)
	if err != nil {
		return err
	}
	checkFresh, err := confirmFlags(node)
	if err != nil {
		return err
	}
	// handle adds a route that answers 503 if f fails.
	handle := func(pattern string, f func(http.ResponseWriter, *http.Request) error) {
		http.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			ctx, cancel := context.WithTimeout(r.Context(), requestTime)
			defer cancel()
			if err := f(w, r.WithContext(ctx)); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			}
		})
	}
	handle("GET /poll/{user}", func(w http.ResponseWriter, r *http.Request) error {
		switch user := r.PathValue("user"); {
		case isBlocked(node, user):
			http.Error(w, "blocked", http.StatusForbidden)
		case !limiter.Allow(user):
			http.Error(w, "too many requests", http.StatusTooManyRequests)
		default:
			return whileOnline(r.Context(), node, user, node.Addr(), func() { <-r.Context().Done() })
		}
		return nil
	})
	handle("GET /online/{user}", func(w http.ResponseWriter, r *http.Request) error {
		if server, ok := whereIs(node, r.PathValue("user")); ok {
			fmt.Fprintln(w, server)
		} else {
			http.Error(w, "offline", http.StatusNotFound)
		}
		return nil
	})
	handle("PUT /blocked/{user}", func(_ http.ResponseWriter, r *http.Request) error {
		return block(r.Context(), node, r.PathValue("user"))
	})
	handle("DELETE /blocked/{user}", func(_ http.ResponseWriter, r *http.Request) error {
		return unblock(r.Context(), node, node, r.PathValue("user"))
	})
	handle("PUT /limits/{user}/{perMinute}", func(w http.ResponseWriter, r *http.Request) error {
		perMinute, err := strconv.ParseUint(r.PathValue("perMinute"), 10, 32)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return nil
		}
		return tenantLimits.For(r.PathValue("user")).Put(r.Context(), node, uint32(perMinute), nil)
	})
	handle("PUT /flags/{name}/{value}", func(w http.ResponseWriter, r *http.Request) error {
		confirmed, err := setFlag(r.Context(), node, flagPrefix+r.PathValue("name"), []byte(r.PathValue("value")))
		if err != nil {
			return fmt.Errorf("confirmed by only %d members: %w", len(confirmed), err)
		}
		fmt.Fprintln(w, "confirmed by", len(confirmed))
		return nil
	})
	handle("GET /flags/{name}", func(w http.ResponseWriter, r *http.Request) error {
		check := checkFresh
		if !r.URL.Query().Has("fresh") { // For most flags, a stale value is better than none.
			check = func() error { return nil }
		}
		value, err := freshFlag(node, check, flagPrefix+r.PathValue("name"))
		if errors.Is(err, gossip.ErrNotFound) {
			http.Error(w, "not set", http.StatusNotFound)
			return nil
		}
		if err == nil {
			w.Header().Set("Content-Type", "text/plain")
			fmt.Fprintf(w, "%s\n", value)
		}
		return err
	})
	handle("DELETE /instances/{id}", func(w http.ResponseWriter, r *http.Request) error {
		id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return nil
		}
		if err = removeInstance(r.Context(), node, gossip.NodeID(id)); errors.Is(err, gossip.ErrNotFound) {
			http.Error(w, "not on the roll", http.StatusNotFound)
			return nil
		}
		return err
	})
	serveRooms(node)
	return nil
}

// serveRooms adds the routes for rooms. It logs the joins and leaves, which a real service would send to the clients that are
// connected to this node.
func serveRooms(node *grapevine.Node) {
	// The HTTP server's Shutdown waits for requests, so those that stay in a room must end on the same signals.
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	var rooms roster
	go func() { // ends when the node stops
		defer stop()
		if node.WaitReady(stopping) != nil {
			return
		}
		err := rooms.follow(context.Background(), node, func(c roomChange) {
			slog.Info("room changed", "room", c.room, "user", c.user, "joined", c.joined, "count", rooms.count(c.room))
		})
		if err != nil {
			slog.Error("cannot follow the rooms", "err", err)
		}
	}()
	http.HandleFunc("GET /rooms/{room}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		for _, user := range rooms.users(r.PathValue("room")) {
			fmt.Fprintf(w, "%q\n", user)
		}
	})
	http.HandleFunc("GET /rooms/{room}/{user}", func(w http.ResponseWriter, r *http.Request) {
		leave, err := enterRoom(r.Context(), node, r.PathValue("room"), r.PathValue("user"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		defer leave()
		_ = http.NewResponseController(w).Flush() // an error also ends the request's context
		select {
		case <-r.Context().Done():
		case <-stopping.Done():
		}
	})
}
