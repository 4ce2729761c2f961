package goroutines_test

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

func spin(stop *atomic.Bool) {
	for !stop.Load() {
		runtime.Gosched()
	}
}

func TestWaiterFollowsAChain(t *testing.T) {
	var done atomic.Bool
	var hand func(n int)
	hand = func(n int) {
		done.Store(n == 0)
		if n > 0 {
			go hand(n - 1)
		}
	}
	go hand(10_000)
	if busy := new(goroutines.Waiter).Wait(time.Minute); busy != "" || !done.Load() {
		t.Errorf("Wait() = %q with done = %v, want it to wait for the last goroutine", busy, done.Load())
	}
}

func TestWaiterNamesBusyGoroutineOfParent(t *testing.T) {
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	wg.Go(func() { spin(&stop) })
	t.Run("subtest", func(t *testing.T) {
		if busy := new(goroutines.Waiter).Wait(time.Millisecond); busy == "" || strings.Contains(busy, "Waiter).Wait") {
			t.Errorf("Wait() = %q, want the stack of another goroutine", busy)
		}
	})
}

func TestWaiterIgnoresOtherTests(t *testing.T) {
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	spinning := make(chan struct{})
	wg.Go(func() {
		t.Run("other", func(*testing.T) {
			var child sync.WaitGroup
			child.Go(func() { spin(&stop) })
			close(spinning)
			child.Wait()
		})
	})
	<-spinning
	t.Run("waiting", func(t *testing.T) {
		if busy := new(goroutines.Waiter).Wait(10 * time.Second); busy != "" {
			t.Errorf("Wait() = %q, want it to ignore the other test", busy)
		}
	})
}
