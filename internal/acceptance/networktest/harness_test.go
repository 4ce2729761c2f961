package networktest

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A site is a set of servers on a network, with the library's default settings. Servers 1 to 3 are the seeds.
type site struct {
	*network
	configure func(id int, c *gossip.Config) // adjusts the configuration of the servers that start from now on; may be nil

	lock   sync.Mutex
	all    map[int]*server
	alarms map[int]int // for each server ID, how often it was reported as failed while running
	blamed func(by, of int) bool
}

type server struct {
	*gossip.Gossip
	id, machine int
	process     *gossiptest.Process[nodetest.Started]
	view        *members.View
	log         nodetest.Log
	gone        bool
}

// play runs a scenario on a site.
func play(t *testing.T, f func(t *gossiptest.Sim, s *site)) {
	t.Helper()
	simulate(t, func(n *network) { f(n.t, &site{network: n, all: map[int]*server{}, alarms: map[int]int{}}) })
}

func seeds(ids ...int) []resolver.Resolver {
	var all []transport.Addr
	for _, id := range ids {
		all = append(all, address(id))
	}
	return []resolver.Resolver{resolver.Static(all...)}
}

func (s *site) start(id int) *server { return s.startAt(id, id) }

// startAt starts the server id on the machine that would normally belong to the server at.
func (s *site) startAt(id, at int) *server {
	s.t.Helper()
	p := &server{id: id, machine: at}
	s.plug(at)
	p.process = s.Launch(address(at).String(), func(ctx context.Context, h *gossiptest.Host) (started nodetest.Started, err error) {
		cfg := h.Config()
		cfg.ClusterID, cfg.NodeID, cfg.Resolvers, cfg.Logger = "prod", gossip.NodeID(id), seeds(1, 2, 3), p.log.Logger(slog.LevelInfo)
		cfg.Transport, err = listen(h, address(at), nil, func(ctx context.Context, addr string) (net.Conn, error) { return s.dial(ctx, h, addr) })
		must(s.t, err)
		if s.configure != nil {
			s.configure(id, &cfg)
		}
		p.Gossip = nodetest.New(s.t, cfg)
		p.view, err = members.New(p.Gossip, nil)
		must(s.t, err)
		go s.watchAlarms(p, p.view.Watch(ctx))
		go p.view.Run(ctx)
		return nodetest.Started{Gossip: p.Gossip, StopRun: p.Start(ctx)}, nil
	})
	_, err := p.process.Wait(time.Minute)
	must(s.t, err)
	s.lock.Lock()
	defer s.lock.Unlock()
	s.all[id] = p
	return p
}

// watchAlarms counts the running servers that p reports as failed.
func (s *site) watchAlarms(p *server, events iter.Seq[members.Event]) {
	for e := range events {
		s.lock.Lock()
		of := s.all[int(e.Member.NodeID)]
		if e.Kind == members.Failed && !p.gone && of != nil && !of.gone && (s.blamed == nil || s.blamed(p.id, of.id)) {
			s.alarms[of.id]++
		}
		s.lock.Unlock()
	}
}

// grow starts the servers with IDs from first to last, and waits until the cluster is stable.
func (s *site) grow(first, last int) (started []*server) {
	for id := first; id <= last; id++ {
		started = append(started, s.start(id))
		s.t.RunFor(100 * time.Millisecond)
	}
	s.t.RunFor(30 * time.Second)
	return started
}

// kill powers the machines of servers off.
func (s *site) kill(all ...*server) {
	s.noteGone(all)
	for _, p := range all {
		s.powerOff(p.machine)
	}
}

// end stops the processes, while their machines stay up.
func (s *site) end(all ...*server) {
	s.noteGone(all)
	nodetest.Together(s.t, all, func(p *server) { _ = p.process.Stop() })
}

func (s *site) noteGone(all []*server) {
	s.lock.Lock()
	defer s.lock.Unlock()
	for _, p := range all {
		p.gone = true
	}
}

// restart performs one step of a rolling restart. It reports whether the server caught up.
func (s *site) restart(id int) bool {
	s.end(s.all[id])
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	return hook.Of(s.start(id)).WaitCaughtUp(ctx) == nil
}

func (s *site) running() (all []*server) {
	s.lock.Lock()
	defer s.lock.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.all)) {
		if !s.all[id].gone {
			all = append(all, s.all[id])
		}
	}
	return all
}

// countAlarms resets the counts of running servers that are reported as failed. If only is not nil, it selects
// which reports count.
func (s *site) countAlarms(only func(by, of int) bool) {
	s.lock.Lock()
	defer s.lock.Unlock()
	s.alarms, s.blamed = map[int]int{}, only
}

