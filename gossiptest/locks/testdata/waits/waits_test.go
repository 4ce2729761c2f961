// Package waits has tests that pass only with the runtime overlay of gossiptest/locks.
package waits_test

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// saver holds a lock during each write to its store.
type saver struct {
	h     *gossiptest.Host
	mu    sync.RWMutex
	saved int
}

func (s *saver) save(ctx context.Context, key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.h.Store().Put(ctx, key, nil) == nil {
		s.saved++
	}
}

func (s *saver) Run(ctx context.Context) error {
	for _, key := range []string{"a", "b", "c"} {
		go s.save(ctx, key)
		time.Sleep(1) // makes the goroutines reach the lock in this order
	}
	<-ctx.Done()
	return nil
}

func TestRun(t *testing.T) {
	t.Parallel()
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *saver { return &saver{h: h} })
		s.RunFor(time.Second)
		app := c.App(1)
		app.mu.RLock()
		defer app.mu.RUnlock()
		if app.saved != 3 {
			s.Errorf("%d keys are saved, want 3", app.saved)
		}
	})
}

// never is a package-level channel that is never closed, like the one in etcd's client. answers carries values from
// a goroutine outside the simulation.
var (
	never   = make(chan struct{})
	answers = make(chan int)
)

// TestSignalFromOutside checks that virtual time advances while a select waits on a chan struct{} from outside the
// bubble, but not while it waits for a value from outside.
func TestSignalFromOutside(t *testing.T) {
	t.Parallel()
	go func() {
		time.Sleep(10 * time.Millisecond)
		answers <- 1
	}()
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		s.SkipCheck()
		select {
		case <-never:
		case <-time.After(time.Hour):
		}
		if s.Now() != time.Hour {
			s.Errorf("%v have passed, want 1h", s.Now())
		}
		select {
		case <-answers:
		case <-time.After(time.Second):
			s.Error("time has passed while a value was on its way")
		}
	})
}

// TestOrder checks that goroutines acquire a mutex in arrival order, even if the goroutine that releases it
// immediately locks it again.
func TestOrder(t *testing.T) {
	t.Parallel()
	for range 500 {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			var got []int
			var wg sync.WaitGroup
			for i := range 3 {
				wg.Go(func() {
					time.Sleep(time.Duration(i))
					for range 3 {
						mu.Lock()
						got = append(got, i)
						time.Sleep(time.Second)
						mu.Unlock()
					}
				})
			}
			wg.Wait()
			if want := []int{0, 1, 2, 0, 1, 2, 0, 1, 2}; !slices.Equal(got, want) {
				t.Fatalf("the mutex goes to %v, want %v", got, want)
			}
		})
	}
}

// TestOutside checks that virtual time does not advance while goroutines wait for a mutex that a goroutine outside
// the bubble locks repeatedly.
func TestOutside(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	n := 0
	ctx, cancel := context.WithCancel(t.Context())
	var outside sync.WaitGroup
	defer outside.Wait()
	defer cancel()
	outside.Go(func() {
		for ctx.Err() == nil {
			mu.Lock()
			n++
			mu.Unlock()
		}
	})
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				for range 1000 {
					mu.Lock()
					n++
					mu.Unlock()
					time.Sleep(1)
				}
			})
		}
		wg.Wait()
		if d := time.Since(begin); d != 1000 {
			t.Errorf("%v pass, want 1µs", d)
		}
	})
}

// TestHeldOutside checks that the failure message identifies a mutex that is held outside the simulation.
func TestHeldOutside(t *testing.T) {
	const child = "WAITS_FOR_OUTSIDE"
	if os.Getenv(child) != "" {
		var mu sync.Mutex
		mu.Lock()
		gossiptest.Run(t, func(*gossiptest.Sim) { mu.Lock() })
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestHeldOutside$", "-test.timeout=1m")
	cmd.Env = append(os.Environ(), child+"=1")
	out, _ := cmd.CombinedOutput()
	text, holders, _ := strings.Cut(string(out), "\nThese goroutines may hold it:\n")
	if !strings.Contains(text, "\nA goroutine outside the run holds the mutex: ") || !strings.Contains(holders, "waits_test.TestHeldOutside(") {
		t.Errorf("the mutex or its holder is not named in\n%s", out)
	}
}

// TestRWMutexHeldOutside checks that the failure message mentions that the lock may be held outside the simulation.
func TestRWMutexHeldOutside(t *testing.T) {
	var mu sync.RWMutex
	mu.RLock()
	text := gossiptest.Failure(t, 1, func(*gossiptest.Sim) { mu.Lock() })
	if !strings.Contains(text, "a goroutine outside the run may hold it") {
		t.Errorf("the lock is not named in\n%s", text)
	}
}
