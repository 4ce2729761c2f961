package presencetest

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// detection is enough for a small cluster to declare a member failed, or to heal.
const detection = 15 * time.Second

// A pod is one run of a server.
type pod struct {
	*grapevine.Node
	log *nodetest.Log
}

// Run outlasts a Shutdown of the node, as a process does.
func (p *pod) Run(ctx context.Context) error {
	<-ctx.Done()
	return p.Close()
}

// A fleet is a simulated deployment with the default timers.
type fleet struct {
	*gossiptest.Cluster[*pod]
	s *gossiptest.Sim
}

// An option changes the configuration of the pod with the given index.
type option func(index int, cfg *grapevine.Config)

// limits sets the limits of the given pods, or of all pods if none is given.
func limits(l gossip.Limits, pods ...int) option {
	return func(index int, cfg *grapevine.Config) {
		before := cfg.Configure
		if len(pods) == 0 || slices.Contains(pods, index) {
			cfg.Configure = func(c *gossip.Config) { before(c); c.Limits = l }
		}
	}
}

// dialOnlyFrom makes the pods from the given index on dial-only.
func dialOnlyFrom(first int) option {
	return func(index int, cfg *grapevine.Config) { cfg.DialOnly = index >= first }
}

// play runs f on a new fleet of n pods, once its network is at rest.
func play(t *testing.T, n int, opts []option, f func(fleet)) {
	t.Helper()
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		s.SkipCheck()
		s.MaxSteps(50_000_000)
		c := gossiptest.NewCluster(s, n, func(h *gossiptest.Host) *pod {
			p := &pod{log: new(nodetest.Log)}
			cfg := grapevine.Config{Cluster: "prod", Name: h.String(), Host: h, Logger: p.log.Logger(slog.LevelWarn),
				Configure: func(c *gossip.Config) { c.Interval = 0 }}
			for _, o := range opts {
				o(h.Index(), &cfg)
			}
			var err error
			p.Node, err = grapevine.Start(s.Context(), cfg)
			nodetest.Must(s, err)
			return p
		})
		s.RunFor(detection)
		f(fleet{c, s})
	})
}

func (f fleet) must(err error) {
	f.s.Helper()
	nodetest.Must(f.s, err)
}

// within returns a context that ends after d.
func (f fleet) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(f.s.Context(), d)
	f.s.Cleanup(cancel)
	return ctx
}

// shutDown stops pod i as the guide recommends.
func (f fleet) shutDown(i int) {
	f.s.Helper()
	f.must(f.App(i).Shutdown(f.within(20 * time.Second)))
	f.must(f.Stop(i))
}

// restart crashes pod i, and starts it again.
func (f fleet) restart(i int) {
	f.Crash(i)
	f.Start(i)
}

// inject starts a fault now.
func (f fleet) inject(x fault.Fault) {
	x.At = f.s.Now()
	f.s.Faults(x)
}

// connect announces n keys with the given prefix on pod i, and returns a function that withdraws them.
func (f fleet) connect(i int, prefix string, n int) (leave func()) {
	f.s.Helper()
	all := make([]func(), n)
	for u := range all {
		var err error
		all[u], err = f.App(i).Announce(f.s.Context(), fmt.Sprint(prefix, u), fmt.Append(nil, "n", i))
		f.must(err)
	}
	return func() {
		for _, withdraw := range all {
			withdraw()
		}
	}
}

// visit connects n users to pod i for a second.
func (f fleet) visit(i, n int) {
	f.s.Helper()
	leave := f.connect(i, fmt.Sprintf("visitor:%d-", f.s.Now()), n)
	f.s.RunFor(time.Second)
	leave()
}

// wantCount waits for d, and checks the number of keys with the prefix on the given pods, or on all that are up.
func (f fleet) wantCount(d time.Duration, prefix string, want int, pods ...int) {
	f.s.Helper()
	f.s.RunFor(d)
	for i := range f.Len() {
		if !f.Up(i) || len(pods) > 0 && !slices.Contains(pods, i) {
			continue
		}
		if got := nodetest.CountInfos(f.App(i).Gossip, prefix); got != want {
			f.s.Fatalf("pod %d lists %d keys under %q, want %d", i, got, prefix, want)
		}
	}
}

// countLeaves counts the keys with the prefix that disappear on pod i from now on.
func (f fleet) countLeaves(i int, prefix string) *atomic.Int64 {
	changes, err := f.App(i).Watch(f.s.Context(), prefix, &gossip.WatchOptions{Prefix: true, Every: true, Buffer: 1 << 16})
	f.must(err)
	n := new(atomic.Int64)
	go func() {
		for e := range changes {
			if e.Kind == gossip.Deleted || e.Kind == gossip.Expired {
				n.Add(1)
			}
		}
	}()
	f.s.RunFor(time.Second)
	return n
}

// bytesSent waits for d, and returns the bytes that all pods have sent meanwhile.
func (f fleet) bytesSent(d time.Duration) int {
	before := f.s.Usage(-1).Bytes
	f.s.RunFor(d)
	return int(f.s.Usage(-1).Bytes - before)
}
