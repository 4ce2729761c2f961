package simhost_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/transport"
)

// repeats runs f n times, alternating between one and two processors, and fails unless all runs are
// the same.
func repeats(t *testing.T, n, hosts int, seed uint64, f func(w *simhost.World)) (first *simhost.Log) {
	t.Helper()
	return repeatsOn(t, 2, n, hosts, seed, f)
}

// repeatsOn is like repeats, but uses up to procs processors. Tests that depend on the order of
// goroutine IDs need a single processor: each processor allocates IDs from its own range, and on a busy
// machine the goroutine that starts the others may move between processors.
func repeatsOn(t *testing.T, procs, n, hosts int, seed uint64, f func(w *simhost.World)) (first *simhost.Log) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for i := range n {
		runtime.GOMAXPROCS(1 + i%procs)
		log := inWorld(t, hosts, seed, f)
		if first == nil {
			first = log
		}
		if first.Hash() != log.Hash() {
			t.Fatalf("seed %d, run %d: %s", seed, i+1, first.Diff(log))
		}
	}
	return first
}

// sink accepts links and records every frame.
func sink(got *[]string) func(r *simhost.Run) error {
	return func(r *simhost.Run) error {
		for {
			l, err := r.Transport().Accept()
			if err != nil {
				return err
			}
			go func() {
				for {
					frame, err := l.Recv()
					if err != nil {
						return
					}
					*got = append(*got, string(frame))
				}
			}()
		}
	}
}

// TestSameCallsRunInOrderOfGoroutines checks goroutines that make the same call at the same
// instant. They take turns in the order in which they were started, and each run is the same.
func TestSameCallsRunInOrderOfGoroutines(t *testing.T) {
	for seed := range uint64(2) {
		var got []string
		var order []int
		repeatsOn(t, 1, 40, 2, seed, func(w *simhost.World) {
			got, order = nil, nil
			w.Host(0).Start(sink(&got))
			client := w.Host(1).Start(func(r *simhost.Run) error {
				var wg sync.WaitGroup
				for k := range 6 {
					wg.Go(func() {
						if _, err := r.Store().Get(r.Context(), "k"); err == nil {
							t.Error("Get of a missing key returns no error")
						}
						order = append(order, k) // no other goroutine is running
						l, err := r.Transport().Dial(r.Context(), simhost.Addr(0))
						if err != nil {
							t.Error(err)
							return
						}
						if err := l.Send(fmt.Append(nil, k)); err != nil {
							t.Error(err)
						}
					})
				}
				wg.Wait()
				return nil
			})
			w.Sleep(time.Second)
			client.Halt()
			w.Host(0).Run().Crash(false)
		})
		slices.Sort(got)
		if want := []string{"0", "1", "2", "3", "4", "5"}; !slices.Equal(got, want) {
			t.Errorf("seed %d: got %q, want %q", seed, got, want)
		}
		if !slices.IsSorted(order) {
			t.Errorf("seed %d: goroutines 0 to 5 have their turns in the order %v", seed, order)
		}
	}
}

