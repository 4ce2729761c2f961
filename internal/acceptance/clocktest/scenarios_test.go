package clocktest_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// scenarios returns the operations that move the clock themselves, and check what has happened by then.
func scenarios() []operation {
	all := []operation{
		{name: "StartOnHost", prepare: direct(func(ctx context.Context, e *cluster) error {
			cfg := grapevine.Config{Cluster: "c", Host: gossiptest.NetworkHost(e.t, e.network), WaitReady: true}
			return must(grapevine.Start(ctx, cfg)).CheckReady()
		})},
		{name: "Expiry", prepare: direct(func(ctx context.Context, e *cluster) error {
			var isReported atomic.Bool
			watch(ctx, e.b, "^typed$", gossip.Expired, &isReported)
			check(typedKey().Put(ctx, e.a, 1, nil))
			return errors.Join(
				e.after(3*time.Second-time.Millisecond, "the entry is kept", func() bool { return has(e.b, "typed") }),
				e.after(time.Millisecond, "the entry has expired", func() bool { return !has(e.a, "typed") }),
				e.after(time.Second, "the expiry is reported", isReported.Load))
		})},
		{name: "StaysHealthy", prepare: direct(func(ctx context.Context, e *cluster) error {
			check(e.a.Put(ctx, "ephemeral", nil, &gossip.WriteOptions{Ephemeral: true, TTL: 3 * time.Second}))
			must(e.a.Announce(ctx, "announced", nil))
			return e.after(10*time.Second, "members and entries stay", func() bool {
				return countAlive(e.b) == 3 && has(e.b, "ephemeral") && has(e.b, "announced")
			})
		})},
		{name: "Partition", prepare: direct(func(_ context.Context, e *cluster) error {
			e.advance(time.Second)
			e.isolateA()
			err := e.after(15*time.Second, "the node has failed", func() bool { return len(e.b.Members()) == 2 })
			e.network.Heal()
			return errors.Join(err, e.after(10*time.Second, "the node is back", func() bool { return countAlive(e.b) == 3 }))
		})},
		{name: "Restart", prepare: direct(func(ctx context.Context, e *cluster) error {
			check(e.b.Put(ctx, "p:k", nil, &gossip.WriteOptions{Stored: true}))
			check(errors.Join(e.a.Close(), e.b.Close(), e.c.Close()))
			b, a := e.start("b"), e.start("a")
			return e.after(8*time.Second, "the entry is restored", func() bool { return has(b, "p:k") && has(a, "p:k") })
		})},
		{name: "CounterExpires", prepare: direct(func(_ context.Context, e *cluster) error {
			a, b := must(counter.NewExpiring(e.a.Gossip, "n", 3*time.Second)), must(counter.New(e.b.Gossip, "n"))
			a.Add(1)
			return errors.Join(
				e.after(2*time.Second, "the addition counts", func() bool { return b.Value() == 1 }),
				e.after(4*time.Second, "the counter has expired", func() bool { return a.Value()+b.Value() == 0 }))
		})},
		{name: "CounterReset", prepare: direct(func(ctx context.Context, e *cluster) error {
			a, b := must(counter.New(e.a.Gossip, "n")), must(counter.New(e.b.Gossip, "n"))
			a.Add(5)
			check(a.Delete(ctx))
			a.Add(1)
			return e.after(2*time.Second, "the counter restarts at zero", func() bool { return b.Value() == 1 })
		})},
		{name: "PresenceEnds", prepare: direct(func(ctx context.Context, e *cluster) error {
			a, b := rosterOf(e.a), rosterOf(e.b)
			session := must(a.Enter(ctx, "room", "u", 1))
			err := e.after(time.Second, "the user has entered", func() bool { return b.Count("room") == 1 })
			session.Leave()
			return errors.Join(err, e.after(5*time.Second, "the user has left", func() bool { return b.Count("room") == 0 }))
		})},
		{name: "LimiterHandler", prepare: direct(retryAfterRejection)},
		{name: "Takeover", prepare: direct(func(ctx context.Context, e *cluster) error {
			hasValue := func(want string) func() bool {
				return func() bool {
					got, _ := e.c.GetInfo("k")
					return string(got) == want
				}
			}
			must(e.a.Announce(ctx, "k", []byte("old")))
			must(e.b.WaitFor(ctx, "k", nil))
			withdraw := must(e.b.Announce(ctx, "k", []byte("new")))
			err := e.after(2*time.Second, "the key has the latest value", hasValue("new"))
			var wasDeleted atomic.Bool
			watch(ctx, e.c, "^k$", gossip.Deleted, &wasDeleted)
			withdraw()
			return errors.Join(err,
				e.after(4*time.Second, "the key is taken over", hasValue("old")),
				e.after(0, "the key was never absent", func() bool { return !wasDeleted.Load() }))
		})},
	}
	for i := range all {
		all[i].drive = scripted
		all[i].only = func(c cell) bool { return c.context == mockDeadline } // the other rows cover the kinds of context
	}
	return all
}

// TestHoursInOneStep checks the manual's advice on passing hours.
func TestHoursInOneStep(t *testing.T) {
	e := newCluster(t, cell{kitClock, noDeadline})
	e.handle(answer)
	must(e.a.Announce(t.Context(), "announced", nil))
	check(e.a.Put(t.Context(), "lease", nil, &gossip.WriteOptions{TTL: time.Hour}))
	e.advance(time.Second)

	e.kit.Advance(3 * time.Hour)
	e.advance(5 * time.Second)
	if countAlive(e.b) != 3 || !has(e.b, "announced") {
		t.Errorf("%d members are alive, and the announced key exists: %v; want 3 and true", countAlive(e.b), has(e.b, "announced"))
	}
	if has(e.b, "lease") {
		t.Error("the lease has not expired")
	}
	if got := standStill(e, e.query, generous); got != succeeds {
		t.Errorf("Query: got %s, want %s", got, succeeds)
	}
}

// after advances the clock by d, and returns an error unless the condition is true.
func (e *cluster) after(d time.Duration, condition string, isTrue func() bool) error {
	e.advance(d)
	if !isTrue() {
		return errors.New("not true: " + condition)
	}
	return nil
}

// watch sets seen when n reports an event of the given kind.
func watch(ctx context.Context, n *grapevine.Node, pattern string, kind gossip.EventKind, seen *atomic.Bool) {
	events := must(n.Watch(ctx, pattern, nil))
	go func() {
		for event := range events {
			seen.CompareAndSwap(false, event.Kind == kind)
		}
	}()
}

// retryAfterRejection checks that the headers of a rate limiter's response follow the node's clock.
func retryAfterRejection(_ context.Context, e *cluster) error {
	limiter := must(ratelimit.New(e.a.Gossip, "l", 10, 4*time.Second))
	handler := ratelimit.Handler(limiter, func(*http.Request) string { return "x" }, http.NotFoundHandler())
	get := func() *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		return w
	}
	for range 10 {
		get()
	}
	header := get().Header()
	reset, _ := strconv.ParseInt(header.Get("X-RateLimit-Reset"), 10, 64)
	if left := reset - e.now().Unix(); left < 1 || left > 2 || header.Get("Retry-After") != "1" {
		return fmt.Errorf("the headers %v", header)
	}
	return e.after(limiter.Delay("x", 1), "a request is admitted", func() bool { return get().Code != http.StatusTooManyRequests })
}
