package conformance_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httptrace"
	"slices"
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
// does not synchronize setFailing, so the suite must omit the check under the race detector.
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
			wantErr := isBroken && how != "after a sleep" && how != "under the lock of the harness" && !race.Enabled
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
	return flakyAdvice(t, flaky)
}

// flakyAdvice runs the outage case with a harness that has only New and Flaky.
func flakyAdvice(t *testing.T, flaky func(*testing.T) (resolver.Resolver, func(bool))) (advice string, err error) {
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
		advice            string
	}{{3, 0, ""}, {3, 1, "3 of 4 addresses"}, {3, 4, "no addresses"}, {100, 0, "Resolve made 100 requests"}} {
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
		if race.Enabled && tt.skipped > 0 {
			tt.advice = "" // no retry succeeds
		}
		if (advice == "") != (tt.advice == "") || !strings.Contains(advice, tt.advice) || err != nil {
			t.Errorf("the case returned %q, %v, want %+v", advice, err, tt)
		}
	}
}

// TestRetryKeepsError checks that the case fails a resolver that returns both addresses and an error.
func TestRetryKeepsError(t *testing.T) {
	needLongChecks(t)
	if race.Enabled {
		t.Skip("-race leaves out this check")
	}
	_, err := resolverAdvice(t, func(request resolver.Func) resolver.Resolver {
		return resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
			addrs, err := request(ctx)
			if err != nil {
				addrs, _ = request(ctx)
			}
			return addrs, err
		})
	})
	if want := "a retry could succeed"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("the case returned %v, want an error with %q", err, want)
	}
}

// TestOutageEndsBetweenSources uses correct resolvers with two sources, such as the A and AAAA records of a name. The first
// source has given up when the second retries. The harness has no Partly, and does not synchronize setFailing.
func TestOutageEndsBetweenSources(t *testing.T) {
	needLongChecks(t)
	for _, how := range []string{"sequential", "concurrent", "second is empty"} {
		t.Run(how, func(t *testing.T) {
			advice, err := flakyAdvice(t, func(*testing.T) (resolver.Resolver, func(bool)) {
				isDown := false
				return resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
					var found [2][]transport.Addr
					first := func() {
						if !isDown {
							found[0] = someAddrs(1)
						}
					}
					second := func() {
						for range 2 {
							if waitFor(ctx, time.Millisecond) && !isDown {
								found[1] = someAddrs(2)[1:]
								return
							}
						}
					}
					if how == "concurrent" {
						var wg sync.WaitGroup
						wg.Go(first)
						second()
						wg.Wait()
					} else {
						first()
						second()
					}

					switch {
					case found[0] == nil && found[1] == nil:
						return nil, errors.Join(errDown, ctx.Err())
					case how == "second is empty":
						return found[0], nil
					}
					return append(found[0], found[1]...), nil
				}), func(isFailing bool) { isDown = isFailing }
			})
			if want := !race.Enabled; err != nil || strings.Contains(advice, "A and AAAA") != want {
				t.Errorf("the case returned %q, %v, want no error, and advice: %t", advice, err, want)
			}
		})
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

func storeAdvice(t *testing.T, name string, h conformance.StoreHarness) (advice string, err error) {
	cases := conformance.StoreCases(h)
	c := cases[slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == name })]
	err = inBubble(t, func(t *testing.T) (err error) {
		advice, err = c.Advice(t, h)
		return err
	})
	return advice, err
}
