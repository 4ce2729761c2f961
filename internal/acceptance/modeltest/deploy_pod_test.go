package modeltest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/resolver"
)

// shutdownTimeout is the time that a pod gets to shut down.
const shutdownTimeout = 10 * time.Second

// A pod is one run of the service. Its times are those of the simulation, and zero if the event has not occurred.
type pod struct {
	fleet   *fleet
	slot    *slot
	name    string
	nodeID  gossip.NodeID
	run     int // distinguishes the pods that have the same name
	spec    podSpec
	machine int
	disk    *disk
	host    *gossiptest.Host
	ctx     context.Context // canceled when the pod ends
	cancel  func()

	node  *grapevine.Node // nil until the node has been set up
	hits  *counter.Counter
	share string // key of the pod's share of the counter

	started   time.Duration
	networkAt time.Duration // when the pod's network comes up
	ready     time.Duration // when it passed the readiness check
	claimed   time.Duration // when it wrote the ephemeral key of its slot
	released  time.Duration // when it released that key
	retiring  time.Duration // when a rollout began to remove it
	stopping  time.Duration // when it called Shutdown or Stop
	ended     time.Duration
	spentAt   time.Duration // when the monitor last saw it without any reserve left
	shortAt   time.Duration // when the monitor last saw it report missing entries
	starvedAt time.Duration // when the monitor last saw all of its peers report dropped entries
	waitedAt  time.Duration // when the monitor last saw it wait for a peer that it had lost while catching up
	stays     bool          // it stops without leaving
	unclean   bool          // it ended while the cluster was not calm, so others may take it for failed

	bootstrapped bool // the operator has called Bootstrap on it

	draining   bool
	drainingAt time.Duration // when the field draining last changed

	expected map[*fact]bool // what the cluster held when the pod started
	added    uint64         // sum of its additions to the counter
	counted  uint64         // the highest value of the counter that it has returned
	busy     bool           // it is publishing
	stream   uint64         // the Run of its events, or 0 if none has been delivered
	inbox    *inbox

	isTwin      bool // it is a second process with the name of a running pod, and not among fleet.pods
	eager       bool // it gets its first connections as soon as it runs
	forgottenBy *pod // the pod of a calm cluster that forgot it after it had ended, or nil
	connections []*connection
	leftBehind  int           // number of its announcements that other pods may have had when it ended
	refusedAt   time.Duration // when the monitor last saw it too full to restore an announcement
	pausedUntil time.Duration
	aloneUntil  time.Duration // until when it is cut off from all other pods
	linkedAt    time.Duration // when it may last have had a link

	// staleUntil is the time in its last warning about missed withdrawals, or nil. The logger sets it without the lock.
	staleUntil atomic.Pointer[time.Time]

	subscribed     time.Duration // when it called Subscribe
	subscribedCalm bool          // the cluster was calm then
}

func (p *pod) String() string {
	if p.run > 1 {
		return fmt.Sprintf("%s#%d", p.name, p.run)
	}
	return p.name
}

func (p *pod) id() gossip.NodeID { return p.nodeID }
func (p *pod) isLive() bool      { return p.ended == 0 }
func (p *pod) isServing() bool   { return p.ready != 0 && p.stopping == 0 && p.isLive() }

func (f *fleet) podsWhere(keep func(*pod) bool) []*pod {
	return slices.DeleteFunc(slices.Clone(f.pods), func(p *pod) bool { return !keep(p) })
}

// live returns the pods whose nodes are running.
func (f *fleet) live() []*pod {
	return f.podsWhere(func(p *pod) bool { return p.isLive() && p.node != nil })
}

// serving returns the pods that get work.
func (f *fleet) serving() []*pod { return f.podsWhere((*pod).isServing) }

