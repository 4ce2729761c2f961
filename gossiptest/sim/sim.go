package sim

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// Swarm is a simulated network of nodes in virtual time. Create one with [New]. It must be used from one
// goroutine at a time.
type Swarm struct {
	opts    Options
	newCore func(core.Config) machine
	net     *simnet.Net
	nodes   []node

	writeLog  writeLog
	observers []func(Step)
	lastStep  Step // last step reported to observers; its slices are reused

	learned     []Learned // learned infos not yet reported to OnLearn
	changes     []Change  // changes not yet reported to OnChange
	reporting   bool      // report is running
	eventWrites []int     // reused for Event.Writes

	stats Stats
	err   error
}

// Sim is the former name of Swarm.
//
// Deprecated: Use Swarm, since gossiptest.Sim is something else: one run of a test with an application on a
// few hosts.
type Sim = Swarm

// machine is the part of [core.Core] that a Swarm drives.
type machine interface {
	Step(now core.Now, in core.Input) *core.Outputs
	Links() []core.LinkInfo
}

var _ machine = (*core.Core)(nil)

// New returns a Swarm at time 0, with no node started. It panics if an option is invalid.
func New(opts Options) *Swarm {
	return newSim(opts, func(c core.Config) machine { return core.New(c) })
}

func newSim(opts Options, newCore func(core.Config) machine) *Swarm {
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

// MaxPeers returns the maximum number of links that a node dials, and also that it accepts.
func (s *Swarm) MaxPeers() int { return s.opts.MaxPeers }

// Parents returns the maximum number of parents of the node in each tree: 1, or the result of
// [Options.Parents].
func (s *Swarm) Parents(node int) int { return s.opts.parents(node) }

// Len returns the number of nodes, started or not.
func (s *Swarm) Len() int { return len(s.nodes) }

// Now returns the virtual time since [New].
func (s *Swarm) Now() time.Duration { return s.net.Now() }

// Err returns the first error of the simulation itself, with the seed and the time. Possible
// errors: a core broke the rules of its driver, a frame could not be decoded, a node gave up,
// events kept causing events at the same instant without end, or a function called by the Swarm
// panicked. After an error time stands still. It is not
// an error if the protocol merely failed to achieve something.
func (s *Swarm) Err() error { return s.err }

// RunFor advances the simulation by d.
func (s *Swarm) RunFor(d time.Duration) { s.run(s.in(d)) }

// in returns the instant in d, or the last one if there is none.
func (s *Swarm) in(d time.Duration) time.Duration {
	return s.Now() + min(max(d, 0), math.MaxInt64-s.Now())
}

// RunUntil advances the simulation until cond returns true. It calls cond now and then every tenth
// of [Options.Latency]. If that takes longer than limit, it returns an error with the seed and the
// first difference between two nodes. If [Swarm.Err] returns an error, so does RunUntil.
func (s *Swarm) RunUntil(cond func() bool, limit time.Duration) error {
	end, step := s.in(limit), max(s.opts.Latency/10, 1)
	for s.err == nil && !cond() {
		if s.Now() >= end {
			text := ""
			if d := s.Diverged(); d != "" {
				text = ": " + d
			}
			return fmt.Errorf("sim: seed %d: not within %v, at %v%s", s.opts.Seed, limit, s.Now(), text)
		}
		next := s.Now() + step
		if at, ok := s.net.Next(); ok { // nothing changes before the next event
			next = max(next, at)
		}
		s.run(min(next, end))
	}
	return s.err
}

// After calls f in d, before anything else happens at that instant. f may call any method except RunFor and
// RunUntil. Functions due at the same instant are called in the order of the calls of After.
func (s *Swarm) After(d time.Duration, f func()) { s.net.After(d, f) }

// run advances the simulation through all events up to and including the given instant.
func (s *Swarm) run(until time.Duration) {
	ended := false
	defer func() {
		if !ended { // a callback panicked or ended the goroutine
			s.fail(errors.New("a function that was called has not returned"))
		}
	}()
	s.report()
	s.net.Refill()
	for s.err == nil && s.net.Step(until) {
		s.report()
	}
	if err := s.net.Err(); err != nil {
		s.fail(err)
	}
	ended = true
}

// fail records the first error, with the seed and the time.
func (s *Swarm) fail(err error) {
	if s.err == nil {
		s.err = fmt.Errorf("sim: seed %d, at %v: %w", s.opts.Seed, s.Now(), err)
	}
}

// report calls OnLearn and OnChange for what has happened since. These may cause more, which it
// reports as well.
func (s *Swarm) report() {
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

// Trace returns a hash of all inputs and outputs of all cores so far, in order and with their
// times. Two runs with equal Options and calls have equal traces.
func (s *Swarm) Trace() uint64 {
	h := uint64(len(s.nodes))
	for i := range s.nodes {
		h = simnet.Mix(h, s.nodes[i].trace)
	}
	return h
}
