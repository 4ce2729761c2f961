package events_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A oneKeyCache is a cache that can hold the key "user:7".
type oneKeyCache struct{ hasKey atomic.Bool }

func (c *oneKeyCache) Clear() { c.hasKey.Store(false) }

func (c *oneKeyCache) Delete(key string) {
	if key == "user:7" {
		c.Clear()
	}
}

// TestExampleCacheDoesNotStayStale runs the package's example. A sender starts behind a partition, flushes a key and crashes,
// so its peer never hears of that run, and gets no gap.
func TestExampleCacheDoesNotStayStale(t *testing.T) {
	for name, tt := range map[string]struct {
		restarts bool
		within   time.Duration
	}{
		"sender restarts":      {restarts: true, within: 30 * time.Second},
		"sender never returns": {within: 10 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			if !tt.restarts {
				shortrun.Skip(t, "long simulation")
			}
			gossiptest.Bubble(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 2, nil)
				follow := func(i int) *oneKeyCache {
					cache, bus := new(oneKeyCache), events.For(c.App(i))
					ctx, cancel := context.WithCancel(s.Context())
					s.Cleanup(cancel)
					go func() {
						if err := keepFresh(ctx, bus, cache); err != nil {
							s.Error(err)
						}
					}()
					s.RunFor(time.Second)
					return cache
				}
				cache := follow(0)
				cache.hasKey.Store(true)

				c.Partition(1)
				follow(1)
				nodetest.Must(s, flush.Publish(s.Context(), events.For(c.App(1)), "user:7"))
				s.RunFor(10 * time.Second)
				c.Crash(1)
				c.Heal()
				s.RunFor(time.Minute)
				if !cache.hasKey.Load() {
					s.Fatal("the peer has received an event or a gap, so the scenario needs no remedy")
				}

				if tt.restarts {
					c.Start(1)
					follow(1)
				}
				s.RunFor(tt.within)
				if cache.hasKey.Load() {
					s.Errorf("the cache is still stale after %v", tt.within)
				}
			})
		})
	}
}
