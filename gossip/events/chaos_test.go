package events_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/recoverytest"
)

// TestChaos lets every host publish and subscribe while hosts crash and the network fails. The rings are small and
// the subscribers are sometimes slow, so gaps are common. The oracle uses only what the applications did and saw.
func TestChaos(t *testing.T) {
	seeds := 4
	if testing.Short() {
		seeds = 1
	}
	total := make(map[string]int)
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		l := &ledger{s: s, runs: make(map[uint64]*run), consumers: make(map[int]*consumer)}
		c := gossiptest.NewCluster(s, 4, func(h *gossiptest.Host) *chaosApp { return newChaosApp(h, l) })
		s.Chaos(fault.Chaos{Profile: fault.Realistic, Within: publishFor, Max: 20 * time.Second})
		s.Quiet()
		s.RunFor(max(publishFor-s.Now(), 0))
		end := s.Now() + 90*time.Second
		nodes := recoverytest.Of(s, c, func(a *chaosApp) *gossip.Gossip { return a.g })
		if err := nodes.AwaitIdle(); err != nil {
			s.Error(err)
		}
		s.RunFor(end - s.Now())
		l.mu.Lock()
		for _, con := range l.all {
			var g *gossip.Gossip
			if l.consumers[con.host] == con {
				g = c.App(con.host).g
			}
			if err := l.check(con, g, total); err != nil {
				s.Errorf("subscriber on host %d since %v: %v", con.host, con.since, err)
			}
		}
		l.mu.Unlock()
		if err := nodes.CheckWrites(recoveredPrefix); err != nil {
			s.Error(err)
		}
	})
	t.Log(total)
	if total["event"] == 0 || total["missed"] == 0 {
		t.Errorf("the runs had only %v, want events and gaps", total)
	}
}

const (
	publishFor      = 40 * time.Second
	recoveredPrefix = "recovered:" // prefix of the keys that are written after the faults
)

// A message says which run of which host published it, and is numbered from 1 within that run.
type message struct{ Host, Run, N int }

// A ledger records what the applications did. It survives their crashes.
type ledger struct {
	s *gossiptest.Sim

	mu        sync.Mutex      // guards the fields below and what they point to
	runs      map[uint64]*run // by Event.Run
	consumers map[int]*consumer
	all       []*consumer
}

// A run is one run of a host, as a publisher.
type run struct {
	host, run int
	attempted int             // number of calls to Publish
	published []time.Duration // when each successful call began
}

// A consumer is a subscription, together with those that resumed it.
type consumer struct {
	host, run int           // the run that may add to got
	since     time.Duration // the consumer is owed the events that were published after this time
	got       []events.Event[message]
}

type chaosApp struct {
	h *gossiptest.Host
	g *gossip.Gossip
	l *ledger

	topic       events.Topic[message]
	pace, delay *rand.Rand
}

func newChaosApp(h *gossiptest.Host, l *ledger) *chaosApp {
	cfg := nodetest.ConfigWithStore(h)
	switch h.Index() {
	case 0:
		cfg.KeepInfos = []string{events.KeyPrefix, recoveredPrefix}
	case 1:
		cfg.Store = nil
	}
	g, err := gossip.New(cfg)
	if err != nil {
		l.s.Fatal(err)
	}
	r := h.Rand()
	opts := &events.Options{Capacity: 2 << r.IntN(5), Retention: time.Duration(2+r.IntN(60)) * time.Second}
	return &chaosApp{h: h, g: g, l: l, topic: events.NewTopic("chaos", gossip.JSON[message](), opts),
		pace: rand.New(rand.NewPCG(r.Uint64(), 0)), delay: rand.New(rand.NewPCG(r.Uint64(), 0))}
}

func (a *chaosApp) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { a.consume(ctx) })
	wg.Go(func() { a.produce(ctx) })
	return a.g.Run(ctx)
}

