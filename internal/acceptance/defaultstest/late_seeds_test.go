package defaultstest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// b gets a further resolver, which would list the holder, but is cut off like the holder. d starts 20 seconds later.
func TestNewResolverThatNeverAnswers(t *testing.T) {
	for _, kind := range sample(1, "fails", "answers", "times out", "replaces and fails") {
		wantReady(t, kind, 0, func(c *newCluster) {
			static, holder := c.static("c"), c.addrs("holder")
			g := c.startBare("b", false, static)
			c.start(named("c"), "b", "d")
			c.RunFor(10 * time.Second)
			all := []resolver.Resolver{static, resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
				switch kind {
				case "answers":
					return holder, nil
				case "times out":
					<-ctx.Done()
				}
				return nil, errors.New("registry unreachable")
			})}
			if kind == "replaces and fails" {
				all = all[1:]
			}
			g.SetResolvers(all)
			c.RunFor(20 * time.Second)
			c.start(named("d"), "c")
		})
	}
}

// This is like TestSeedWithUnreadPeers, but the new nodes c and d are already waiting when b starts.
func TestRestartedSeedOfWaitingNodes(t *testing.T) {
	type row struct {
		unreadable time.Duration
		dial       time.Duration // the delay of each dial of the holder
		isChain    bool
	}
	for _, tt := range sample(2, []row{
		{20 * time.Second, 600 * time.Millisecond, false}, {0, 300 * time.Millisecond, true},
		{0, 0, true}, {20 * time.Second, 0, true}, {20 * time.Second, 0, false}, {0, 600 * time.Millisecond, false},
	}...) {
		for _, offset := range offsets(4, 265*time.Millisecond) {
			wantReady(t, fmt.Sprintf("unreadable %v, dial %v, chain %v, offset %v", tt.unreadable, tt.dial, tt.isChain, offset), 3, func(c *newCluster) {
				disk, holder := c.startHolder(), c.address("holder")
				start := withDial(c.startWithKey, func(ctx context.Context, h *gossiptest.Host, to transport.Addr) (transport.Link, error) {
					if to.String() == holder {
						time.Sleep(tt.dial)
					}
					return h.Transport().Dial(ctx, to)
				})
				seedsOfC, seedsOfB := []string{"b", "c", "d"}, []string{"b", "c", "d"}
				if tt.isChain {
					seedsOfC, seedsOfB = []string{"d"}, []string{"c", "d"}
				}
				c.startWith(start, named("c"), seedsOfC...)
				c.RunFor(170 * time.Millisecond)
				c.startWith(start, named("d"), "b", "c", "d")
				c.RunFor(10*time.Second + offset)
				c.startWith(start, grapevine.Config{Name: "b", Persist: []string{"-"}, Store: c.withUnreadablePeers(disk, tt.unreadable)}, seedsOfB...)
			})
		}
	}
}
