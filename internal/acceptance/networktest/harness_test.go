package networktest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const mbit = 125_000 // bytes a second

// site is a set of servers on wires, with the defaults of the library. Servers 1 to 3 are the seeds.
type site struct {
	*wires
	t         *testing.T
	began     time.Time
	rate      int                            // of servers that start from now on
	configure func(id int, c *gossip.Config) // likewise; may be nil

	lock   sync.Mutex
	all    map[int]*server
	alarms map[int]int // how often a server that runs was reported as failed, by its ID
	blamed func(by, of int) bool
}

type server struct {
	*gossip.Gossip
	*machine
	view *members.View
	log  lines
	stop func() error
	gone bool
}

// play runs f in virtual time. The seeds of the nodes are random, so each run differs.
func play(t *testing.T, f func(t *testing.T, s *site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &wires{machines: map[string]*machine{}, streams: map[*stream]bool{}}
		s := &site{wires: w, t: t, began: time.Now(), all: map[int]*server{}, alarms: map[int]int{}}
		defer func() {
			s.kill(s.running()...)
			time.Sleep(time.Minute)
		}()
		f(t, s)
	})
}

func address(id int) transport.Addr {
	return transport.MakeAddr("tcp", fmt.Sprintf("10.0.%d.%d:7946", id/250, id%250+1))
}

func seeds(ids ...int) []resolver.Resolver {
	var all []transport.Addr
	for _, id := range ids {
		all = append(all, address(id))
	}
	return []resolver.Resolver{resolver.Static(all...)}
}

func (s *site) start(id int) *server { return s.startAt(id, id) }

// startAt starts a server at the address that belongs to another number.
func (s *site) startAt(id, at int) *server {
	s.t.Helper()
	p := &server{machine: s.plug(id, address(at).String(), s.rate)}
	tr, err := streamtransport.Listen("", &streamtransport.Options{
		Listener: p.machine, Advertise: address(at),
		Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			return s.dial(ctx, p.machine, to.String())
		},
	})
	must(s.t, err)
	cfg := gossip.Config{ClusterID: "prod", NodeID: gossip.NodeID(id), Transport: tr, Resolvers: seeds(1, 2, 3),
		Logger: slog.New(slog.NewTextHandler(&p.log, nil))}
	if s.configure != nil {
		s.configure(id, &cfg)
	}
	p.Gossip, err = gossip.New(cfg)
	must(s.t, err)
	p.view, err = members.New(p.Gossip, nil)
	must(s.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	events := p.view.Watch(ctx)
	wg.Go(func() { _ = p.view.Run(ctx) })
	wg.Go(func() {
		for e := range events {
			s.lock.Lock()
			of := s.all[int(e.Member.NodeID)]
			if e.Kind == members.Failed && !p.gone && of != nil && !of.gone && (s.blamed == nil || s.blamed(id, of.id)) {
				s.alarms[of.id]++
			}
			s.lock.Unlock()
		}
	})
	stop := p.Start(ctx)
	p.stop = func() error { defer wg.Wait(); defer cancel(); return stop() }
	s.lock.Lock()
	s.all[id] = p
	s.lock.Unlock()
	return p
}

// grow starts the servers from first to last, and waits until the network is at rest.
func (s *site) grow(first, last int) (started []*server) {
	for id := first; id <= last; id++ {
		started = append(started, s.start(id))
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(30 * time.Second)
	return started
}

// kill switches machines off: they say nothing more, not even that their connections end.
func (s *site) kill(all ...*server) {
	s.change(func() {
		for _, p := range all {
			p.off = true
		}
	})
	s.end(all...)
}

// end stops processes whose machines go on.
func (s *site) end(all ...*server) {
	s.lock.Lock()
	for _, p := range all {
		p.gone = true
	}
	s.lock.Unlock()
	var wg sync.WaitGroup
	for _, p := range all {
		wg.Go(func() { _ = p.stop() })
	}
	wg.Wait()
}

// restart is one step of a rolling restart, as the guide has it. It reports whether the server caught up.
func (s *site) restart(id int) bool {
	s.end(s.all[id])
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	return s.start(id).WaitCaughtUp(ctx) == nil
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

// countAlarms begins to count anew how often servers that run are reported as failed. only may be nil.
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
		s.t.Errorf("%d servers that run were reported as failed; reports by ID: %v", len(s.alarms), s.alarms)
	}
}

// dials returns how often all servers have dialled.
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

// logs returns what all servers have logged.
func (s *site) logs() (all string) {
	for _, p := range s.running() {
		all += p.log.String()
	}
	return all
}

// show prints the end of a log, if REPORTS_LOG is set.
func (p *server) show(t *testing.T) {
	if os.Getenv("REPORTS_LOG") != "" {
		all := strings.Split(p.log.String(), "\n")
		t.Logf("log of %d:\n%s", p.id, strings.Join(all[max(0, len(all)-25):], "\n"))
	}
}

func (p *server) put(t *testing.T, key, value string) {
	t.Helper()
	must(t, p.AddInfo(key, []byte(value), 0))
}

// fill writes n keys with values of a size.
func (p *server) fill(prefix string, n, size int, ttl time.Duration) error {
	value := make([]byte, size)
	return p.AddInfos(context.Background(), func(yield func(string, gossip.Info) bool) {
		for i := 0; i < n && yield(fmt.Sprint(prefix, i), gossip.Info{Value: value, TTL: ttl}); i++ {
		}
	})
}

// every calls f now and after each period, until the result is called.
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

// heartbeats has each server refresh a key as the guide says, three times in its lifetime. The result ends
// that, and returns how often the key of a server that runs has expired on another one, by the writer.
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
		time.Sleep(ttl / 3 / time.Duration(len(all)))
	}
	time.Sleep(2 * ttl)
	return func() map[int]int {
		cancel()
		wg.Wait()
		for _, stop := range stops {
			stop()
		}
		return lapses
	}
}

// have returns an error unless all have this value.
func have(key, value string, all ...*server) error {
	var lack []int
	for _, p := range all {
		if v, err := p.GetInfo(key); err != nil || string(v) != value {
			lack = append(lack, p.id)
		}
	}
	if len(lack) > 0 {
		return fmt.Errorf("%d of %d servers lack %s: %v", len(lack), len(all), key, lack)
	}
	return nil
}

// living returns an error unless each of the servers lists precisely these as living.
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

// within fails the test if f still returns an error after a time. It reports whether it does not.
func within(t *testing.T, limit time.Duration, what string, f func() error) bool {
	t.Helper()
	for began := time.Now(); ; time.Sleep(max(limit/600, 10*time.Millisecond)) {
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

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// lines is a log.
type lines struct {
	mu sync.Mutex
	b  []byte
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.b = append(l.b, b...)
	return len(b), nil
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.b)
}
