package gossip_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// stepClock is a clock that traces the steps of a node's core and counts the entries that expire.
type stepClock struct {
	clock.Clock
	expired int // total number of expired entries
	most    int // largest number that expired in one step
}

var _ simhook.Tracer = (*stepClock)(nil)

func (*stepClock) Begin(core.Config) {}

func (c *stepClock) Step(_ core.Now, _ *core.Input, out *core.Outputs) {
	n := 0
	for _, change := range out.Changes {
		if change.Kind == core.Expired {
			n++
		}
	}
	c.expired += n
	c.most = max(c.most, n)
}

// TestManyInfosExpireInSteps makes many entries expire at the same instant. A node must spread the work over
// several steps without delaying it, and a watch must see every expiry.
func TestManyInfosExpireInSteps(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		const infos, most, ttl = 20_000, 5000, time.Minute
		var clocks [2]*stepClock
		var nodes [2]*gossip.Gossip
		for i := range nodes {
			clocks[i] = &stepClock{Clock: clock.System()}
			cfg := config(net, gossip.NodeID(i+1))
			cfg.Clock = clocks[i]
			nodes[i] = start(t, cfg)
		}
		pass(time.Second)
		w := watch(t, t.Context(), nodes[1], "^k", nil)
		at := time.Now()
		for i := range infos {
			if err := nodes[0].Put(t.Context(), fmt.Sprint("k", i), []byte("v"), &gossip.WriteOptions{Version: at, TTL: ttl, NoWait: true}); err != nil {
				t.Fatal(err)
			}
		}
		for range infos {
			w.next()
		}
		for range infos {
			if e, _ := w.next(); e.Kind != gossip.Expired {
				t.Fatalf("event %q, want an expiry", nodetest.EventText(e))
			}
		}
		if late := time.Since(at.Add(ttl)); late > 10*time.Millisecond {
			t.Errorf("the last entry expired %v late", late)
		}
		pass(time.Second)
		for i, c := range clocks {
			if c.expired != infos || c.most > most {
				t.Errorf("node %d has expired %d entries, at most %d in a step, want %d and %d",
					i+1, c.expired, c.most, infos, most)
			}
		}
	})
}
