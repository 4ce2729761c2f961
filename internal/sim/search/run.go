// Package search looks for schedules of writes and faults that make a simulated cluster violate the protocol's
// guarantees.
//
// A [Schedule] is plain data: [Generate] creates one from a seed, and [Parse] reads one from text. [Run] simulates
// a schedule, checks the rules of package check, and compares the final state with a reference model that floods
// every write. [Seeds] does this for many seeds.
//
// Adding or removing a fault or a write does not move the rest of a schedule, because each has its own start time.
// It changes the simulation's random choices only for the links and nodes that it affects; see "Randomness" in the
// documentation of package sim.
package search

import (
	"cmp"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
	"github.com/grapevine-go/grapevine/internal/sim/check"
)

// Limit is how long nodes may take to converge after all faults have ended.
const Limit = 30 * time.Second

// restoreTime is how long nodes that restart together may wait before republishing the entries that they restored
// from disk.
const restoreTime = 6 * time.Second

// Result summarizes the simulation of one schedule.
type Result struct {
	Trace uint64        // the result of [sim.Swarm.Trace]
	Steps int           // inputs processed by all nodes
	Quiet time.Duration // longest time that the nodes took to converge once writes and faults had stopped

	// Restless is the number of writers for which the final check for duplicate deliveries was skipped. The check
	// is skipped if links or broadcast trees keep changing, or if the writer keeps making unrelated writes, because
	// duplicates are then legitimate.
	Restless int
}

// Run simulates a schedule. It returns an error if the schedule is invalid. Otherwise it returns the first failure,
// if any, such as a [check.Violation] or the result of [sim.Swarm.Err].
//
// A [fault.HostRate] or [fault.LinkRate] that lasts beyond [Schedule.For] stays in effect until the nodes have
// converged. They must do so within [Limit] plus the time that the slowest line needs to carry every write once for
// each node.
func Run(s Schedule) (Result, error) {
	if err := s.check(); err != nil {
		return Result{}, fmt.Errorf("search: %w", err)
	}
	return RunOn(sim.New(s.Options()), s)
}

// RunOn is like [Run], but uses the given Swarm, which the caller must have created from [Schedule.Options] and not
// yet started.
func RunOn(network *sim.Swarm, s Schedule) (Result, error) {
	r := &run{Schedule: s, s: network, checker: check.Watch(network)}
	r.active = activefaults.New(network, activefaults.Effects{Apply: r.applyFaults, Crash: r.crash, Recover: r.restart})
	r.flood = r.checker.Flood()
	r.stream, r.datagram = network.Loss()
	if r.losesDatagrams() {
		r.checker.Datagrams()
	}
	err := r.run()
	return Result{Trace: network.Trace(), Steps: network.Stats().Steps, Quiet: r.quiet, Restless: r.disturbed}, err
}

// run is the state of a running schedule.
type run struct {
	Schedule
	s       *sim.Swarm
	checker *check.Checker
	flood   *check.Flood
	active  *activefaults.Set
	quiet   time.Duration
	changes int   // number of link changes since testTrees began
	wrote   []int // number of writes per node since testTrees began
	updates int   // number of calls to writeUpdate, used to make each value unique

	disturbed int // reported as Result.Restless

	stream, datagram float64 // the Swarm's baseline loss rates, without any fault
}

func (r *run) run() error {
	r.s.StartAll(r.s.Latency())
	for i := range r.Writes {
		r.s.After(r.Writes[i].At, func() { r.write(&r.Writes[i]) })
	}
	for i := range r.Faults {
		f := r.active.Fault(r.active.Add(r.Faults[i]))
		if f.At >= r.For {
			continue
		}
		r.s.After(f.At, func() { r.beginFault(i) })
		if !r.outlasts(f) {
			r.s.After(min(f.End(), r.For), func() { r.endFault(i) })
		}
	}
	end := r.For
	if r.Busy > 0 {
		end += check.Lag + 5*time.Second
		for n := range r.Nodes {
			r.s.After(r.Busy*time.Duration(n)/time.Duration(r.Nodes), func() { r.writeRepeatedly(n, end) })
		}
	}
	for r.s.Now() < end {
		r.s.RunFor(min(time.Second, end-r.s.Now()))
		r.flood.Spread()
		if r.Busy > 0 {
			_ = r.checker.Linked() // r.err reports any violation below
		}
		if err := r.err(); err != nil {
			return err
		}
	}
	if err := r.drain(); err != nil {
		return err
	}
	if err := r.settle(); err != nil {
		return err
	}
	return r.testTrees()
}

// settle waits for the nodes to converge and then checks their state against the write log and the reference model.
func (r *run) settle() error {
	if r.KeepInfos {
		r.s.RunFor(restoreTime) // until then, nodes may disagree about expired entries
	}
	since := r.s.Now()
	err := r.s.RunUntil(r.agreed, Limit)
	if err := r.err(); err != nil {
		return err
	}
	r.quiet = max(r.quiet, r.s.Now()-since)
	if err := cmp.Or(r.checker.Quiet(), err); err != nil {
		return err
	}
	return r.flood.Compare()
}

// err returns the first error so far.
func (r *run) err() error {
	if err := r.checker.Err(); err != nil {
		return err
	}
	return r.s.Err()
}

