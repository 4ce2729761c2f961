package modeltest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/transport"
)

// machinesPerKind is the number of machines for hubs, and for dial-only pods. It leaves room for a surge of all slots.
const machinesPerKind = 2 * maxSlots

// A slot is one replica of the service, which a sequence of pods fills.
type slot struct {
	index   int
	spec    podSpec
	renamed int // number of names that the slot has used
	name    string
	machine int
	disk    *disk
	pod     *pod // the latest pod
	eager   bool // its pods get connections as soon as they run, whatever the plan says
}

// A fleet plays the part of Kubernetes, of the service's clients and of the oracle.
//
// Its goroutines run like coroutines: each holds mu except while it is in the method outside, where it does whatever
// may block.
type fleet struct {
	sim      *gossiptest.Sim
	machines *gossiptest.Cluster[*pod]
	plan     deployPlan
	ctx      context.Context // canceled when the plan ends

	mu sync.Mutex // guards the following fields, the slots and the pods
	ledger
	presence
	slots   []*slot
	retired [maxSlots]int // number of names that the slot had used when it was last removed
	pods    []*pod        // all pods that have ever started
	free    []int         // unused machines, in the order in which they were freed
	listed  map[int]bool  // the machines that the DNS name resolves to
	stuck   int           // number of machines that stuck pods occupy
	twin    *pod          // the second process of a pod, or nil

	skew, skewEnd time.Duration // the most that a clock has been ahead, and when the correct time catches up
	disturbedAt   time.Duration // when the calm last ended

	rolling   bool          // a rollout is in progress
	tasks     int           // number of goroutines from spawn that are running
	calm      bool          // no fault has occurred since the cluster last converged
	faultsEnd time.Duration // when the last fault ends
	losses    int           // number of pods that have ended without promising to have passed their data on
	recovery  *recovery     // nil unless the cluster is recovering from a full outage, and waits for its data

	log []string
	err error // the first violation
}

// runDeployPlan makes the moves of a plan, and stops at the first violation.
func runDeployPlan(s *gossiptest.Sim, plan deployPlan) *fleet {
	ctx, cancel := context.WithCancel(s.Context())
	f := &fleet{sim: s, plan: plan, ctx: ctx, ledger: newLedger(), listed: map[int]bool{}, calm: true}
	f.upsetAt, f.closedAt = map[string]time.Duration{}, map[string]time.Duration{}
	s.Network(gossiptest.NetworkModel{Latency: plan.latency, Jitter: 0.5})
	f.machines = gossiptest.NewCluster(s, 2*machinesPerKind, f.boot)
	for i := range f.machines.Len() {
		f.machines.Crash(i)
		f.free = append(f.free, i)
	}
	s.Faults(fault.Fault{Kind: fault.Firewall, For: 24 * time.Hour, Nodes: slices.Clone(f.free[machinesPerKind:])})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.logf("latency %v, fixed seeds %v, Config.WaitReady %v, subscribers resume %v, few events %v, availability %v",
		plan.latency, plan.fixedSeeds, plan.gateStart, plan.resume, plan.fewEvents, plan.available)
	f.logf("up to %d connections for each new pod, eager %v, persisted %v", plan.crowd, plan.eager, plan.persistUsers)
	f.sleep(time.Second) // a time of 0 means "never" in the fields of a pod
	f.monitor()
	f.create()
	for _, m := range plan.moves {
		if !f.over() {
			f.make(m)
			f.sleep(1700 * time.Microsecond) // orders the moves
		}
	}
	f.checkQuietAtLimit()
	f.settle()
	f.checkQuiet()
	f.checkHealth()
	f.stopAll()
	f.checkCalls()

	cancel()
	for _, p := range f.live() {
		p.ended = f.now()
		f.outside(func() { f.machines.Crash(p.machine) })
	}
	for f.tasks > 0 {
		f.sleep(time.Second)
	}
	return f
}

func (f *fleet) now() time.Duration { return f.sim.Now() }

// over reports whether the plan has ended, so that its goroutines must return.
func (f *fleet) over() bool { return f.err != nil || f.ctx.Err() != nil }

func (f *fleet) logf(format string, args ...any) {
	if !f.over() {
		f.log = append(f.log, fmt.Sprintf("%8.3fs %s", f.now().Seconds(), fmt.Sprintf(format, args...)))
	}
}

// outside calls fn without the lock.
func (f *fleet) outside(fn func()) {
	f.mu.Unlock()
	defer f.mu.Lock()
	fn()
}

