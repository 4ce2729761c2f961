package gossiptest

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// Sim is one simulated run of a test with hosts and a network in virtual time, created by [Run]. Its methods
// may be called by the function passed to Run, by functions passed to At, and by the applications.
//
// Use it in place of the *testing.T: Sim collects failures so that Run can repeat the run with fewer faults.
// Fatalf and similar methods end the run, and the goroutine that calls them, whichever it is.
type Sim struct {
	world *simhost.World
	name  string
	seed  uint64
	ctx   runContext
	rand  *rand.Rand
	// follow is an agreement of a cluster that is checked all the time; nil: none. See findParting.
	follow *agreement

	calls sync.Map // numbers of the links of each Call: a request may arrive after its Call has ended

	mu sync.Mutex // guards the following fields
	evidence
	override *override      // changes to what the test asks for; nil: none
	only     []int          // numbers of the operations that the test wants; nil: all
	named    map[string]int // number of calls of Do with each name
	skipped  map[operation]bool
	mayLeak  []string // packages given to AllowLeaks
	dirs     dirs
	agreed   time.Duration // when follow last held; -1: never
	owners   []owner       // of the hosts
	fatal    bool
	cleanups []func()

	// Guarded by the World's lock.
	rules   frameRules
	history frameHistory
}

// evidence is what a run leaves for the report of a failure, and for repeating it.
type evidence struct {
	failures      []failure
	logs          []message
	schedule      fault.Schedule  // faults that the test has requested, or that replaced them
	faultCalls    []time.Duration // times of the calls of Faults
	unusedFaults  bool            // some of the given faults do not fit this test
	operations    []performed     // those of Do and History.Do that were not left out
	requested     int             // number of operations, with those left out
	contradiction *contradiction  // the first failed Check of a History; nil: none
	agreement     *agreement      // what the first failed Converged wanted; nil: none has failed
	unchecked     bool            // SkipCheck was called, or another run of the seed was different
	usesConns     bool            // Listen or Dial of a Host was called
}

// override changes what a test asks for when its run is repeated.
type override struct {
	Faults fault.Schedule `json:"faults"` // replace those of the test
	// times of the test's calls of Faults; a fault belongs to the last call before it begins
	CallTimes []time.Duration `json:"asked,omitempty"`
	Only      []int           `json:"operations,omitzero"` // numbers of the operations to perform; nil: all
	Without   []operation     `json:"without,omitempty"`   // operations to leave out, in older files
}

// NetworkModel describes the network of a Sim. The zero value of a field means its default.
type NetworkModel struct {
	Latency     time.Duration // mean one-way latency of a frame; zero means 2ms
	Spread      sim.Spread    // distribution of latencies around the mean
	Jitter      float64       // its width, as a fraction of the mean; zero means 0.1, negative none
	DialLatency time.Duration // additional time until a dialled link is open
	DialTimeout time.Duration // time after which an unanswered dial fails; zero means 1s

	// Distance returns the latency from one host to another, if it is not Latency everywhere. See sim.Zones.
	Distance func(from, to int) time.Duration

	Loss         float64 // share of frames that are lost and sent again, four latencies late
	DatagramLoss float64 // share of frames that are lost for good, which breaks the contract of a link
}

// Network changes the properties of the network from now on. Frames in flight and open links keep
// their latencies.
func (s *Sim) Network(m NetworkModel) {
	m.check()
	s.world.SetModel(m.network())
	s.world.SetLoss(m.Loss, m.DatagramLoss)
}

func (m NetworkModel) check() {
	if m.Latency < 0 || m.DialLatency < 0 || m.DialTimeout < 0 || m.Jitter > 1 && m.Spread != sim.LogNormal ||
		!(m.Loss >= 0 && m.Loss <= 0.9) || !(m.DatagramLoss >= 0 && m.DatagramLoss <= 1) {
		panic(fmt.Sprintf("gossiptest: invalid NetworkModel: %+v", m))
	}
}

func (m NetworkModel) network() simnet.Model {
	return simnet.Model{
		Latency: cmp.Or(m.Latency, 2*time.Millisecond), Spread: simnet.Spread(m.Spread), Jitter: max(cmp.Or(m.Jitter, 0.1), 0),
		DialLatency: m.DialLatency, DialTimeout: cmp.Or(m.DialTimeout, time.Second), Distance: m.Distance,
	}
}

// Seed returns the seed of the run.
func (s *Sim) Seed() uint64 { return s.seed }

// Rand returns the random source of the test, which depends on the seed. Each call returns the same source.
// It is for the function passed to Run and those passed to At; an application uses [Host.Rand].
func (s *Sim) Rand() *rand.Rand { return s.rand }

// Now returns the virtual time since the beginning of the run.
func (s *Sim) Now() time.Duration { return s.world.Now() }

// RunFor lets d pass. It returns after everything due up to and including that instant: timers have
// fired, frames have arrived, and everything they caused is waiting again. RunFor(0) executes what
// is due now. It may be called on any goroutine of the test. Goroutines that wait for the same
// instant continue one after the other.
func (s *Sim) RunFor(d time.Duration) { s.world.Sleep(d) }

