package threadtest_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/ring"
	"github.com/grapevine-go/grapevine/gossip"
)

// An instance registers just before the ring reads its View, and is deleted before the ring asks for the next batch. Its
// heartbeat lasts, so only the ring's own list can exclude it.
func TestRingDropsBriefInstance(t *testing.T) {
	r, n, clock := startTrapped(t, nil)
	instances := gossip.NewKey("ring", gossip.JSON[ring.Instance](), nil)
	register := func(name string) {
		r.ok(gossip.NewKey("ring-beat", gossip.JSON[time.Time](), nil).For(name).Put(t.Context(), n, time.Time{}, nil))
		r.ok(instances.For(name).Put(t.Context(), n, ring.Instance{Addr: name, State: ring.Active, Tokens: []uint32{1}}, nil))
	}
	register("stays")

	// All reads the clock before it takes its snapshot, and again when it decodes the first value.
	clock.trap.Store(&clockTrap{callers: []string{"ring.(*Ring).Run", ".All."}, before: true, f: func() {
		register("brief")
		clock.trap.Store(&clockTrap{callers: []string{"ring.(*Ring).Run", ".decode"}, f: func() {
			r.ok(instances.For("brief").Remove(t.Context(), n, nil))
		}})
	}})
	hashRing := must(ring.New(n.Gossip))
	r.background(func() { r.ok(hashRing.Run(t.Context())) })

	r.eventually("the ring has only the instance that stays", func() bool { return len(hashRing.Replicas("key", 2)) == 1 })
	r.want(clock.trap.Load() == nil, "the ring has not read the clock where the test expects it")
}
