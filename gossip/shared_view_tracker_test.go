package gossip_test

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// A briefView is a View with SkipGone on the first of four nodes. At first it has the entry "a", which the second node wrote.
type briefView struct {
	s       *gossiptest.Sim
	cluster *gossiptest.Cluster[*gossip.Gossip]
	key     gossip.Key[int]
	view    *gossip.View[int]
	version uint64
}

func (b *briefView) put(node int) {
	nodetest.Must(b.s, b.key.For("a").Put(b.s.Context(), b.cluster.App(node), 1, nodetest.NoWait))
	b.s.RunFor(time.Second)
}

// cutOff isolates a node for 30 seconds, and returns once the others count it as failed.
func (b *briefView) cutOff(node int) {
	b.s.Faults(fault.Fault{Kind: fault.Partition, At: b.s.Now(), For: 30 * time.Second, Nodes: []int{node}})
	b.s.RunFor(25 * time.Second)
}

func (b *briefView) heal() { b.s.RunFor(time.Minute) }

func (b *briefView) expect(want string) {
	b.s.Helper()
	if got := fmt.Sprint(maps.Collect(b.view.All())); got != want {
		b.s.Fatalf("All = %s, want %s", got, want)
	}
}

// In each history, the View changes between two calls of Version, although the events since the first call add up to nothing.
func TestViewVersionRisesAfterBriefStateOfWriter(t *testing.T) {
	for name, history := range map[string]func(*briefView){
		"the writer fails and returns": func(b *briefView) {
			b.cutOff(1)
			b.expect("map[]")
			b.heal()
			b.expect("map[a:1]")
		},
		"the writer returns and fails": func(b *briefView) {
			b.cutOff(1)
			b.version = b.view.Version()
			b.heal()
			b.expect("map[a:1]")
			b.cutOff(1)
			b.expect("map[]")
		},
		"the writer fails and another node writes the same value": func(b *briefView) {
			b.cutOff(1)
			b.expect("map[]")
			b.put(2)
			b.expect("map[a:1]")
		},
		"the writer fails and returns, and another node writes the same value": func(b *briefView) {
			b.cutOff(1)
			b.expect("map[]")
			b.heal()
			b.put(2)
			b.expect("map[a:1]")
		},
		"a new announced entry is hidden but kept": func(b *briefView) {
			_, err := b.key.For("b").Announce(b.s.Context(), b.cluster.App(1), 2)
			nodetest.Must(b.s, err)
			b.s.RunFor(time.Second)
			b.cutOff(0)
			b.expect("map[a:1 b:2]")
		},
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				p := newPatternSim(s, 4, nil)
				b := &briefView{s: s, cluster: p.Cluster, key: gossip.NewKey("svc", gossip.JSON[int](), nil)}
				var err error
				b.view, err = b.key.View(p.App(0), &gossip.ViewOptions[int]{SkipGone: true, KeepWhenCutOff: true})
				p.must(err)
				b.view.Version()
				b.put(1)
				b.version = b.view.Version()

				history(b)
				if got := b.view.Version(); got <= b.version {
					s.Fatalf("Version = %d, want more than %d", got, b.version)
				}
			})
		})
	}
}

func TestEndedChangesKeepNoMemory(t *testing.T) {
	const calls = 2000
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		v := mustView(t, g, instances(nil), nil)
		pass(time.Second)

		before := heap.Live()
		for range calls {
			ctx, cancel := context.WithCancel(t.Context())
			_, err := v.Changes(ctx)
			nodetest.Must(t, err)
			cancel()
			pass(time.Microsecond)
		}
		if kept := heap.Live() - before; kept > calls*100 {
			t.Errorf("%d calls of Changes keep %d bytes after they have ended", calls, kept)
		}
		v.Get("keeps the View alive")
	})
}
