package inspect

import (
	"context"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// TestCanceledRequestStopsWaiting cancels a request that is waiting for another request to finish.
func TestCanceledRequestStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, err := gossip.New(nodetest.Seeded(t, gossip.Config{NodeID: 1, Transport: gossiptest.NewNetwork(nil, nil).Listen("a")}))
		if err != nil {
			t.Fatal(err)
		}
		h := Handler(g, nil).(*handler)
		h.turn <- struct{}{} // simulate another request in progress
		ctx, cancel := context.WithCancel(t.Context())
		w, done := httptest.NewRecorder(), false
		go func() {
			h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
			done = true
		}()
		synctest.Wait()
		if done {
			t.Error("two requests read entries at the same time")
		}
		cancel()
		synctest.Wait()
		if !done || w.Body.Len() > 0 {
			t.Errorf("the request ended: %t, with %d bytes; want true and 0", done, w.Body.Len())
		}
	})
}
