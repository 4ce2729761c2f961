package server

import (
	"context"
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// watchTopic watches the topic "t" for the given time, and returns the lines that it has received.
func (d *daemon) watchTopic(query string, duration time.Duration) (lines []api.Event) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), duration)
	defer cancel()
	resp, err := d.send(ctx, "GET /v1/watch-events?topic=t&"+query, "")
	if err != nil || resp.StatusCode != http.StatusOK || resp.Header.Get(api.HeaderWarning) != "" {
		d.t.Fatalf("watch with %s: %v, %v, want status 200 and no warning", query, resp, err)
	}
	defer resp.Body.Close()
	for values := json.NewDecoder(resp.Body); ; {
		var e api.Event
		if values.Decode(&e) != nil {
			return lines
		}
		lines = append(lines, e)
	}
}

func TestQuietTopic(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		if lines := a.watchTopic("positions=true", 70*time.Second); len(lines) != 1 || lines[0].Event != "started" {
			t.Errorf("a watch that has not asked for progress receives %+v, want only its start", lines)
		}
		minutes := 31
		if testing.Short() {
			minutes = 2
		}
		lines := a.watchTopic("progress=true", time.Duration(minutes)*time.Minute+time.Second)
		first, last := lines[0], lines[len(lines)-1]
		if n := len(lines); n < minutes+1 || n > minutes+3 || first.Event != "started" || last.Event != "progress" {
			t.Fatalf("a watch receives %d lines in %d minutes, from %+v to %+v, want its start and progress every minute",
				n, minutes, first, last)
		}
		a.want("POST /v1/event?topic=t", "v", http.StatusOK, "")
		if got := b.watchTopic("from="+last.Position, 5*time.Second); len(got) != 1 || got[0].Text != "v" {
			t.Errorf("a watch from the last position receives %+v, want only the event", got)
		}
		if testing.Short() {
			return // the first position is not old enough for a gap
		}
		if got := b.watchTopic("from="+first.Position, 5*time.Second); len(got) == 0 || got[0].Reason != "untracked" {
			t.Errorf("a watch from the first position receives %+v, want an untracked gap", got)
		}
	})
}

func TestGapNamesSenderThatHasLeft(t *testing.T) {
	withPair(t, nil, func(t *testing.T, _ *gossiptest.Network, a, b *daemon) {
		for range 3 {
			if err := events.For(a.Node).Publish(t.Context(), "t", nil, &events.Options{Capacity: 1}); err != nil {
				t.Fatal(err)
			}
		}
		a.stop()
		settle()
		got := b.watchTopic("replay=true", time.Second)
		if len(got) == 0 || got[0].Missed != 2 || got[0].Node != "a" || got[0].NodeID != uint64(a.Node.GetNodeID()) {
			t.Errorf("a watch receives %+v, want a gap of 2 events from a", got)
		}
	})
}
