package gossiptest_test

import (
	"context"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// saver holds a lock during a slow write to its store.
type saver struct {
	h  *gossiptest.Host
	mu sync.Mutex
}

func (s *saver) save(ctx context.Context, key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.h.Store().Put(ctx, key, nil)
}

func (s *saver) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.save(ctx, "a") })
	wg.Go(func() { _ = s.save(ctx, "b") })
	wg.Wait()
	<-ctx.Done()
	return nil
}

// TestHangNamesHolder checks that the report shows the goroutine waiting for the mutex, then those
// that may hold it, the rule, and how to reproduce the hang.
func TestHangNamesHolder(t *testing.T) {
	const child = "GOSSIPTEST_HANGS_IN_STORE"
	if os.Getenv(child) != "" {
		gossiptest.RunWithShortHangTimeout(t, func(s *gossiptest.Sim) {
			gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *saver { return &saver{h: h} })
			s.RunFor(time.Second)
		})
		return
	}
	text, code := gossiptest.Again(t, child+"=1")
	if code != 2 {
		t.Fatalf("the process ends with %d:\n%s", code, text)
	}
	waits, holds, ok := strings.Cut(text, "These goroutines are blocked and may hold the mutex:")
	if !ok || strings.Count(waits, "\ngoroutine ") != 1 || !strings.Contains(waits, "sync.Mutex.Lock") || !strings.Contains(waits, "Do not hold a mutex while") {
		t.Errorf("want one waiting goroutine and the rule:\n%s", waits)
	}
	if !strings.Contains(holds, "Store.Put") || !strings.Contains(holds, "(*saver).save") || !strings.Contains(holds, "replay: GOSSIPTEST_SEED=") {
		t.Errorf("want the holder and the command to reproduce:\n%s", holds)
	}
}

// A bystander is an application that does nothing.
type bystander struct{}

func (bystander) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// A preview ends the goroutine that creates the first node, which here leaves a mutex locked.
func TestHangInPreviewNamesRemedy(t *testing.T) {
	const child = "GOSSIPTEST_HANGS_IN_PREVIEW"
	if os.Getenv(child) != "" {
		gossiptest.RunWithShortHangTimeout(t, func(s *gossiptest.Sim) {
			var mu sync.Mutex
			s.Cleanup(func() {
				mu.Lock()
				defer mu.Unlock()
			})
			gossiptest.NewCluster(s, 1, func(*gossiptest.Host) bystander { return bystander{} })
			gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) *gossip.Gossip {
				mu.Lock()
				g, _ := gossip.New(h.Config()) // a nil node would fail the run
				mu.Unlock()
				return g
			})
		})
		return
	}
	if text, _ := gossiptest.Again(t, child+"=1"); !strings.Contains(text, "Config.Setup") {
		t.Errorf("want the remedy:\n%s", text)
	}
}

func TestSlowCheckerIsNamed(t *testing.T) {
	shortrun.Skip(t, "spins in a child process")
	const child = "GOSSIPTEST_HANGS_IN_CHECK"
	if os.Getenv(child) != "" {
		gossiptest.RunWithShortHangTimeout(t, func(s *gossiptest.Sim) {
			gossiptest.NewHistory(s).Check(func([]gossiptest.Operation) bool {
				for {
					runtime.Gosched()
				}
			})
		})
		return
	}
	if text, _ := gossiptest.Again(t, child+"=1"); !strings.Contains(text, "History.Check is too slow") {
		t.Errorf("want advice about the checker:\n%s", text)
	}
}

// holder holds a lock as long as it runs.
type holder struct{ mu sync.Mutex }

func (h *holder) peek() {
	h.mu.Lock()
	defer h.mu.Unlock()
}

func (h *holder) Run(ctx context.Context) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	<-ctx.Done()
	return nil
}

// TestHangOfTestNamesHolder checks that the report also names the holder of a mutex when the waiter is the test
// function, which belongs to no host.
func TestHangOfTestNamesHolder(t *testing.T) {
	const child = "GOSSIPTEST_HANGS_IN_TEST"
	if os.Getenv(child) != "" {
		gossiptest.RunWithShortHangTimeout(t, func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, 1, func(*gossiptest.Host) *holder { return new(holder) })
			s.At(time.Second, c.App(0).peek)
			s.RunFor(time.Minute)
		})
		return
	}
	text, _ := gossiptest.Again(t, child+"=1")
	_, holds, ok := strings.Cut(text, "These goroutines are blocked and may hold the mutex:")
	if !ok || !strings.Contains(holds, "(*holder).Run") {
		t.Errorf("want the holder:\n%s", text)
	}
}

// signal is created outside any run, like a channel that a library keeps in a package variable.
var signal = make(chan struct{})

// TestHangNamesCreator checks that, for a goroutine blocked on a channel from outside the bubble, the report shows
// the goroutine's creator and suggests the runtime overlay.
func TestHangNamesCreator(t *testing.T) {
	const child = "GOSSIPTEST_HANGS_OUTSIDE"
	if os.Getenv(child) != "" {
		gossiptest.RunWithShortHangTimeout(t, func(s *gossiptest.Sim) {
			go func() {
				select {
				case <-signal:
				case <-s.Context().Done():
				}
			}()
			s.RunFor(time.Second)
		})
		return
	}
	text, _ := gossiptest.Again(t, child+"=1")
	_, starter, ok := strings.Cut(text, "It was started by this goroutine:\n\ngoroutine ")
	if !ok || !strings.Contains(starter, "gossiptest.(*Sim).RunFor(") || !strings.Contains(text, "in a package variable") || !strings.Contains(text, "gossiptest/locks") {
		t.Errorf("want the starter and the overlay:\n%s", text)
	}
}

// TestHangShowsEarlierPanic checks that the report of a hang shows the panic that left a mutex
// locked.
func TestHangShowsEarlierPanic(t *testing.T) {
	const child = "GOSSIPTEST_HANGS_AFTER_PANIC"
	if os.Getenv(child) != "" {
		gossiptest.RunWithShortHangTimeout(t, func(s *gossiptest.Sim) {
			var mu sync.Mutex
			s.At(time.Second, func() {
				mu.Lock()
				panic("no orders")
			})
			var wg sync.WaitGroup
			wg.Go(func() {
				time.Sleep(2 * time.Second)
				mu.Lock()
			})
			wg.Wait()
		})
		return
	}
	text, code := gossiptest.Again(t, child+"=1")
	if code != 2 {
		t.Fatalf("the process ends with %d:\n%s", code, text)
	}
	for _, part := range []string{"sync.Mutex.Lock", "\nThe run failed before it hung.", ": at 1s: ", " panics: no orders\n", "run_hang_test.go:"} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// stuck waits until its host stops, in one goroutine on n0 and n2, and in two on n1.
type stuck struct{ h *gossiptest.Host }

func (s *stuck) await(ctx context.Context) { <-ctx.Done() }

func (s *stuck) Run(ctx context.Context) error {
	if s.h.Index() == 1 {
		go s.await(ctx)
	}
	s.await(ctx)
	return nil
}

// TestConvergedNamesWaits checks that the report shows where the goroutines of the diverging host are blocked.
func TestConvergedNamesWaits(t *testing.T) {
	text := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *stuck { return &stuck{h} })
		c.Converged(time.Second, func(a *stuck) any { return a.h.Index() == 1 })
	})
	want := "  the goroutines of n1 are blocked in: gossiptest_test.(*stuck).await (2)\n"
	if !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}