// inside calls fn with the lock, from a goroutine of a node.
func (f *fleet) inside(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

func (f *fleet) sleep(d time.Duration) { f.outside(func() { f.sim.RunFor(d) }) }

// until waits until done returns true or the plan ends. It checks often at first, so that one step of a rollout
// follows the previous one closely.
func (f *fleet) until(done func() bool) {
	for d := time.Millisecond; !f.over() && !done(); d = min(d*3/2, 200*time.Millisecond) {
		f.sleep(d)
	}
}

// spawn runs fn on a new goroutine. The simulator starts such goroutines one at a time, which makes runs repeatable.
func (f *fleet) spawn(fn func()) {
	f.tasks++
	f.sim.At(f.now(), func() {
		f.inside(func() {
			fn()
			f.tasks--
		})
	})
}

// concurrently calls fn for each slot on its own goroutine, and waits for the calls to return.
func (f *fleet) concurrently(slots []*slot, fn func(*slot)) {
	left := len(slots)
	for _, s := range slots {
		f.spawn(func() {
			fn(s)
			left--
		})
	}
	f.until(func() bool { return left == 0 })
}

func (f *fleet) make(m move) {
	r := rand.New(rand.NewPCG(m.pick, 0))
	if m.verb.isRollout() {
		f.until(func() bool { return !f.rolling })
		f.rolling = true
		f.spawn(func() {
			f.rollOut(m, r)
			f.rolling = false
		})
		return
	}
	switch m.verb {
	case stickPod:
		f.addStuckPod(m.silent)
	case crashSome, crashHubs:
		f.crash(m, r)
	case cutOff:
		f.partition(m, r)
	case overfill:
		f.overfill(m, r)
	case applyLoad:
		f.load(m, r)
	case traffic:
		f.comeAndGo(m, r)
	case rush:
		f.rush(m, r)
	case strand:
		f.strand(m, r)
	case startTwin:
		f.startTwin(r)
	case useEveryWay:
		f.useEveryWay(r)
	case repairKey:
		f.repair(r)
	case makeRoom:
		f.deleteFillers()
	case letTimePass:
		f.sleep(m.span)
	case settleDown:
		f.settle()
	default:
		if serving := f.serving(); len(serving) > 0 {
			p := oneOf(r, serving...)
			f.logf("%v: %s", p, m.verb)
			f.spawn(func() { f.use(p, m, r) })
		}
	}
}

// create starts the first pods.
func (f *fleet) create() {
	for i := range f.plan.stuckAtFirst {
		f.addStuckPod(i == 0)
		f.disturb(0)
	}
	if !f.plan.ordered {
		f.grow(f.plan.size, 0)
	}
	for len(f.slots) < f.plan.size && !f.over() {
		f.grow(1, 0)
	}
	f.sleep(grace)
}

// grow adds up to n slots, and starts their pods concurrently. After the first pods, the limits are those of the other
// slots, which a rollout may have changed.
func (f *fleet) grow(n int, late time.Duration) {
	first := len(f.slots)
	for i := first; i < min(first+n, maxSlots); i++ {
		s := &slot{index: i, spec: f.plan.specs[i], renamed: f.retired[i]}
		if first > 0 && len(f.pods) >= f.plan.size {
			s.spec.limits = f.slots[i%first].spec.limits
		}
		s.machine = f.allocate(s.spec)
		s.rename()
		f.slots = append(f.slots, s)
		f.listed[s.machine] = true
	}
	f.concurrently(f.slots[first:], func(s *slot) {
		f.start(s, late, nil)
		f.awaitReady(s)
	})
}

func (s *slot) rename() {
	s.name = fmt.Sprintf("%c%d", 'a'+s.index, s.renamed)
	s.renamed++
	s.disk = newDisk(nil)
}

// allocate reserves a machine. Dial-only pods get those behind a firewall.
func (f *fleet) allocate(spec podSpec) (machine int) {
	isUnfit := func(i int) bool { return (i >= machinesPerKind) != spec.dialOnly }
	fitting := slices.DeleteFunc(slices.Clone(f.free), isUnfit)
	machine = fitting[0]
	if f.plan.reuseAddress && len(f.pods) >= f.plan.size {
		machine = fitting[len(fitting)-1]
	}
	f.free = slices.DeleteFunc(f.free, func(i int) bool { return i == machine })
	return machine
}

func (f *fleet) release(machine int) {
	f.free = append(f.free, machine)
	delete(f.listed, machine)
}

func (f *fleet) isSeed(machine int) bool {
	if f.plan.fixedSeeds {
		return machine < baseSlots
	}
	return f.listed[machine] && machine < machinesPerKind
}

// resolve is the resolver of all pods.
func (f *fleet) resolve(context.Context) (addrs []transport.Addr, _ error) {
	f.inside(func() {
		for i := range machinesPerKind {
			if f.isSeed(i) {
				addrs = append(addrs, transport.MakeAddr("sim", fmt.Sprint("n", i)))
			}
		}
	})
	return addrs, nil
}

func (f *fleet) rollOut(m move, r *rand.Rand) {
	f.logf("== %s", m.verb)
	switch m.verb {
	case scaleUp:
		f.grow(m.count, m.late)
	case scaleDown:
		if f.plan.fixedSeeds {
			m.count = max(m.count, baseSlots)
		}
		f.shrink(m.count, m.span, r)
	case runJob:
		size := len(f.slots)
		f.grow(1, m.late)
		f.shrink(size, 0, r)
	case outage:
		f.outage(m, r)
		f.restoreAfterOutage(r)
	case crashLoop:
		f.crashLoop(m, r)
	case copyDisk:
		f.copyDisk(m, r)
	case correctClock:
		f.correctClock(m, r)
	case pausePod:
		f.pause(m, r)
	case brokenRelease:
		f.releaseBroken(m, r)
	case fatalRelease:
		f.releaseFatal(m, r)
		f.restoreAfterOutage(r)
	default:
		f.replaceAll(m, r)
	}
	f.logf("== end of %s", m.verb)
}

// shrink removes all but the first n slots. Their pods begin to shut down at random times within span.
func (f *fleet) shrink(n int, span time.Duration, r *rand.Rand) {
	n = min(n, len(f.slots))
	removed := slices.Clone(f.slots[n:])
	f.slots = f.slots[:n]
	f.concurrently(removed, func(s *slot) {
		f.sleep(time.Duration(r.Int64N(int64(span) + 1)))
		f.shutDown(s.pod, move{})
		f.release(s.machine)
		f.retired[s.index] = s.renamed
	})
}

// replaceAll replaces the pods in batches, from the last slot to the first. It stops at the first pod that has no room
// for the data, and rolls that pod back.
func (f *fleet) replaceAll(m move, r *rand.Rand) {
	stalled := false
	for end := len(f.slots); end > 0 && !stalled && !f.over(); {
		// A fixed seed must keep its address. Without a second hub, nobody could reach a pod that is replaced in place.
		surge := len(f.slots) == 1 || m.verb == rollSurge && (end > baseSlots || !f.plan.fixedSeeds)
		begin := end - 1
		if surge && f.plan.fixedSeeds {
			begin = max(end-m.count, baseSlots)
		} else if surge {
			begin = max(end-m.count, 0)
		}
		f.concurrently(f.slots[begin:end], func(s *slot) {
			limits := s.spec.limits
			if m.limits != nil {
				limits = oneOf(r, m.limits...)
			}
			if surge && !f.surge(s, m, limits) || !surge && !f.replaceInPlace(s, m, limits) {
				stalled = true
			}
		})
		end = begin
		f.sleep(m.span)
	}
}

func (f *fleet) replaceInPlace(s *slot, m move, limits gossip.Limits) (ok bool) {
	if m.verb == rollRestart {
		m.rename, m.late = false, 0 // a pod that has not left must be back before its suspicion ends
	}
	replace := func(limits gossip.Limits) bool {
		old := s.pod
		f.shutDown(old, m)
		if m.rename {
			s.rename()
		}
		s.spec.limits = limits
		f.start(s, m.late, old)
		return f.awaitReady(s)
	}
	before := s.spec.limits
	if ok = replace(limits); !ok {
		f.logf("== roll back")
		replace(before)
	}
	return ok
}

func (f *fleet) surge(s *slot, m move, limits gossip.Limits) (ok bool) {
	m.verb = rollSurge
	before := *s
	s.spec.limits, s.machine = limits, f.allocate(s.spec)
	s.rename()
	f.start(s, m.late, nil)
	surplus := before.pod
	if ok = f.awaitReady(s); !ok {
		f.logf("== roll back")
		surplus, before.renamed = s.pod, s.renamed
		*s = before
		if !s.pod.isLive() {
			f.start(s, 0, s.pod)
		}
	}
	f.shutDown(surplus, m)
	f.release(surplus.machine)
	return ok
}

// isBehindFullPod reports whether p blames a limit for not being ready, and another pod has indeed dropped entries.
func (f *fleet) isBehindFullPod(p *pod) bool {
	isFull := func(q *pod) bool { return q != p && q.isServing() && q.node.Status().Incomplete }
	return errors.Is(p.node.CheckReady(), gossip.ErrLimit) && slices.ContainsFunc(f.pods, isFull)
}

// awaitReady waits until the slot's pod passes the readiness check. It returns false if the pod rightly does not.
func (f *fleet) awaitReady(s *slot) bool {
	f.until(func() bool {
		p := s.pod
		if !p.isLive() || p.node == nil || p.ready != 0 {
			return p.isServing()
		}
		if f.now() > max(p.networkAt, f.faultsEnd)+stallTime && f.lacksRoom(p) {
			return true
		}
		if f.now() > max(p.networkAt, f.faultsEnd)+stallTime {
			f.deleteUnobtainable(p)
		}
		if f.isOverdue(p.networkAt) && p.ready == 0 && f.isBehindFullPod(p) {
			return true
		}
		if f.isOverdue(p.networkAt) && p.ready == 0 {
			f.violate(p, "unready: %v has room for the data, but does not pass the check: %v", p, p.node.CheckReady())
		}
		return false
	})
	return f.over() || s.pod.ready != 0
}

// disturb records a fault that lasts for d.
func (f *fleet) disturb(d time.Duration) {
	if f.calm {
		f.disturbedAt, f.endedWhenCalm = f.now(), f.ended
	}
	f.calm, f.faultsEnd = false, max(f.faultsEnd, f.now()+d)
}

// isolate cuts the given machines off from all others for d.
func (f *fleet) isolate(d time.Duration, machines ...int) {
	if d > 0 {
		f.sim.Faults(fault.Fault{Kind: fault.Partition, At: f.now(), For: d, Nodes: machines})
	}
}

// some returns up to n random live pods.
func (f *fleet) some(n int, r *rand.Rand) []*pod {
	pods := f.live()
	r.Shuffle(len(pods), func(i, j int) { pods[i], pods[j] = pods[j], pods[i] })
	return pods[:min(n, len(pods))]
}

func (f *fleet) partition(m move, r *rand.Rand) {
	var machines []int
	pods := f.some(m.count, r)
	for _, p := range pods {
		machines = append(machines, p.machine)
	}
	if len(pods) > 0 {
		f.logf("%v are cut off for %v", pods, m.span)
		f.disturb(m.span)
		f.isolate(m.span, machines...)
	}
}

// overfill lets each side of a partition fill up, so that together they exceed the limit.
func (f *fleet) overfill(m move, r *rand.Rand) {
	m.span = 6 * time.Second
	f.partition(m, r)
	for _, p := range f.serving() {
		f.spawn(func() { f.fill(p, m.size) })
	}
}

// kill crashes p, unless it has ended. If m.silent is true, its machine does not respond for m.span.
func (f *fleet) kill(p *pod, m move) {
	if !p.isLive() {
		return
	}
	f.noteStored(p, false)
	f.disturb(m.span)
	if m.silent {
		f.logf("%v loses power for %v", p, m.span)
		f.isolate(m.span, p.machine)
	} else {
		f.logf("%v crashes for %v", p, m.span)
	}
	p.ended, p.unclean = f.now(), true
	f.dropConnections(p)
	f.forgive(p, false)
	// A departure is a write, and the latest ones may be on no disk. A pod that has yet to become ready may not have them either.
	if !slices.ContainsFunc(f.live(), func(q *pod) bool { return q.ready != 0 }) {
		for _, q := range f.pods {
			q.unclean = q.unclean || f.now() <= q.ended+persistTime
		}
	}
	f.machines.Crash(p.machine)
	p.cancel() // after the crash, which the goroutines that this wakes would otherwise race with
}

// crash crashes some pods, and restarts each after m.span unless a rollout has taken care of its slot.
func (f *fleet) crash(m move, r *rand.Rand) {
	pods := f.some(m.count, r)
	if m.verb == crashHubs {
		pods = slices.DeleteFunc(f.live(), func(p *pod) bool { return p.spec.dialOnly })
	}
	for _, p := range pods {
		if !p.isLive() {
			continue
		}
		f.kill(p, m)
		f.spawn(func() {
			f.sleep(m.span + time.Millisecond)
			switch s := p.slot; {
			case p.retiring != 0 || !slices.Contains(f.slots, s):
			case s.machine != p.machine: // its successor is starting elsewhere
				delete(f.listed, p.machine)
			case s.pod == p:
				if m.rename {
					s.rename()
				}
				f.start(s, 0, p)
			}
		})
	}
}