// agreed reports whether all nodes have the same entries and high-water marks. It also returns true after a
// violation, so that the caller stops waiting.
func (r *run) agreed() bool {
	if r.checker.Err() != nil {
		return true
	}
	for i := range r.s.Len() {
		if r.s.Digest(i) != r.s.Digest(0) {
			return false
		}
	}
	return r.s.Converged()
}

func (r *run) write(w *Write) {
	// Errors can be ignored here. A write at a stopped node is meant to be skipped, and Swarm.Err reports all other
	// errors.
	switch {
	case w.Delete:
		_ = r.s.Delete(w.Node, w.Key)
	case w.Age != 0:
		_ = r.s.AddAt(w.Node, w.Key, w.value(), w.Age, w.TTL)
	default:
		_ = r.s.Add(w.Node, w.Key, w.value(), w.TTL)
	}
}

func (r *run) writeRepeatedly(node int, end time.Duration) {
	_ = r.s.Add(node, fmt.Sprint("busy/", node), fmt.Append(nil, r.s.Now()), 0) // fails while the node is down
	if r.s.Now()+r.Busy < end {
		r.s.After(r.Busy, func() { r.writeRepeatedly(node, end) })
	}
}

func (r *run) beginFault(i int) {
	r.flood.Spread()
	r.active.Begin(i, 0)
	if r.Faults[i].Kind == fault.Restart {
		r.endFault(i)
	}
}

// endFault ends fault i. It does nothing if the fault has already ended.
func (r *run) endFault(i int) {
	r.flood.Spread()
	r.active.End(i)
}

func (r *run) crash(k fault.Kind, n int) {
	r.flood.Down(n)
	if k == fault.Silence {
		r.s.Silence(n)
	} else {
		r.s.Crash(n)
	}
	if k == fault.Wipe {
		r.s.Wipe(n)
	}
}

func (r *run) restart(_ fault.Kind, n int, isLast bool) {
	if isLast {
		r.s.Start(n)
	}
}

func (r *run) applyFaults(k fault.Kind, _ bool) {
	switch k {
	case fault.Overload:
		for n := range r.Nodes {
			r.s.Busy(n, time.Duration(r.active.Most(fault.Overload, n)*float64(time.Second)))
		}
	case fault.Clock:
		for n := range r.Nodes {
			if offset := time.Duration(r.active.Sum(fault.Clock, n) * float64(time.Second)); offset != r.s.Clock(n) {
				r.s.SetClock(n, offset, 0)
			}
		}
	default:
		r.active.Cut(network{r.s}, r.Nodes)
		r.active.Disturb(network{r.s}, r.Nodes, r.stream, r.datagram)
		r.checker.Congested(r.congested())
	}
}

// network adapts a Swarm to the interface through which package activefaults applies faults.
type network struct{ *sim.Swarm }

// Partition assigns each node to the group part(node). Groups are numbered from 0.
func (n network) Partition(part func(node int) int) {
	parts := make([][]int, n.Len())
	for i := range parts {
		parts[part(i)] = append(parts[part(i)], i)
	}
	n.Swarm.Partition(parts...)
}

// Failure is a schedule that failed.
type Failure struct {
	Schedule Schedule // the simulated schedule
	Err      error    // the error that Run returned
}

// Summary is the result of a search.
type Summary struct {
	Seeds    int           // number of seeds that were run
	Steps    int           // inputs processed by all nodes
	Quiet    time.Duration // maximum of Result.Quiet
	Restless int           // sum of Result.Restless
	Failures []Failure     // ordered by seed
}

// Seeds is shorthand for SeedsOf(Draw, base, n). See [SeedsOf] and [Draw].
func Seeds(base uint64, n int) Summary { return SeedsOf(Draw, base, n) }

// SeedsOf runs the schedule draw(seed) for n consecutive seeds, starting at base. It runs up to GOMAXPROCS
// schedules in parallel, so draw must be safe for concurrent use. After a failure, it starts no more seeds but
// finishes the ones in progress, so the summary may contain several failures.
func SeedsOf(draw func(seed uint64) Schedule, base uint64, n int) Summary {
	return seedsOf(Run, draw, base, n)
}

// seedsOf is like SeedsOf, but simulates each schedule with the given function.
func seedsOf(simulate func(Schedule) (Result, error), draw func(seed uint64) Schedule, base uint64, n int) Summary {
	type done struct {
		res Result
		err error
	}
	all := make([]done, n)
	var (
		next   atomic.Int64
		failed atomic.Bool
		wg     sync.WaitGroup
	)
	for range min(runtime.GOMAXPROCS(0), n) {
		wg.Go(func() {
			for !failed.Load() {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				res, err := simulate(draw(base + uint64(i)))
				all[i] = done{res, err}
				if err != nil {
					failed.Store(true)
				}
			}
		})
	}
	wg.Wait()
	sum := Summary{Seeds: min(int(next.Load()), n)}
	for i, d := range all {
		sum.Steps += d.res.Steps
		sum.Quiet = max(sum.Quiet, d.res.Quiet)
		sum.Restless += d.res.Restless
		if d.err != nil {
			sum.Failures = append(sum.Failures, Failure{draw(base + uint64(i)), d.err})
		}
	}
	return sum
}