// start starts a pod in a slot. Its network comes up after the duration late.
func (f *fleet) start(s *slot, late time.Duration, predecessor *pod) {
	if f.over() {
		return
	}
	p := &pod{fleet: f, slot: s, name: s.name, nodeID: gossip.MakeNodeID(s.name), spec: s.spec, machine: s.machine, disk: s.disk,
		inbox: newInbox(), started: f.now(), networkAt: f.now() + late, eager: f.plan.eager || s.eager}
	p.run = 1 + len(f.podsWhere(func(q *pod) bool { return q.name == p.name }))
	p.ctx, p.cancel = context.WithCancel(f.ctx)
	if predecessor != nil {
		predecessor.retiring = f.now()
		if f.plan.resume {
			p.inbox = predecessor.inbox
		}
	}
	p.expected = f.heldByAll()
	f.pods, s.pod, f.listed[p.machine] = append(f.pods, p), p, true
	f.logf("%v starts on n%d %v", p, p.machine, p.spec)
	if late > 0 {
		f.logf("%v has no network for %v", p, late)
		f.isolate(late, p.machine)
		if f.plan.available { // the pod will not wait for the data
			f.disturb(late)
		}
	}
	f.outside(func() { f.machines.Start(p.machine) })
}

// boot returns the pod that is due to run on a machine, or nil.
func (f *fleet) boot(h *gossiptest.Host) (p *pod) {
	f.inside(func() {
		if i := slices.IndexFunc(f.pods, func(p *pod) bool { return p.machine == h.Index() && p.host == nil }); i >= 0 {
			p = f.pods[i]
			p.host = h
		} else if f.twin != nil && f.twin.machine == h.Index() {
			p = f.twin
			p.host = h
		}
	})
	return p
}

// Config implements grapevine.Host. It keeps the default timers.
func (p *pod) Config() gossip.Config {
	cfg := p.host.Config()
	cfg.Interval, cfg.Limits = 0, p.spec.limits
	cfg.Limits.Tombstones = p.spec.tombstones
	cfg.Resolvers = []resolver.Resolver{resolver.Func(p.fleet.resolve)}
	cfg.Store = &store{host: p.host.Store(), disk: p.disk}
	return cfg
}

// Run is the main function of the service. The fleet shuts the node down before it cancels ctx, unless the pod crashes.
func (p *pod) Run(ctx context.Context) error {
	if p == nil {
		<-ctx.Done()
		return nil
	}
	f := p.fleet
	cfg := grapevine.Config{Cluster: "model", Name: p.name, Zone: p.spec.zone, DialOnly: p.spec.dialOnly, Host: p}
	if p.spec.disk {
		cfg.Persist = []string{entryPrefix, fillerPrefix, counterName + ":"}
	}
	if p.spec.disk && f.plan.persistUsers {
		cfg.Persist = append(cfg.Persist, presencePrefix)
	}
	handler := slog.DiscardHandler
	if os.Getenv("GRAPEVINE_MODEL_LOG") != "" {
		handler = podLog{handler, p}
	}
	cfg.Logger = slog.New(warningLog{handler, p})
	if p.isTwin {
		p.runTwin(ctx, cfg)
		return nil
	}
	var wg sync.WaitGroup
	// The oracle expects a pod to wait for its seeds even if it has restored a ready state, which only Config.WaitReady promises.
	cfg.WaitReady = f.plan.gateStart || p.spec.disk
	cfg.Setup = func(node *grapevine.Node) error { return p.setUp(node, &wg) }
	node, err := grapevine.Start(p.ctx, cfg)
	if err == nil && !cfg.WaitReady {
		err = node.WaitReady(p.ctx)
	}
	f.inside(func() {
		switch {
		case p.stopping != 0 || !p.isLive():
		case err != nil:
			f.violate(p, "start: %v: %v", p, err)
		default:
			p.ready = f.now()
			f.logf("%v is ready", p)
			f.checkReady(p)
			f.claim(p)
			if !p.eager {
				f.admit(p)
			}
		}
	})
	<-ctx.Done()
	if node != nil {
		_ = node.Close() // the fleet has seen the result of the shutdown, or the pod has crashed
	}
	wg.Wait()
	return nil
}