// TestCanceledDialsAreDeterministic cancels the contexts of identical dials, before their turn or
// while they wait.
func TestCanceledDialsAreDeterministic(t *testing.T) {
	for seed := range uint64(2) {
		repeatsOn(t, 1, 40, 2, seed, func(w *simhost.World) {
			// The target is silent, so dials fail after a second or when they are canceled.
			client := w.Host(1).Start(func(r *simhost.Run) error {
				w.Host(0).Start(func(r *simhost.Run) error { <-r.Context().Done(); return nil }).Crash(true)
				ctx, cancel := context.WithTimeout(r.Context(), 100*ms)
				defer cancel()
				over, cancelNow := context.WithCancel(r.Context())
				var wg sync.WaitGroup
				for k := range 6 {
					wg.Go(func() {
						c := ctx
						if k%2 == 0 {
							c = over
						}
						_, err := r.Transport().Dial(c, simhost.Addr(0))
						if want := c.Err(); want == nil || !errors.Is(err, want) {
							t.Errorf("dial %d: %v, want %v", k, err, want)
						}
						if err := r.Store().Put(r.Context(), fmt.Sprint(k), nil); err != nil {
							t.Error(err)
						}
					})
				}
				r.Post("cancel", "", "", cancelNow) // runs while all dials are still waiting for their turn
				wg.Wait()
				return nil
			})
			if err := client.Join(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestConcurrentClosesShareTurn checks that concurrent Closes of a link take one turn together, and
// later ones take none.
func TestConcurrentClosesShareTurn(t *testing.T) {
	steps := func(closers, again int) int {
		return repeats(t, 20, 2, 1, func(w *simhost.World) {
			server := w.Host(0).Start(func(r *simhost.Run) error {
				l, err := r.Transport().Accept()
				if err != nil {
					return err
				}
				_, err = l.Recv()
				if !errors.Is(err, transport.ErrClosed) {
					t.Errorf("Recv at the other end: %v", err)
				}
				return nil
			})
			client := w.Host(1).Start(func(r *simhost.Run) error {
				l, err := r.Transport().Dial(r.Context(), simhost.Addr(0))
				if err != nil {
					return err
				}
				var wg sync.WaitGroup
				for range closers {
					wg.Go(func() {
						if err := l.Close(); err != nil {
							t.Error(err)
						}
						if err := l.Send(nil); !errors.Is(err, transport.ErrClosed) {
							t.Errorf("Send after Close: %v", err)
						}
					})
				}
				wg.Wait()
				for range again {
					if err := l.Close(); err != nil {
						t.Error(err)
					}
				}
				return nil
			})
			for _, r := range []*simhost.Run{client, server} {
				if err := r.Join(); err != nil {
					t.Error(err)
				}
			}
		}).Len()
	}
	one := steps(1, 0)
	if got := steps(1, 5); got != one {
		t.Errorf("%d steps with one Close, and %d with five more", one, got)
	}
	if got := steps(4, 0); got != one+3 { // three more Sends
		t.Errorf("%d steps with one Close and Send, and %d with four concurrent ones, want %d", one, got, one+3)
	}
}

// TestPostsKeepOrder checks that posts run in call order, whatever their names and goroutines.
func TestPostsKeepOrder(t *testing.T) {
	for seed := range uint64(8) {
		var got []int
		inWorld(t, 1, seed, func(w *simhost.World) {
			r := w.Host(0).Start(func(r *simhost.Run) error {
				var mu sync.Mutex
				var wg sync.WaitGroup
				calls := 0
				for range 2 {
					wg.Go(func() {
						for range 20 {
							mu.Lock()
							i := calls
							calls++
							r.Post("add", fmt.Sprint("k", i*7%20), "", func() { got = append(got, i) })
							mu.Unlock()
						}
					})
				}
				wg.Wait()
				<-r.Context().Done()
				return nil
			})
			w.Sleep(ms)
			r.Halt()
		})
		if len(got) != 40 || !slices.IsSorted(got) {
			t.Errorf("seed %d: posts 0 to 39 run as %v", seed, got)
		}
	}
}

// TestCommutingPostsAreReproducible checks that concurrent posts whose order their callers cannot observe
// run in the same order, whichever goroutine calls first.
func TestCommutingPostsAreReproducible(t *testing.T) {
	for _, posts := range [][]string{{"register a", "register b", "sync "}, {"add k", "catch up ", "sync "}} {
		var first *simhost.Log
		for shift := range posts {
			var got []string
			log := inWorld(t, 1, 1, func(w *simhost.World) {
				r := w.Host(0).Start(func(r *simhost.Run) error {
					for _, p := range slices.Concat(posts[shift:], posts[:shift]) {
						var wg sync.WaitGroup
						before, after, _ := strings.CutLast(p, " ")
						wg.Go(func() { r.Post(before, after, "", func() { got = append(got, p) }) })
						wg.Wait()
					}
					<-r.Context().Done()
					return nil
				})
				w.Sleep(ms)
				r.Halt()
			})
			first = cmp.Or(first, log)
			if diff := first.Diff(log); diff != "" || !slices.Equal(got, posts) {
				t.Errorf("with %q called first, posts run as %q, want %q; %s", posts[shift], got, posts, diff)
			}
		}
	}
}

// TestCrashBeforeRunBegins checks that a run that crashes before it begins has ended, and that its
// function is never called.
func TestCrashBeforeRunBegins(t *testing.T) {
	inWorld(t, 1, 1, func(w *simhost.World) {
		r := w.Host(0).Start(func(*simhost.Run) error {
			t.Error("the function of the crashed run was called")
			return nil
		})
		r.Crash(false)
		if over, err := r.Ended(); !over || err == nil {
			t.Errorf("after the crash: ended is %v, with the error %v", over, err)
		}
		if err := r.Join(); err == nil {
			t.Error("Join returns no error")
		}
		next := w.Host(0).Start(func(*simhost.Run) error { return nil })
		if err := next.Join(); err != nil || next.Number() != 2 {
			t.Errorf("the next run, of number %d: %v", next.Number(), err)
		}
	})
}

// TestJoinReturnsInOrderOfCalls checks that goroutines in Join continue one after the other, in the
// order of their calls.
func TestJoinReturnsInOrderOfCalls(t *testing.T) {
	for seed := range uint64(4) {
		var got []int
		repeats(t, 20, 1, seed, func(w *simhost.World) {
			got = nil
			r := w.Host(0).Start(func(r *simhost.Run) error {
				<-r.Context().Done()
				return errors.New("over")
			})
			done := make(chan struct{}, 5)
			for i := range 5 {
				w.After(time.Duration(i)*ms, func() {
					r.End()
					if err := r.Join(); err == nil || err.Error() != "over" {
						t.Errorf("Join: %v", err)
					}
					got = append(got, i) // no other goroutine is running
					done <- struct{}{}
				})
			}
			w.Sleep(10 * ms)
			for range 5 {
				<-done
			}
			if w.Host(0).Run() != nil {
				t.Error("the host still runs")
			}
		})
		if !slices.IsSorted(got) || len(got) != 5 {
			t.Errorf("Join returns in the order %v, want 0 to 4", got)
		}
	}
}

// TestFlapStopsAtItsEnd checks that a flapping fault causes no events after its end.
func TestFlapStopsAtItsEnd(t *testing.T) {
	steps := inWorld(t, 2, 1, func(w *simhost.World) {
		w.Schedule(fault.Fault{Kind: fault.Flap, At: ms, For: 100 * ms, Every: 30 * ms, Nodes: []int{0}}, nil)
		w.Sleep(time.Second)
	}).Len()
	if want := 1 + 3 + 1 + 1; steps != want { // the start, the toggles at 31, 61 and 91 ms, the end, and Sleep
		t.Errorf("%d steps, want %d", steps, want)
	}
}

// TestSleepReturnsAfterDueEvents checks that Sleep returns after everything due at that instant:
// timers of package time, zero-delay timers that they start, and their effects on other hosts.
func TestSleepReturnsAfterDueEvents(t *testing.T) {
	for seed := range uint64(4) {
		repeats(t, 20, 2, seed, func(w *simhost.World) {
			var got []string
			note := func(what string) { got = append(got, what) }
			w.Host(1).Start(func(r *simhost.Run) error {
				for range 5 {
					r.Clock().AfterFunc(10*ms, func() { note("other clock") })
				}
				return nil
			})
			w.Host(0).Start(func(r *simhost.Run) error {
				r.Clock().AfterFunc(10*ms, func() { note("clock") })
				tick := time.NewTicker(5 * ms)
				defer tick.Stop()
				for range 2 {
					<-tick.C
				}
				note("ticker")
				now := make(chan struct{})
				time.AfterFunc(0, func() { close(now) })
				<-now
				note("at once")
				if err := r.Store().Put(r.Context(), "k", nil); err != nil {
					t.Error(err)
				}
				note("stored")
				return nil
			})
			second := make(chan int, 2)
			w.After(10*ms, func() { note("after"); w.Sleep(0); second <- len(got) })
			w.After(5*ms, func() { w.Sleep(5 * ms); second <- len(got) })
			w.Sleep(10 * ms)
			if len(got) != 10 {
				t.Errorf("seed %d: at 10ms: %q", seed, got)
			}
			note("slept")
			w.Sleep(0)
			for range 2 {
				if n := <-second; n != 11 {
					t.Errorf("seed %d: a later sleeper saw %d entries, want 11: %q", seed, n, got)
				}
			}
			for i := range 2 {
				if err := w.Host(i).Run().Join(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}
