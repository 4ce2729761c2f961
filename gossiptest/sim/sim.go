package sim

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// Swarm is a simulated cluster that runs in virtual time. Create one with [New]. A Swarm is not safe for concurrent
// use.
type Swarm struct {
	opts    Options
	newCore func(core.Config) machine
	net     *simnet.Net
	nodes   []node

	writeLog  writeLog
	observers []func(Step)
	lastStep  Step // last step reported to observers; its slices are reused

	learned     []Learned // queued calls to OnLearn
	changes     []Change  // queued calls to OnChange
	reporting   bool      // reportChanges is running; prevents reentrant calls
	eventWrites []int     // reusable buffer for Event.Writes

	stats Stats
	err   error
}

// machine is the part of [core.Core] that a Swarm drives.
type machine interface {
	Step(now core.Now, in core.Input) *core.Outputs
	Links() []core.LinkInfo
}

var _ machine = (*core.Core)(nil)

// New returns a Swarm at time 0, with no node started. It panics if an option is invalid.
func New(opts Options) *Swarm {
	return newSwarm(opts, func(c core.Config) machine { return core.New(c) })
}

func newSwarm(opts Options, newCore func(core.Config) machine) *Swarm {
	opts = opts.withDefaults()
	s := &Swarm{
		opts:     opts,
		newCore:  newCore,
		nodes:    make([]node, opts.Nodes),
		writeLog: newWriteLog(opts.Nodes),
	}
	s.net = simnet.New(opts.network(s))
	for i := range s.nodes {
		s.nodes[i].id = int32(i)
		s.SetFirewall(i, false) // turns it on for a dial-only node
	}
	for p := range min(opts.Processors, opts.Nodes) {
		var nodes []int
		for i := p; i < opts.Nodes; i += opts.Processors {
			nodes = append(nodes, i)
		}
		s.net.ShareProcessor(nodes)
	}
	return s
}

// Seed returns the seed of the Swarm.
func (s *Swarm) Seed() uint64 { return s.opts.Seed }

// Latency returns the mean one-way latency of a frame.
func (s *Swarm) Latency() time.Duration { return s.opts.Latency }

// MaxPeers returns the limit on a node's outbound links. The same limit applies separately to its inbound links.
func (s *Swarm) MaxPeers() int { return s.opts.MaxPeers }

// Parents returns the maximum number of parents that the node has in each broadcast tree. See [Options.Parents].
func (s *Swarm) Parents(node int) int { return s.opts.parents(node) }

// Len returns the number of nodes, started or not.
func (s *Swarm) Len() int { return len(s.nodes) }

// Now returns the virtual time since [New].
func (s *Swarm) Now() time.Duration { return s.net.Now() }

// Err returns the first fatal error in the simulation, annotated with the seed and the virtual time. It reports a
// core that violated its driver's contract, a frame that could not be decoded, a node that stopped with a fatal
// error, an endless chain of events at a single instant, or a callback that panicked. After an error, virtual time
// no longer advances.
//
// Err does not report failures of the protocol itself, such as nodes that do not converge.
func (s *Swarm) Err() error { return s.err }

// RunFor advances the simulation by d.
func (s *Swarm) RunFor(d time.Duration) { s.run(s.deadline(d)) }

// deadline returns the virtual time d from now, saturating instead of overflowing.
func (s *Swarm) deadline(d time.Duration) time.Duration {
	return s.Now() + min(max(d, 0), math.MaxInt64-s.Now())
}

// RunUntil advances the simulation until cond returns true. It calls cond immediately, and then at intervals of a
// tenth of [Options.Latency]. If cond is still false after limit, RunUntil returns an error that includes the seed
// and the first difference between two replicas. It also stops and returns [Swarm.Err] if the simulation fails.
func (s *Swarm) RunUntil(cond func() bool, limit time.Duration) error {
	end, step := s.deadline(limit), max(s.opts.Latency/10, 1)
	for s.err == nil && !cond() {
		if s.Now() >= end {
			text := ""
			if d := s.Diverged(); d != "" {
				text = ": " + d
			}
			return fmt.Errorf("sim: seed %d: condition not met within %v, at %v%s", s.opts.Seed, limit, s.Now(), text)
		}
		next := s.Now() + step
		if at, ok := s.net.Next(); ok { // skip ahead, because cond cannot change before the next event
			next = max(next, at)
		}
		s.run(min(next, end))
	}
	return s.err
}

// After schedules f to be called after d of virtual time, before any other event at that instant. Functions that
// are due at the same instant run in the order in which they were scheduled. f may call any method except RunFor
// and RunUntil.
func (s *Swarm) After(d time.Duration, f func()) { s.net.After(d, f) }

// run advances the simulation through all events up to and including the given instant.
func (s *Swarm) run(until time.Duration) {
	ended := false
	defer func() {
		if !ended { // a callback panicked or called runtime.Goexit
			s.fail(errors.New("a callback panicked or called runtime.Goexit"))
		}
	}()
	s.reportChanges()
	s.net.Refill()
	for s.err == nil && s.net.Step(until) {
		s.reportChanges()
	}
	if err := s.net.Err(); err != nil {
		s.fail(err)
	}
	ended = true
}

// fail records err, annotated with the seed and the time, unless an error is already recorded.
func (s *Swarm) fail(err error) {
	if s.err == nil {
		s.err = fmt.Errorf("sim: seed %d, at %v: %w", s.opts.Seed, s.Now(), err)
	}
}

// reportChanges makes the queued calls to OnLearn and OnChange, including calls that the callbacks themselves cause to be
// queued.
func (s *Swarm) reportChanges() {
	if s.reporting || len(s.learned) == 0 && len(s.changes) == 0 {
		return
	}
	s.reporting = true
	for i := 0; i < len(s.learned); i++ {
		s.opts.OnLearn(s.learned[i])
	}
	for i := 0; i < len(s.changes); i++ {
		s.opts.OnChange(s.changes[i])
	}
	s.learned, s.changes, s.reporting = s.learned[:0], s.changes[:0], false
}

// Trace returns a hash of every node's inputs and outputs so far, including their order and timing. Two simulations
// with the same Options and the same calls have the same trace.
func (s *Swarm) Trace() uint64 {
	h := uint64(len(s.nodes))
	for i := range s.nodes {
		h = simnet.Mix(h, s.nodes[i].trace)
	}
	return h
}
