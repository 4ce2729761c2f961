package memorytest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

const keySize, valueSize = 20, 20

// entries returns the number of entries to measure with.
func entries() int {
	if os.Getenv("GRAPEVINE_FULL") != "" {
		return 200_000
	}
	return 20_000
}

// key returns the i-th key. Consecutive keys are far apart in sort order.
func key(i int) string { return fmt.Sprintf("e:%018x", uint64(i+1)*0x9e3779b97f4a7c15) }

var must = nodetest.Must

// pair is a node whose memory is measured, and the means to start writers that join it.
type pair struct {
	t        *testing.T
	net      *memnet.Network
	receiver *gossip.Gossip
	seed     transport.Addr
}

// withPair runs f in virtual time.
func withPair(t *testing.T, f func(*pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{t: t, net: memnet.New(clock.System(), nil)}
		var stop func() error
		p.receiver, stop = p.start("receiver")
		f(p)
		must(t, stop())
	})
}

func (p *pair) start(name string) (*gossip.Gossip, func() error) {
	tr := p.net.Listen(name)
	cfg := gossip.Config{ClusterID: "memory", Name: name, Transport: tr, Timers: gossip.Timers{TombstoneTTL: 10 * time.Minute}}
	if p.receiver == nil {
		p.seed = tr.Addr()
	} else {
		cfg.Resolvers = []resolver.Resolver{resolver.Static(p.seed)}
	}
	g, err := gossip.New(nodetest.Seeded(p.t, cfg))
	must(p.t, err)
	return g, g.Start(context.Background())
}

// writeAll calls write for each of n keys, and waits until the receiver has the result.
func (p *pair) writeAll(g *gossip.Gossip, n int, write func(key string) error) {
	must(p.t, hook.Of(g).WaitCaughtUp(p.t.Context()))
	for i := range n {
		must(p.t, write(key(i)))
		if i%4096 == 0 { // stay below Limits.Commands
			must(p.t, g.Sync(p.t.Context()))
		}
	}
	time.Sleep(5 * time.Second)
}

// TestBytesPerEntry measures what an entry costs a node that has received it, besides its key and value.
func TestBytesPerEntry(t *testing.T) {
	shortrun.Skip(t, "fills a large heap")
	for _, tt := range []struct {
		name    string
		ttl     time.Duration
		deleted bool
		most    int
	}{
		{name: "plain", most: 170},
		{name: "with a TTL", ttl: time.Hour, most: 200},
		{name: "tombstone", deleted: true, most: 180},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withPair(t, func(p *pair) {
				// The writer has stopped by the time of each measurement, so only the receiver's memory counts.
				measure := func(n int) int {
					g, stop := p.start("writer")
					p.writeAll(g, n, func(key string) error { return g.AddInfo(key, make([]byte, valueSize), tt.ttl) })
					if tt.deleted {
						p.writeAll(g, n, func(key string) error {
							return g.Delete(t.Context(), key, &gossip.WriteOptions{NoWait: true})
						})
					}
					must(p.t, stop())
					time.Sleep(5 * time.Second)
					return heap.Live()
				}
				n, before := entries(), measure(0)
				got := (measure(n)-before)/n - keySize
				held := p.receiver.Status().Deletions
				if !tt.deleted {
					got, held = got-valueSize, p.receiver.Status().Infos
				}
				p.t.Logf("%d bytes per entry", got)
				if got > tt.most || held < n {
					p.t.Errorf("the node holds %d entries of %d bytes each, want %d of at most %d", held, got, n, tt.most)
				}
			})
		})
	}
}

// TestHeapPerCountedByte measures the ratio on which the default of Limits.Bytes depends. The allocator wastes the most on
// values just above 32 KiB.
func TestHeapPerCountedByte(t *testing.T) {
	shortrun.Skip(t, "fills a large heap")
	for _, size := range []int{0, 100, 4100, 32<<10 + 1, 1 << 20} {
		withPair(t, func(p *pair) {
			measure := func(n int) int {
				g, stop := p.start("writer")
				p.writeAll(g, n, func(key string) error {
					return g.Put(p.t.Context(), key, make([]byte, size), &gossip.WriteOptions{TTL: time.Hour})
				})
				must(p.t, stop())
				time.Sleep(5 * time.Second)
				return heap.Live()
			}
			before := measure(0)
			used := measure(min(entries(), 20<<20/(size+1))) - before
			ratio := float64(used) / float64(p.receiver.Usage().Bytes)
			p.t.Logf("values of %d bytes: %.2f bytes of heap per counted byte", size, ratio)
			if ratio < 0.7 || ratio > 1.4 {
				p.t.Errorf("the ratio is %.2f, want 0.7 to 1.4", ratio)
			}
		})
	}
}

// TestBytesPerAnnouncement measures what an announcement costs, including a key of 20 bytes and a value of 9.
func TestBytesPerAnnouncement(t *testing.T) {
	shortrun.Skip(t, "fills a large heap")
	withPair(t, func(p *pair) {
		g, stop := p.start("writer")
		time.Sleep(5 * time.Second)
		const n = 50_000
		withdrawals, before := make([]func(), 0, n), heap.Live()
		p.writeAll(g, n, func(key string) error {
			withdraw, err := g.Announce(p.t.Context(), key, make([]byte, 9))
			withdrawals = append(withdrawals, withdraw)
			return err
		})
		two := heap.Live()
		third, stopThird := p.start("third")
		time.Sleep(time.Minute)
		replica := (heap.Live() - two) / n
		writer := (two-before)/n - replica
		p.t.Logf("%d bytes per announcement on a replica, and %d on its writer", replica, writer)
		if held := nodetest.CountInfos(third, "e:"); replica > 240 || writer > 440 || held != len(withdrawals) {
			p.t.Errorf("the replica lists %d entries, want %d of at most 240 bytes, and 440 on the writer", held, n)
		}
		must(p.t, errors.Join(stopThird(), stop()))
	})
}

// TestMemoryReturnsAfterPeak checks that a writer and a receiver free the values of entries when they expire, and
// nearly all the rest when the expired records are garbage-collected.
func TestMemoryReturnsAfterPeak(t *testing.T) {
	shortrun.Skip(t, "fills a large heap")
	const size = 500
	withPair(t, func(p *pair) {
		g, stop := p.start("writer")
		time.Sleep(5 * time.Second)
		n, before := entries(), heap.Live()
		p.writeAll(g, n, func(key string) error { return g.AddInfo(key, make([]byte, size), time.Minute) })
		for _, node := range []*gossip.Gossip{g, p.receiver} {
			for range 3 { // repeated reads by prefix build an index
				for range node.Infos("e:") {
				}
			}
		}
		peak := heap.Live() - before
		time.Sleep(2 * time.Minute)
		expired := heap.Live() - before
		time.Sleep(20 * time.Minute)
		rest := heap.Live() - before
		p.t.Logf("%d kB at the peak, %d kB when expired, %d kB when garbage-collected", peak/1000, expired/1000, rest/1000)
		if values := 2 * n * size; peak-expired < values || rest > peak/20 {
			p.t.Errorf("want %d kB less when expired, and at most a twentieth of the peak in the end", values/1000)
		}
		must(p.t, stop())
	})
}
