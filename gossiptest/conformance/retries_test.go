package conformance_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

func needLongChecks(t *testing.T) {
	if testing.Short() {
		t.Skip("-short leaves out this check")
	}
}

func waitFor(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// TestRetryOfStore uses stores that try each Put twice. The broken ones send the rest of a consumed body. The harness
// does not synchronize setFailing, so the race detector checks that the suite does.
func TestRetryOfStore(t *testing.T) {
	needLongChecks(t)
	for _, how := range []string{"immediately", "after a timer", "with a derived context", "after a sleep", "under the lock of the harness"} {
		for _, isBroken := range []bool{false, true} {
			h := baseStores(nil)
			flaky := h.Flaky
			h.Flaky = func(t *testing.T, dir string) (storage.Store, func(bool)) {
				s, _ := flaky(t, dir)
				var mu sync.Mutex
				lock := func() (unlock func()) {
					if how != "under the lock of the harness" {
						return func() {}
					}
					mu.Lock()
					return mu.Unlock
				}
				isDown := false
				send := func(ctx context.Context, key string, body io.Reader) error {
					httptrace.ContextClientTrace(ctx) // as net/http does
					value, _ := io.ReadAll(body)
					if isDown {
						return errDown
					}
					return s.Put(context.Background(), key, value)
				}
				put := func(ctx context.Context, key string, value []byte) error {
					defer lock()()
					request := ctx
					switch how {
					case "with a derived context":
						derived, cancel := context.WithTimeout(ctx, time.Second)
						defer cancel()
						request = derived
					case "after a timer", "after a sleep":
						request = context.Background()
					}
					body := bytes.NewReader(value)
					if send(request, key, body) == nil {
						return nil
					}
					switch how {
					case "after a timer":
						waitFor(ctx, 10*time.Millisecond)
					case "after a sleep":
						time.Sleep(10 * time.Millisecond)
					}
					if !isBroken {
						body.Reset(value)
					}
					return send(request, key, body)
				}
				return &gossipfake.Store{Base: s, PutFunc: put}, func(isFailing bool) {
					defer lock()()
					isDown = isFailing
				}
			}
			advice, err := storeAdvice(t, "outage", h)
			wantAdvice := isBroken && how == "after a sleep" && !race.Enabled
			wantErr := isBroken && how != "after a sleep" && how != "under the lock of the harness"
			if (advice != "") != wantAdvice || (err != nil) != wantErr || wantErr && !strings.Contains(err.Error(), "retry") {
				t.Errorf("retry %s, broken: %t: the case returned %q, %v, want advice: %t, an error: %t", how, isBroken, advice, err, wantAdvice, wantErr)
			}
		}
	}
}

// resolverAdvice runs the outage case on a resolver whose requests look like those of net/http, and take a millisecond.
func resolverAdvice(t *testing.T, newResolver func(request resolver.Func) resolver.Resolver) (advice string, err error) {
	flaky := func(*testing.T) (resolver.Resolver, func(bool)) {
		var isDown atomic.Bool
		return newResolver(func(ctx context.Context) ([]transport.Addr, error) {
			if trace := httptrace.ContextClientTrace(ctx); trace != nil && trace.GetConn != nil {
				trace.GetConn("registry")
			}
			if !waitFor(ctx, time.Millisecond) {
				return nil, ctx.Err()
			}
			if isDown.Load() {
				return nil, errDown
			}
			return someAddrs(4), nil
		}), isDown.Store
	}
	h := conformance.ResolverHarness{Flaky: flaky, New: func(t *testing.T) resolver.Resolver { r, _ := flaky(t); return r }}
	err = inBubble(t, func(t *testing.T) (err error) {
		advice, err = conformance.ResolverAdvice(t, h)
		return err
	})
	return advice, err
}

func TestRetryOfResolver(t *testing.T) {
	needLongChecks(t)
	for _, tt := range []struct {
		attempts, skipped int // A retry skips the addresses that the failed attempt has consumed.
		advice, err       string
	}{{3, 0, "", "<nil>"}, {3, 1, "", "a retry could succeed"}, {100, 0, "Resolve made 100 requests", "<nil>"}} {
		advice, err := resolverAdvice(t, func(request resolver.Func) resolver.Resolver {
			return resolver.Func(func(ctx context.Context) (addrs []transport.Addr, err error) {
				for i := range tt.attempts {
					if addrs, err = request(ctx); err == nil {
						return addrs[i*tt.skipped:], nil
					}
				}
				return nil, err
			})
		})
		if (advice == "") != (tt.advice == "") || !strings.Contains(advice, tt.advice) || !strings.Contains(fmt.Sprint(err), tt.err) {
			t.Errorf("the case returned %q, %v, want %+v", advice, err, tt)
		}
	}
}

func TestBackoffOfWatch(t *testing.T) {
	needLongChecks(t)
	for _, how := range []string{"returns the error", "backs off", "always polls often", "retries immediately"} {
		advice, err := resolverAdvice(t, func(request resolver.Func) resolver.Resolver {
			return &gossipfake.Resolver{ResolveFunc: request, WatchFunc: func(ctx context.Context, _ func()) error {
				for delay := time.Millisecond; ctx.Err() == nil; {
					switch _, err := request(ctx); {
					case how == "always polls often":
					case err == nil:
						waitFor(ctx, time.Minute)
					case how == "returns the error":
						return err
					case how == "backs off":
						waitFor(ctx, delay)
						delay *= 2
					}
				}
				return ctx.Err()
			}}
		})
		if want := how == "retries immediately"; err != nil || (advice != "") != want {
			t.Errorf("for a Watch that %s, the case returned %q, %v, want no error, and advice: %t", how, advice, err, want)
		} else if want {
			wantRule(t, errors.New(advice), "A resolver that retries", "../../resolver/resolver.go")
		}
	}
}

func TestReadinessIsListedAsUnchecked(t *testing.T) {
	list, err := conformance.ResolverGaps(t, baseResolvers(nil), "answer")
	if want := "instances that are not ready"; err != nil || !strings.Contains(list, want) {
		t.Errorf("the case returned %v, and its list has no %q:\n%s", err, want, list)
	}
}
