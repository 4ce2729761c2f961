package gossip

import (
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/transport"
)

// Gossip is a node of the network. Any number of goroutines may call its methods at any time,
// before and after Run too.
type Gossip struct {
	cfg        Config
	addr       transport.Addr // of the Transport
	limits     frameLimits
	sched      simhook.Scheduler // simulated scheduler; nil: that of Go
	times      simhook.Times     // time source of the simulated scheduler; nil: Config.Clock
	tracer     simhook.Tracer    // records inputs and outputs of the core; nil: nobody does
	inbox      *inbox
	goroutines tasks.Group
	stats      counters

	created   time.Time    // by Config.Clock; core.Now.Mono counts from here
	lastInput atomic.Int64 // core.Now.Mono of the last input
	ran       atomic.Bool
	stopping  atomic.Bool
	accepted  atomic.Int64 // open links that peers dialled

	// What readers see.
	commands   commands
	stamps     stamps
	records    *readindex.Index
	snapshot   atomic.Pointer[snapshot]
	nodeID     atomic.Uint64
	joinedAt   atomic.Int64                // core.Now.Mono at which the node had joined; math.MaxInt64: not yet
	deletions  atomic.Int64                // deleted and expired infos that the core remembers
	tombstones atomic.Int64                // of these, the deletions
	system     atomic.Pointer[core.Record] // the last system config that decodes; nil: none so far
	missing    []*gossippb.NodeDescriptor  // of nodes that have not come back since the last run

	failsAt      sync.Map // by key of a live suspicion: the core.Now.Mono from which its node counts as failed
	unreachable  sync.Map // by NodeID: an Attempt for each member that does not answer at its address
	watches      sync.Map // the active callbacks and watches: a *watch each
	jsonDecoders sync.Map // by key: the decodeFunc of ShowAsJSON

	updating chan struct{} // has room for one: the Update of a View that is under way

	// deferredDescriptor waits until Run has read the ID of this node; nil: none does.
	deferredDescriptor atomic.Pointer[gossippb.NodeDescriptor]

	// Each is closed once this is so:
	connected    chan struct{} // KeyClusterID was seen
	restored     chan struct{} // the node holds what its Store has
	caughtUp     chan struct{} // the node has caught up
	missingKnown chan struct{} // missing is complete
	stopped      chan struct{} // stopping is true
	done         chan struct{} // Run has ended
}

// snapshot is the state that the loop publishes for readers. They do not change it. The loop publishes one
// when a link or a state changes, not for each info: a number that changes with the infos is an atomic field
// of Gossip, as deletions is.
type snapshot struct {
	running     bool
	started     time.Time
	incarnation uint64 // as the Store has it
	cluster     string
	hasOthers   bool // the resolvers name others, or have not answered
	sentinel    bool // KeySentinel was seen
	caughtUp    bool
	clockOffset time.Duration // correction of the stamps of this node
	links       []core.LinkInfo
	traffic     []*traffic // of links, in their order; nil for callers
	attempts    []Attempt
	storeError  error
}

func (s *snapshot) hasLink() bool {
	return slices.ContainsFunc(s.links, func(k core.LinkInfo) bool { return k.Admitted && !k.Caller })
}

// New returns a node that is ready to Run. It copies cfg and checks it: one error, which wraps
// ErrConfig, reports every problem. New starts nothing and does no I/O.
func New(cfg Config) (*Gossip, error) {
	asked := cfg.Limits
	cfg, err := cfg.complete()
	if err != nil {
		return nil, err
	}
	g := &Gossip{
		cfg:          cfg,
		addr:         cfg.Transport.Addr(),
		limits:       newFrameLimits(&cfg),
		sched:        simhook.Of(cfg.Clock),
		inbox:        newInbox(),
		created:      cfg.Clock.Now(),
		commands:     commands{overlay: make(map[string]pendingWrite)},
		records:      new(readindex.Index),
		updating:     make(chan struct{}, 1),
		connected:    make(chan struct{}),
		restored:     make(chan struct{}),
		caughtUp:     make(chan struct{}),
		missingKnown: make(chan struct{}),
		stopped:      make(chan struct{}),
		done:         make(chan struct{}),
	}
	g.times, _ = cfg.Clock.(simhook.Times)
	g.tracer, _ = cfg.Clock.(simhook.Tracer)
	if !cfg.KeepNodeID { // else Run reads it from the Store
		g.nodeID.Store(uint64(cfg.NodeID))
	}
	g.joinedAt.Store(math.MaxInt64)
	g.snapshot.Store(&snapshot{cluster: cfg.ClusterID})
	allowed := cfg.Limits.Key + cfg.Limits.Value
	if g.limits.info < allowed && (asked.Key > 0 || asked.Value > 0) {
		g.report(logEvent{level: slog.LevelWarn,
			text: "the transport's frame limit is below the configured Limits; larger entries will be refused",
			args: []any{"allowed", allowed, "carried", g.limits.info}})
	}
	return g, nil
}

// Clock returns the clock of the node: Config.Clock.
func (g *Gossip) Clock() clock.Clock { return g.cfg.Clock }

// coreLimits returns the limits of the node's core.
func (g *Gossip) coreLimits() core.Limits {
	l := &g.cfg.Limits
	return core.Limits{Infos: l.Infos, Spare: l.Infos / 4, Origins: l.Origins, Tombstones: l.Tombstones,
		Frame: g.limits.frame, Key: l.Key, Value: l.Value}
}

// now returns the current time. Mono starts at 1, because the core reads 0 as "never", and never
// falls below the time of the last input.
func (g *Gossip) now() core.Now {
	if g.times != nil {
		mono, wall := g.times.Times()
		return core.Now{Mono: max(1, mono, g.lastInput.Load()), Wall: wall}
	}
	t := g.cfg.Clock.Now()
	return core.Now{Mono: max(1+int64(t.Sub(g.created)), g.lastInput.Load()), Wall: t.UnixNano()}
}

// report hands e to the loop. If the loop has ended, it counts e as dropped.
func (g *Gossip) report(e logEvent) {
	e.locate(g.cfg.Logger)
	if !g.inbox.put(message{kind: inReport, body: &e}) {
		g.stats.eventsDropped.Add(1)
	}
}

// Done returns a channel that is closed when Run ends, for whatever reason. If Run is never called,
// the channel stays open.
func (g *Gossip) Done() <-chan struct{} { return g.done }

// GetNodeID returns the ID of this node, or 0 if it has none yet.
func (g *Gossip) GetNodeID() NodeID { return NodeID(g.nodeID.Load()) }
