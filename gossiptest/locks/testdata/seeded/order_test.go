// Package seeded has tests that pass only with the runtime overlay of gossiptest/locks -seeded.
package seeded_test

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// together calls f on four goroutines and waits for them.
func together(f func(i int)) {
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() { f(i) })
	}
	wg.Wait()
}

var garbage atomic.Pointer[[]byte]

// TestFollowsSeed checks that each source of nondeterminism gives one result for one seed, and several results for
// several seeds.
func TestFollowsSeed(t *testing.T) {
	gossiptest.RequireOverlay(t)
	for name, source := range map[string]func(record func(any)){
		"select": func(record func(any)) {
			c := make(chan int)
			close(c)
			for range 20 {
				select {
				case <-c:
					record(0)
				case <-c:
					record(1)
				}
			}
		},
		"map": func(record func(any)) {
			m := make(map[string]bool)
			for i := range 50 {
				m[fmt.Sprint(i)] = true
			}
			for k := range m {
				record(k)
			}
		},
		"timers": func(record func(any)) {
			for i := range 10 {
				time.AfterFunc(time.Second, func() { record(i) })
			}
			time.Sleep(2 * time.Second)
		},
		"contexts": func(record func(any)) {
			ctx, cancel := context.WithCancel(context.Background())
			for i := range 30 {
				context.AfterFunc(ctx, func() { record(i) })
			}
			cancel()
			time.Sleep(time.Second)
		},
		"rand": func(record func(any)) { record(rand.Uint64() - rand.Uint64()) },
		"locks": func(record func(any)) {
			together(func(i int) {
				for range 10 {
					record(i)
				}
			})
		},
		"preemption, garbage collection and system calls": func(record func(any)) {
			together(func(i int) {
				for range 10 {
					b := make([]byte, 1<<20)
					garbage.Store(&b)
					os.Stat(".")
					record(i)
				}
			})
		},
		"iterators": func(record func(any)) {
			together(func(i int) {
				next, stop := iter.Pull(func(yield func(int) bool) {
					for yield(i) {
						record(-i)
					}
				})
				defer stop()
				for range 5 {
					v, _ := next()
					record(v)
				}
			})
		},
		"Gosched on locked threads": func(record func(any)) {
			var arrived atomic.Int32
			together(func(i int) {
				runtime.LockOSThread()
				for arrived.Add(1); arrived.Load() < 4; {
					runtime.Gosched()
				}
				record(i)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			bySeed, all := make(map[uint64]string), make(map[string]bool)
			for range 10 {
				gossiptest.RunSeeds(t, 5, func(s *gossiptest.Sim) {
					var mu sync.Mutex
					got := ""
					source(func(v any) {
						mu.Lock()
						defer mu.Unlock()
						got += fmt.Sprint(v, " ")
					})
					mu.Lock()
					defer mu.Unlock()
					if want, ok := bySeed[s.Seed()]; ok && got != want {
						t.Errorf("seed %d gives\n%s\nand\n%s", s.Seed(), want, got)
					}
					bySeed[s.Seed()], all[got] = got, true
				})
			}
			if len(all) < 3 {
				t.Errorf("5 seeds give %d results, want at least 3", len(all))
			}
		})
	}
}
