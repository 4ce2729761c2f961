package persisttest

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// within returns a context that ends after d.
func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// stallingStore returns a store whose calls of the given method block from the time that stall is closed until thaw is.
func stallingStore(method string, stall, thaw <-chan struct{}) storage.Store {
	return interceptSegments(newJournalStore(), func(called, _ string) error {
		select {
		case <-stall:
			if called == method {
				<-thaw
			}
		default:
		}
		return nil
	})
}

// TestStalledStoreIsAnError blocks each method that a write needs. The status, the log, the counter, the page and the error of a wait
// must say so within a minute, and for as long as its calls block.
func TestStalledStoreIsAnError(t *testing.T) {
	for _, method := range []string{"List", "Put"} {
		t.Run(method, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				stall, thaw := make(chan struct{}), make(chan struct{})
				cfg := nodetest.PersistentConfig(net, 1, stallingStore(method, stall, thaw))
				log := nodetest.RecordLog(&cfg)
				g := start(t, cfg)
				fill(t, g, rewrites, 1)
				close(stall)
				mustAdd(t, g, "kept:0", "v")
				pass(56 * time.Second)

				want := "Store." + method + ` of "gossip.`
				if err := g.Status().StoreError; err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("StoreError = %v, want one that contains %s", err, want)
				}
				if err := g.WaitStored(within(t, time.Second)); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("WaitStored = %v, want an error that contains %s", err, want)
				}
				if len(log.Records("failed to persist entries", slog.LevelError)) == 0 {
					t.Errorf("the log has no error:\n%s", log)
				}
				request, page := httptest.NewRequest("GET", "http://localhost/", nil), httptest.NewRecorder()
				request.RemoteAddr = "127.0.0.1:5000"
				inspect.Handler(g, &inspect.Options{Private: true}).ServeHTTP(page, request)
				if !strings.Contains(page.Body.String(), "the store has stalled") {
					t.Errorf("the page does not show the stall:\n%s", page.Body)
				}
				before := g.Stats().StoreErrors
				pass(5 * time.Minute) // the window of the alert
				during := g.Stats().StoreErrors
				if before == 0 || during == before {
					t.Errorf("StoreErrors went from %d to %d, want it to keep rising", before, during)
				}

				close(thaw)
				pass(5 * time.Minute)
				if n, err := g.Stats().StoreErrors, g.Status().StoreError; n != during || err != nil || log.Count("store recovered") != 1 {
					t.Errorf("after the call has returned, StoreErrors = %d and StoreError = %v; want %d, nil and a line in the log:\n%s", n, err, during, log)
				}
			})
		})
	}
}

// TestStalledDeleteIsReported blocks every Delete. The node must keep storing, but the log and the counter must show the stall.
func TestStalledDeleteIsReported(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		stall, thaw := make(chan struct{}), make(chan struct{})
		defer close(thaw)
		cfg := nodetest.PersistentConfig(net, 1, stallingStore("Delete", stall, thaw))
		log := nodetest.RecordLog(&cfg)
		g := start(t, cfg)
		close(stall)
		fill(t, g, rewrites, rewrites.to)
		for range 3 {
			before := g.Stats().StoreErrors
			pass(5 * time.Minute) // the window of the alert
			if after := g.Stats().StoreErrors; after == before {
				t.Errorf("StoreErrors has stayed at %d, want it to keep rising", after)
			}
			nodetest.Must(t, g.Put(within(t, 2*time.Minute), "kept:0", []byte("v"), &gossip.WriteOptions{Stored: true}))
		}
		if log.Count("the store has stalled: Store.Delete") == 0 {
			t.Errorf("the log does not name the call:\n%s", log)
		}
	})
}

// TestSlowWriteIsNoError checks that a write of several minutes is not overdue while its calls return.
func TestSlowWriteIsNoError(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		delay := time.Duration(0)
		g := start(t, nodetest.PersistentConfig(net, 1, interceptSegments(newJournalStore(), func(string, string) error {
			time.Sleep(delay)
			return nil
		})))
		delay = 29 * time.Second
		nodetest.Must(t, g.Put(t.Context(), "kept:k", nil, &gossip.WriteOptions{Stored: true}))
		delay = 0
		if n := g.Stats().StoreErrors; n != 0 {
			t.Errorf("StoreErrors = %d, want 0", n)
		}
	})
}

// TestStallOnManualClock advances a manual clock during a call. That is a stall only if the call also lasts in real time.
func TestStallOnManualClock(t *testing.T) {
	for lasts, wantErrors := range map[time.Duration]uint64{100 * time.Millisecond: 0, 2 * time.Second: 1} {
		bubble(t, func(t *testing.T, _ *gossiptest.Network) {
			clk := gossiptest.NewClock(time.Time{})
			stall, thaw := make(chan struct{}), make(chan struct{})
			cfg := nodetest.PersistentConfig(gossiptest.NewNetwork(clk, nil), 1, stallingStore("Put", stall, thaw))
			cfg.Clock = clk
			g := start(t, cfg)
			close(stall)
			mustAdd(t, g, "kept:k", "v")
			for range 10 {
				pass(0)
				clk.Advance(31 * time.Second)
			}
			pass(lasts)
			if n := min(g.Stats().StoreErrors, 1); n != wantErrors {
				t.Errorf("after a call of %v, StoreErrors = %d, want %d", lasts, n, wantErrors)
			}
			close(thaw)
		})
	}
}