// setUp registers the pod's handler, and starts the goroutines that follow events and members.
func (p *pod) setUp(node *grapevine.Node, wg *sync.WaitGroup) error {
	f := p.fleet
	hits, err := counter.New(node.Gossip, counterName)
	if err != nil {
		return err
	}
	tally, err := hook.Of(node).Tallies.Open(counterName, 0)
	if err != nil {
		return err
	}
	isFirst := false
	f.inside(func() { p.node, p.hits, p.share, isFirst = node, hits, tally.Key(), p == f.pods[0] })
	// In an ordered plan, the other fixed seed starts only once the first pod is ready.
	if f.plan.available || isFirst && f.plan.ordered && f.plan.fixedSeeds {
		if err := node.Bootstrap(); err != nil {
			return err
		}
	}
	wg.Go(func() {
		for e := range node.WatchMembers(p.ctx) {
			f.inside(func() { f.checkMemberEvent(p, e) })
		}
	})
	if f.plan.crowd > 0 {
		if err := p.watchUsers(wg); err != nil {
			return err
		}
	}
	if p.eager {
		f.inside(func() { f.spawn(func() { f.admit(p) }) })
	}
	return errors.Join(p.subscribe(wg), echo.Handle(node, p.handle))
}

// shutDown removes a pod in the way that m describes. Just before, the pod uses each feature that leaves something
// behind, as it would for its last request.
func (f *fleet) shutDown(p *pod, m move) {
	if p == nil {
		return
	}
	p.retiring = f.now()
	if p.isServing() && m.yield {
		f.logf("%v releases its key", p)
		p.released = f.now()
		f.outside(func() { _ = p.node.Release(p.ctx, roleKey(p.slot.index)) }) // fails only if the pod crashes
		f.exercise("Gossip.Release", nil)
	} else if p.isServing() && m.linger > 0 {
		f.setDraining(p, true)
	}
	if p.isServing() && m.verb == rollSurge {
		f.sleep(m.linger)
	}
	if p.isServing() {
		f.lastWords(p)
		r := rand.New(rand.NewPCG(f.plan.seed, uint64(f.now())))
		f.disconnectSome(p, oneOf(r, 0, 0, 2, maxConnections), r)
	}
	f.until(func() bool { return p.node != nil || !p.isLive() })
	if !p.isLive() || f.over() {
		return
	}

	p.stopping, p.stays = f.now(), m.verb == rollRestart
	if !p.draining {
		p.draining, p.drainingAt = true, f.now()
	}
	losses := f.losses
	if p.stays {
		f.logf("%v stops without leaving", p)
	} else {
		f.logf("%v shuts down", p)
	}
	var err error
	f.outside(func() {
		ctx, cancel := context.WithTimeout(p.ctx, shutdownTimeout)
		defer cancel()
		if p.stays {
			err = p.node.Stop(ctx)
		} else {
			err = p.node.Shutdown(ctx)
		}
	})
	if !p.isLive() {
		return // it has crashed in the meantime
	}
	p.ended = f.now()
	f.logf("%v has stopped: %v", p, err)
	f.dropConnections(p)
	f.noteStored(p, true)
	f.checkShutdown(p, err, losses != f.losses)
	p.cancel()
	f.outside(func() { _ = f.machines.Stop(p.machine) }) // pod.Run always returns nil
}

// stopAll shuts all pods down concurrently.
func (f *fleet) stopAll() {
	if f.over() {
		return
	}
	f.logf("== stop all")
	f.closing = true
	begin, limit := f.now(), 2*time.Second
	if len(f.connections) > 0 {
		limit += handoverTime
	}
	f.concurrently(f.slots, func(s *slot) {
		f.shutDown(s.pod, move{})
		if f.now()-begin > limit {
			f.violate(s.pod, "slow-stop: %v took %v to stop together with all other pods", s.pod, f.now()-begin)
		}
	})
}

// podLog adds the log of a node to the log of the plan.
type podLog struct {
	slog.Handler
	pod *pod
}

func (l podLog) Enabled(context.Context, slog.Level) bool { return true }
func (l podLog) WithAttrs([]slog.Attr) slog.Handler       { return l }

func (l podLog) Handle(_ context.Context, r slog.Record) error {
	var attrs []slog.Attr
	for a := range r.Attrs {
		attrs = append(attrs, a)
	}
	l.pod.fleet.inside(func() { l.pod.fleet.logf("    %v logs %q %v", l.pod, r.Message, attrs) })
	return nil
}
