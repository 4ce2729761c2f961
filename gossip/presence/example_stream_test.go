package presence_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/grapevine-go/grapevine/gossip/presence"
)

// stream runs serve for a client that receives server-sent events.
func stream(w http.ResponseWriter, r *http.Request, rooms *presence.Roster[profile], room, user string) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	messages, done := make(chan any), make(chan error, 1)
	go func() {
		done <- serve(ctx, rooms, room, user, func(m any) {
			select {
			case messages <- m:
			case <-ctx.Done():
			}
		})
	}()
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx holds the events back
	for {
		select {
		case m := <-messages:
			data, _ := json.Marshal(m) // cannot fail for a profile
			fmt.Fprintf(w, "data: %s\n\n", data)
		case <-time.After(15 * time.Second):
			fmt.Fprint(w, ": heartbeat\n\n")
		case err := <-done:
			return err
		}
		if err := http.NewResponseController(w).Flush(); err != nil {
			return err
		}
	}
}
