package server

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// serveStream serves a stream that yields 1, is quiet for 100 seconds, and yields 2.
func serveStream(w http.ResponseWriter) {
	h := streamHandler(func(r *http.Request) (iter.Seq[int], error) {
		return func(yield func(int) bool) {
			ctx, cancel := context.WithTimeout(r.Context(), 100*time.Second)
			defer cancel()
			if yield(1) {
				<-ctx.Done()
				yield(2)
			}
		}, nil
	})
	newClients(ClientLimits{}).track(h).ServeHTTP(w, httptest.NewRequest("GET", "/v1/watch", nil))
}

// A flushRecorder records the longest time between flushes, and fails them once isBroken returns true.
type flushRecorder struct {
	*httptest.ResponseRecorder
	last     time.Time
	longest  time.Duration
	isBroken func() bool
}

func (f *flushRecorder) FlushError() error {
	f.last, f.longest = time.Now(), max(f.longest, time.Since(f.last))
	if f.isBroken() {
		return errors.New("broken pipe")
	}
	return nil
}

func TestStreamHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &flushRecorder{ResponseRecorder: httptest.NewRecorder(), last: time.Now(), isBroken: func() bool { return false }}
		serveStream(w)
		if got, want := w.Body.String(), "1\n      2\n"; got != want {
			t.Errorf("the stream is %q, want %q", got, want)
		}
		if w.longest != 15*time.Second {
			t.Errorf("the stream is silent for %v, want 15s", w.longest)
		}
		if got := w.Header().Get("X-Accel-Buffering"); got != "no" {
			t.Errorf("X-Accel-Buffering = %q, want no", got)
		}
	})
}

func TestStreamEndsWhenHeartbeatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		serveStream(&flushRecorder{ResponseRecorder: httptest.NewRecorder(), isBroken: func() bool { return time.Since(start) > 0 }})
		if got := time.Since(start); got != 15*time.Second {
			t.Errorf("the stream to a disconnected client ends after %v, want 15s", got)
		}
	})
}

func TestHeartbeatsAsNewlines(t *testing.T) {
	for target, want := range map[string]string{"/v1/watch": "    1\n", "/v1/watch?newlines=true": "\n\n\n\n1\n"} {
		synctest.Test(t, func(t *testing.T) {
			h := streamHandler(func(*http.Request) (iter.Seq[int], error) {
				return func(yield func(int) bool) {
					time.Sleep(time.Minute + time.Second)
					yield(1)
				}, nil
			})
			w := httptest.NewRecorder()
			newClients(ClientLimits{}).track(h).ServeHTTP(w, httptest.NewRequest("GET", target, nil))
			if got := w.Body.String(); got != want {
				t.Errorf("GET %s = %q, want %q", target, got, want)
			}
		})
	}
}
