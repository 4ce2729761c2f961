package defaultstest

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// b gets a further resolver, which would list the holder, but is cut off like the holder. d starts 20 seconds later.
func TestNewResolverThatNeverAnswers(t *testing.T) {
	for _, kind := range []string{"answers", "fails", "times out", "replaces and fails"} {
		ready := countReady(t, func(c *newCluster) {
			static := resolver.Static(lan("c")...)
			g, err := gossip.New(gossip.Config{Name: "b", ClusterID: "demo", Transport: hostTransport{c.net.Listen("b")},
				Logger: slog.New(slog.DiscardHandler), Resolvers: []resolver.Resolver{static}})
			if err != nil {
				t.Fatal(err)
			}
			c.tasks.Go(func() { g.Run(c.ctx) })
			c.start(grapevine.Config{Name: "c"}, "b", "d")
			time.Sleep(10 * time.Second)
			all := []resolver.Resolver{static, resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
				switch kind {
				case "answers":
					return lan("holder"), nil
				case "times out":
					<-ctx.Done()
				}
				return nil, errors.New("registry unreachable")
			})}
			if kind == "replaces and fails" {
				all = all[1:]
			}
			g.SetResolvers(all)
			time.Sleep(20 * time.Second)
			c.start(grapevine.Config{Name: "d"}, "c")
		})
		if ready != 0 {
			t.Errorf("%s: %d nodes are ready without the holder", kind, ready)
		}
	}
}

// A farHolderTransport delays each dial of the holder.
type farHolderTransport struct {
	transport.Transport
	delay time.Duration
}

func (t farHolderTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	if to.String() == "holder" {
		time.Sleep(t.delay)
	}
	return t.Transport.Dial(ctx, to)
}

// This is like TestSeedWithUnreadPeers, but the new nodes c and d are already waiting when b starts.
func TestRestartedSeedOfWaitingNodes(t *testing.T) {
	for _, tt := range []struct {
		unreadable, dial time.Duration
		isChain          bool
	}{
		{0, 0, true}, {20 * time.Second, 0, true}, {0, 300 * time.Millisecond, true},
		{20 * time.Second, 0, false}, {0, 600 * time.Millisecond, false},
		{20 * time.Second, 600 * time.Millisecond, false},
	} {
		var bad []time.Duration
		for i := range 4 {
			offset := time.Duration(i) * 265 * time.Millisecond
			var empty, done atomic.Int64
			countReady(t, func(c *newCluster) {
				must := func(n *grapevine.Node, err error) *grapevine.Node {
					if err != nil {
						t.Fatal(err)
					}
					return n
				}
				holder := must(grapevine.Start(c.ctx, c.configure(grapevine.Config{Name: "holder"})))
				c.tasks.Go(func() { <-c.ctx.Done(); holder.Close() })
				must(nil, holder.Put(c.ctx, "k", []byte("v"), nil))
				disk := new(storage.Memory)
				old := must(grapevine.Start(c.ctx, c.configure(grapevine.Config{Name: "old-b", Store: disk, Persist: []string{"-"}}, "holder")))
				time.Sleep(10 * time.Second)
				old.Close()
				start := func(cfg grapevine.Config, seeds ...string) {
					cfg = c.configure(cfg, seeds...)
					cfg.Transport = farHolderTransport{cfg.Transport, tt.dial}
					c.tasks.Go(func() {
						n, err := grapevine.Start(c.ctx, cfg)
						if err != nil {
							t.Errorf("%+v: %s: %v", tt, cfg.Name, err)
							return
						}
						if _, err := n.GetInfo("k"); err != nil {
							empty.Add(1)
						}
						done.Add(1)
						<-c.ctx.Done()
						n.Close()
					})
				}
				seedsOfC, seedsOfB := []string{"b", "c", "d"}, []string{"b", "c", "d"}
				if tt.isChain {
					seedsOfC, seedsOfB = []string{"d"}, []string{"c", "d"}
				}
				start(grapevine.Config{Name: "c"}, seedsOfC...)
				time.Sleep(170 * time.Millisecond)
				start(grapevine.Config{Name: "d"}, "b", "c", "d")
				time.Sleep(10*time.Second + offset)
				began := time.Now()
				start(grapevine.Config{Name: "b", Persist: []string{"-"}, Store: &gossipfake.Store{Base: disk, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
					if key == "gossip.peers" && time.Since(began) < tt.unreadable {
						return nil, errors.New("disk busy")
					}
					return disk.Get(ctx, key)
				}}}, seedsOfB...)
			})
			if done.Load() != 3 {
				t.Errorf("%+v, %v: only %d nodes are ready", tt, offset, done.Load())
			}
			if empty.Load() > 0 {
				bad = append(bad, offset)
			}
		}
		if len(bad) > 0 {
			t.Errorf("%+v: nodes are ready and empty at the offsets %v", tt, bad)
		}
	}
}