func (s *site) noAlarms() {
	s.t.Helper()
	s.lock.Lock()
	defer s.lock.Unlock()
	if len(s.alarms) > 0 {
		s.t.Errorf("%d running servers were reported as failed; reports by ID: %v", len(s.alarms), s.alarms)
	}
}

// dials returns the total number of dials by all running servers.
func (s *site) dials() (n uint64) {
	for _, p := range s.running() {
		n += p.Stats().Dials
	}
	return n
}

func (s *site) bytes() (n uint64) {
	for _, p := range s.running() {
		n += p.Stats().BytesSent
	}
	return n
}

func (p *server) put(t *gossiptest.Sim, key, value string) {
	t.Helper()
	must(t, p.AddInfo(key, []byte(value), 0))
}

// fill writes n keys with values of size bytes.
func (p *server) fill(prefix string, n, size int, ttl time.Duration) error {
	return fill(p.Gossip, prefix, n, size, ttl)
}

func fill(g *gossip.Gossip, prefix string, n, size int, ttl time.Duration) error {
	value := make([]byte, size)
	return g.AddInfos(context.Background(), func(yield func(string, gossip.Info) bool) {
		for i := 0; i < n && yield(fmt.Sprint(prefix, i), gossip.Info{Value: value, TTL: ttl}); i++ {
		}
	})
}

// every calls f immediately and then once per period, until stop is called.
func every(period time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for f(); sleep(ctx, period) == nil; {
			f()
		}
	})
	return func() { cancel(); wg.Wait() }
}

// heartbeats makes each server refresh a key three times per TTL, as the guide recommends. The returned function
// stops that, and returns for each writer how often its key expired on another running server.
func (s *site) heartbeats(ttl time.Duration, all ...*server) (stop func() map[int]int) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	var stops []func()
	lapses := map[int]int{}
	for _, p := range all {
		stops = append(stops, every(ttl/3, func() { _ = p.AddInfo(fmt.Sprint("beat:", p.id), []byte(time.Now().String()), ttl) }))
		events, err := p.Watch(ctx, "beat:", &gossip.WatchOptions{Prefix: true})
		must(s.t, err)
		wg.Go(func() {
			for e := range events {
				s.lock.Lock()
				if id := int(e.Info.NodeID); e.Kind == gossip.Expired && !p.gone && !s.all[id].gone {
					lapses[id]++
				}
				s.lock.Unlock()
			}
		})
		s.t.RunFor(ttl / 3 / time.Duration(len(all)))
	}
	s.t.RunFor(2 * ttl)
	return func() map[int]int {
		cancel()
		wg.Wait()
		for _, stop := range stops {
			stop()
		}
		return lapses
	}
}

// have returns an error unless every server in all has the given value.
func have(key, value string, all ...*server) error {
	var lack []int
	for _, p := range all {
		if v, err := p.GetInfo(key); err != nil || string(v) != value {
			lack = append(lack, p.id)
		}
	}
	if len(lack) > 0 {
		return fmt.Errorf("%d of %d servers are missing %s: %v", len(lack), len(all), key, lack)
	}
	return nil
}

// living returns an error unless each server in all lists exactly those servers as living.
func living(all ...*server) error {
	want := map[gossip.NodeID]bool{}
	for _, p := range all {
		want[gossip.NodeID(p.id)] = true
	}
	var errs []error
	for _, p := range all {
		lacks, ghosts := len(all), []gossip.NodeID{}
		for _, m := range p.view.Living() {
			if want[m.NodeID] {
				lacks--
			} else {
				ghosts = append(ghosts, m.NodeID)
			}
		}
		if lacks > 0 || len(ghosts) > 0 {
			errs = append(errs, fmt.Errorf("server %d misses %d that run, and lists %d that do not: %v", p.id, lacks, len(ghosts), ghosts[:min(len(ghosts), 12)]))
		}
	}
	if len(errs) > 0 {
		return fmt.Errorf("%d of %d lists are wrong: %w", len(errs), len(all), errs[0])
	}
	return nil
}

// within fails the test unless f returns nil within limit. It reports whether f did.
func within(t *gossiptest.Sim, limit time.Duration, what string, f func() error) bool {
	t.Helper()
	for began := time.Now(); ; t.RunFor(max(limit/600, 10*time.Millisecond)) {
		err := f()
		if err == nil {
			t.Logf("%s: after %v", what, time.Since(began).Round(time.Millisecond))
			return true
		}
		if time.Since(began) >= limit {
			t.Errorf("%s: not within %v: %v", what, limit, err)
			return false
		}
	}
}

var must = nodetest.Must