// At calls f on a new goroutine when the run has lasted d, or at once if that time has passed. f
// runs before everything else that is due at that instant, except timers of package time. Functions
// due at the same instant are called in the order of the calls of At.
func (s *Sim) At(d time.Duration, f func()) {
	s.world.After(d-s.Now(), func() {
		defer s.recoverPanic("a function given to At")
		f()
	})
}

// MaxSteps sets the number of steps after which a run counts as endless; the default is 5,000,000. The run
// then stops and fails, and reports its last steps. It also fails after a tenth of these steps if the test
// itself waits for something other than the time of the run, such as a channel, and reports where.
//
// Most runs take some thousand steps. Set fewer than the default if the steps of your code are slow:
// Run repeats an endless run several times before it reports it.
func (s *Sim) MaxSteps(n int) { s.world.SetMaxSteps(n) }

// Faults schedules faults at their times, measured from the beginning of the run. They may overlap.
// It panics if a fault is invalid for the existing hosts, or begins in the past. It may be called
// on any goroutine of the test.
func (s *Sim) Faults(faults ...fault.Fault) {
	now, hosts := s.Now(), s.world.Len()
	for i := range faults {
		if err := faults[i].Check(hosts); err != nil {
			advice := ""
			if hosts == 0 {
				advice = ": call NewCluster first"
			}
			panic("gossiptest: Faults: " + err.Error() + advice)
		}
		if faults[i].At < now {
			panic(fmt.Sprintf("gossiptest: Faults: %v is in the past at %v", &faults[i], now))
		}
	}
	s.mu.Lock()
	if s.override != nil {
		faults = s.takeFaults(now, hosts)
	}
	s.faultCalls = append(s.faultCalls, now)
	s.schedule = append(s.schedule, faults...)
	s.mu.Unlock()
	for _, f := range faults {
		s.world.Schedule(f, faultHandler{s})
	}
}

// takeFaults returns the given faults that can happen now. It keeps those that concern future hosts or
// belong to a later call, before which the test may wait for all faults to end. s.mu is locked.
func (s *Sim) takeFaults(now time.Duration, hosts int) (fit fault.Schedule) {
	next := time.Duration(math.MaxInt64)
	if n := len(s.faultCalls) + 1; n < len(s.override.CallTimes) {
		next = s.override.CallTimes[n]
	}
	left := s.override.Faults[:0]
	for _, f := range s.override.Faults {
		switch {
		case f.At >= next:
			left = append(left, f)
		case f.At < now:
			s.unusedFaults = true
		case f.Check(hosts) != nil:
			left = append(left, f)
		default:
			fit = append(fit, f)
		}
	}
	s.override.Faults = left
	return fit
}

// Chaos schedules faults that are drawn from the seed of the run. They begin from now on, or from c.From if
// that is later, measured from the beginning of the run. It may be called on any goroutine of the test.
func (s *Sim) Chaos(c fault.Chaos) {
	if n := s.world.Len(); n < 2 {
		panic(fmt.Sprintf("gossiptest: Chaos with %d hosts, want at least 2: call NewCluster first", n))
	}
	c.From = max(c.From, s.Now())
	s.mu.Lock()
	n := uint64(len(s.schedule))
	s.mu.Unlock()
	s.Faults(c.Schedule(s.world.Len(), simnet.Hash(s.seed, saltFaults, n))...)
}

// Packet is a frame about to be sent from one host to another.
type Packet struct {
	From  int    // the sending host
	To    int    // the receiving host
	Frame []byte // read-only; valid only during the call
}

// Verdict is the decision of a rule about a [Packet]. The zero Verdict lets the packet pass unchanged.
type Verdict struct {
	Drop bool          // lose the packet
	Late time.Duration // delay the packet, and all later ones on its link, by this much
}

// Rule calls f for every frame that is sent from now on, until remove is called. The delays of all
// rules add up, and a frame is lost if any rule drops it. f is called while the simulation is
// locked: it must use only the packet and variables of its own.
func (s *Sim) Rule(f func(p *Packet) Verdict) (remove func()) {
	var undo func()
	s.world.Locked(func() { undo = s.rules.add(f) })
	return func() { s.world.Locked(undo) }
}

// frameRules are functions that decide about frames.
type frameRules []*func(*Packet) Verdict

// add adds a rule, and returns a function that removes it.
func (r *frameRules) add(f func(*Packet) Verdict) (remove func()) {
	*r = append(*r, &f)
	return func() { *r = slices.DeleteFunc(*r, func(other *func(*Packet) Verdict) bool { return other == &f }) }
}

// apply combines the verdicts of all rules.
func (r frameRules) apply(from, to int, frame []byte) (drop bool, late time.Duration) {
	p := &Packet{From: from, To: to, Frame: frame}
	for _, f := range r {
		v := (*f)(p)
		drop, late = drop || v.Drop, late+v.Late
	}
	return drop, late
}