func sleep(ctx context.Context, r *rand.Rand, most time.Duration) bool {
	select {
	case <-time.After(1 + time.Duration(r.Int64N(int64(most)))):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (a *chaosApp) produce(ctx context.Context) {
	l, r := a.l, &run{host: a.h.Index(), run: a.h.Run()}
	for sleep(ctx, a.pace, 2*time.Second) && l.s.Now() < publishFor {
		for range 1 + a.pace.IntN(6) {
			began := l.s.Now()
			err := a.topic.Publish(ctx, events.For(a.g), message{r.host, r.run, r.attempted + 1})
			l.mu.Lock()
			r.attempted++
			if err == nil {
				r.published = append(r.published, began)
			}
			if r.attempted == 1 {
				l.runs[runOf(a.g)] = r
			}
			l.mu.Unlock()
			if err != nil {
				return
			}
		}
	}
}

// runOf returns the Event.Run of g's events.
func runOf(g *gossip.Gossip) uint64 { return hook.Of(g).Instance() }

// consume subscribes, in half of the runs at once and otherwise a little later. Hosts with even numbers resume from
// the text of their last position, and the others start afresh in each run.
func (a *chaosApp) consume(ctx context.Context) {
	if a.delay.IntN(2) == 0 && !sleep(ctx, a.delay, 5*time.Second) {
		return
	}
	l, host, thisRun := a.l, a.h.Index(), a.h.Run()
	var opts events.SubscribeOptions
	l.mu.Lock()
	con := l.consumers[host]
	if host%2 == 0 && con != nil && len(con.got) > 0 {
		if err := opts.From.UnmarshalText([]byte(con.got[len(con.got)-1].Position.String())); err != nil {
			l.s.Error(err)
		}
	} else {
		con = &consumer{host: host, since: l.s.Now()}
		l.consumers[host], l.all = con, append(l.all, con)
	}
	con.run = thisRun
	l.mu.Unlock()
	all, err := a.topic.Subscribe(ctx, events.For(a.g), &opts)
	if err != nil {
		return // the node has stopped
	}
	for e := range all {
		l.mu.Lock()
		if con.run == thisRun {
			con.got = append(con.got, e)
		}
		l.mu.Unlock()
		if a.delay.IntN(50) == 0 {
			sleep(ctx, a.delay, 5*time.Second)
		}
	}
}

// progress is what a consumer has been told about one run.
type progress struct {
	done      int  // the messages up to this one are accounted for
	isUnsized bool // a gap of unknown size in the middle of the run excuses a jump
	isLost    bool // the last news was that the run's tail may be missing
}

// check verifies what con received, and counts it in total. If con is still running, g is its node.
func (l *ledger) check(con *consumer, g *gossip.Gossip, total map[string]int) error {
	seen, latest := make(map[*run]*progress), make(map[int]message)
	for _, r := range l.runs {
		seen[r] = new(progress)
	}
	// skip checks that con may silently pass over the messages of r up to n.
	skip := func(r *run, n int) error {
		for i := seen[r].done; i < min(n, len(r.published)) && !seen[r].isUnsized; i++ {
			if r.published[i] > con.since {
				return fmt.Errorf("no gap covers message %d of run %d of host %d", i+1, r.run, r.host)
			}
		}
		return nil
	}
	for _, e := range con.got {
		r := l.runs[e.Run]
		if r == nil {
			return fmt.Errorf("%+v is from no known run", e)
		}
		p := seen[r]
		m, err := e.Value()
		first, last := m.N, m.N
		var gap *events.Gap
		switch {
		case !errors.As(err, &gap):
			total["event"]++
			if prev := latest[m.Host]; m.Run < prev.Run || m.Run == prev.Run && m.N <= prev.N {
				return fmt.Errorf("received %+v after %+v", m, prev)
			}
			latest[m.Host] = m
			if m.Host != r.host || m.Run != r.run || uint64(m.N) != e.Seq {
				return fmt.Errorf("%+v is attributed to run %d of host %d, with Seq %d", m, r.run, r.host, e.Seq)
			}
		case gap.Reason == events.SenderLost:
			total["sender lost"]++
			p.isLost = true
			continue
		case gap.Count == 0:
			total["missed, size unknown"]++
			p.isUnsized = true
			continue
		default:
			total["missed"]++
			first, last = int(e.Seq), int(e.Seq+gap.Count-1)
		}
		if first <= p.done || last > r.attempted {
			return fmt.Errorf("messages %d to %d of run %d of host %d follow %d, of %d",
				first, last, r.run, r.host, p.done, r.attempted)
		}
		if err := skip(r, first-1); err != nil {
			return err
		}
		*p = progress{done: last}
	}
	if g == nil {
		return nil
	}
	for id, r := range l.runs {
		p := seen[r]
		switch err := skip(r, r.attempted); {
		case err == nil, p.isLost:
		case *p == (progress{}) && !hasHeard(g, id):
			total["run unheard of"]++ // the documented exception: no surviving node knows that the run published
		default:
			return fmt.Errorf("at the end: %w", err)
		}
	}
	return nil
}

// hasHeard reports whether g has the head of the given run.
func hasHeard(g *gossip.Gossip, run uint64) bool {
	for key := range g.Infos(events.KeyPrefix + "chaos:@") {
		if strings.HasSuffix(key, fmt.Sprintf(":%x", run)) {
			return true
		}
	}
	return false
}
