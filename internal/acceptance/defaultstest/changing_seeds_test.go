package defaultstest

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

func lan(names ...string) (addrs []transport.Addr) {
	for _, n := range names {
		addrs = append(addrs, transport.MakeAddr("lan", n))
	}
	return addrs
}

// startWithDNS starts a node whose resolver calls answer.
func (c *newCluster) startWithDNS(name string, answer func() ([]string, error)) {
	var mu sync.Mutex
	r := resolver.Func(func(context.Context) ([]transport.Addr, error) {
		mu.Lock()
		defer mu.Unlock()
		names, err := answer()
		return lan(names...), err
	})
	c.start(grapevine.Config{Name: name, Resolvers: []resolver.Resolver{r}})
}

// All seeds run, and every answer is right. But some lookups fail, or return nothing.
func TestNewClusterWithFailingLookups(t *testing.T) {
	for _, tt := range []struct {
		size, oneIn int
		err         error
	}{{12, 3, errors.New("SERVFAIL")}, {12, 3, nil}} {
		names := numbered(tt.size)
		var took time.Duration
		ready := countReady(t, func(c *newCluster) {
			for i, name := range names {
				lookups := i
				c.startWithDNS(name, func() ([]string, error) {
					if lookups++; lookups%tt.oneIn == 0 {
						return nil, tt.err
					}
					return names, nil
				})
			}
			for ; c.ready.Load() < int64(tt.size) && took < 30*time.Second; took += time.Second {
				time.Sleep(time.Second)
			}
		})
		if ready != int64(tt.size) {
			t.Errorf("%+v: only %d nodes are ready after %v", tt, ready, took)
		}
	}
}

// The seed waits for the holder of the data, which is cut off.
func TestSeedsThatCannotNameTheirOwn(t *testing.T) {
	for name, script := range map[string]func(c *newCluster){
		"leaf as a seed": func(c *newCluster) {
			c.run(t, gossip.Config{}, "holder", "c")
			c.start(grapevine.Config{Name: "c"}, "leaf")
		},
		"leaf that does not dial c": func(c *newCluster) {
			c.run(t, gossip.Config{}, "holder")
			c.start(grapevine.Config{Name: "c"}, "leaf")
		},
		"leaf as one of the seeds": func(c *newCluster) {
			c.run(t, gossip.Config{}, "holder", "c")
			c.start(grapevine.Config{Name: "c"}, "leaf", "d")
			c.start(grapevine.Config{Name: "d"}, "c")
		},
		"dial-only as a seed": func(c *newCluster) {
			c.start(grapevine.Config{Name: "d", DialOnly: true}, "holder", "c")
			c.start(grapevine.Config{Name: "c"}, "d")
		},
	} {
		if ready := countReady(t, script); ready != 0 {
			t.Errorf("%s: %d nodes are ready without the holder", name, ready)
		}
	}
}

// The new resolver is slow, and still lists the holder.
func TestNewResolverOfWaitingSeed(t *testing.T) {
	for _, delay := range []time.Duration{0, 3 * time.Second} {
		ready := countReady(t, func(c *newCluster) {
			g, err := gossip.New(gossip.Config{Name: "b", ClusterID: "demo", Transport: hostTransport{c.net.Listen("b")},
				Logger: slog.New(slog.DiscardHandler), Resolvers: []resolver.Resolver{resolver.Static(lan("holder")...)}})
			if err != nil {
				t.Fatal(err)
			}
			c.tasks.Go(func() { g.Run(c.ctx) })
			c.start(grapevine.Config{Name: "c"}, "b")
			time.Sleep(20 * time.Second)
			g.SetResolvers([]resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
				time.Sleep(delay)
				return lan("holder"), nil
			})})
		})
		if ready != 0 {
			t.Errorf("delay %v: %d nodes are ready without the holder", delay, ready)
		}
	}
}
