package modeltest

import (
	"math/rand/v2"
	"time"
)

// Timers are scaled so that weeks pass in a few thousand events.
const (
	ping      = time.Minute
	day       = 12 * ping // Timers.TombstoneTTL
	retention = 30 * day
	settling  = 6 * ping // time within which connected nodes must converge
)

var (
	keys     = []string{"a:1", "a:2", "a:3", "b:1", "b:2"}
	keepSets = [][]string{{"a:", "b:"}, {"a:", "b:"}, {"a:", "b:"}, {"a:"}, {"b:"}, nil}
)

// action is what a step does.
type action int

const (
	doPut       action = iota // AddInfo
	doDelete                  // DeleteInfo
	doPutAt                   // AddInfoAt with a new value
	doImport                  // AddInfoAt with the value and stamp of an earlier write, as from a backup
	doDeleteAt                // DeleteInfoAt
	doCrash                   // the node stays down
	doTear                    // the node crashes after a few more calls of its Store, and stays down
	doStop                    // clean stop; the node stays down
	doStart                   // starts a node that is down
	doRestart                 // clean stop and start
	doBlackout                // all nodes crash
	doWipe                    // the node crashes and loses its disk
	doDamage                  // the node crashes and one value on its disk is damaged
	doBackup                  // copies the node's disk
	doRestore                 // the node crashes and gets the latest copy of a disk
	doPartition               // cuts some nodes off for a while
	doJump                    // the node's clock is wrong for a while
	doWait                    // hours or weeks pass
	doSettle                  // checks that connected nodes converge
)

// weights are the relative frequencies of the actions.
var weights = [...]int{
	doPut: 16, doDelete: 9, doPutAt: 5, doImport: 5, doDeleteAt: 3, doCrash: 4, doTear: 2, doStop: 4, doStart: 10,
	doRestart: 5, doBlackout: 1, doWipe: 2, doDamage: 2, doBackup: 2, doRestore: 2, doPartition: 4, doJump: 2,
	doWait: 9, doSettle: 5,
}

// step is one step of a plan. Every step is valid in every state, if only as a no-op, so that a failing plan
// can be reduced by removing steps.
type step struct {
	action action
	node   int
	key    string
	ttl    time.Duration // of a write
	stored bool          // a write is followed by WaitStored
	span   time.Duration // of a wait, a partition or a wrong clock
	pick   int           // random number for the remaining choices
	pause  time.Duration // time until the next step
}

// plan is a cluster and what happens to it.
type plan struct {
	seed   uint64
	keeps  [][]string // KeepInfos of each node
	keepID bool       // nodes use KeepNodeID, so that a disk can be copied to another node
	steps  []step
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// newPlan generates the plan of a seed.
func newPlan(seed uint64) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := plan{seed: seed, keepID: r.IntN(2) == 0, keeps: [][]string{keepSets[0]}}
	for range 1 + r.IntN(4) {
		p.keeps = append(p.keeps, oneOf(r, keepSets...))
	}
	r.Shuffle(len(p.keeps), func(i, j int) { p.keeps[i], p.keeps[j] = p.keeps[j], p.keeps[i] })

	// Each plan omits some actions. Otherwise, one fault would usually excuse the effects of another.
	var actions []action
	for a, weight := range weights {
		a := action(a)
		essential := a == doPut || a == doStart || a == doWait
		if !essential && r.IntN(4) == 0 || a == doJump && r.IntN(2) == 0 {
			continue
		}
		for range weight {
			actions = append(actions, a)
		}
	}
	used := keys[r.IntN(len(keys)-1):]
	left := oneOf(r, 5*day, 15*day, 28*day, 45*day) // limits the waits, and so the cost
	for range 30 + r.IntN(40) {
		s := step{
			action: oneOf(r, actions...),
			node:   r.IntN(len(p.keeps)),
			key:    oneOf(r, used...),
			ttl:    oneOf(r, 0, 0, 0, 0, 0, 0, 0, ping, day/2, 3*day),
			stored: r.IntN(4) > 0,
			span:   oneOf(r, day/8, day/2, day, 2*day, 3*day, 8*day, 20*day, 30*day),
			pick:   r.IntN(1 << 30),
			pause:  oneOf(r, 0, 3*time.Millisecond, time.Second, 10*time.Second, 10*time.Second, ping),
		}
		s.span += time.Duration(r.Int64N(int64(s.span/4))) - s.span/8
		if s.action == doWait {
			s.span = min(s.span, max(left, day/8))
			left -= s.span
		}
		p.steps = append(p.steps, s)
	}
	return p
}
