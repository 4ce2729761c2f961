package modeltest

import (
	"math/rand/v2"
	"slices"
	"time"
)

// Timers are scaled so that weeks pass in a few thousand events.
const (
	ping     = time.Minute
	day      = 12 * ping // Timers.TombstoneTTL
	month    = 30 * day
	settling = 6 * ping // time within which connected nodes must converge
)

var (
	keys     = []string{"a:1", "a:2", "a:3", "b:1", "b:2"}
	keepSets = [][]string{{"a:", "b:"}, {"a:", "b:"}, {"a:", "b:"}, {"a:"}, {"b:"}, nil}
)

// An action is the kind of operation that a step performs.
type action int

const (
	doPut       action = iota // Put
	doDelete                  // Delete
	doPutAt                   // versioned Put with a new value
	doImport                  // versioned Put with the value and stamp of an earlier write, as from a backup
	doDeleteAt                // versioned Delete
	doCrash                   // the node crashes and stays down
	doTear                    // the node crashes after a few more calls of its Store, and stays down
	doStop                    // clean stop; the node stays down
	doStart                   // starts a node that is down
	doRestart                 // clean stop and start
	doBlackout                // all nodes crash
	doWipe                    // the node crashes and loses its disk
	doDamage                  // the node crashes and one value on its disk is damaged
	doBackup                  // copies the node's disk
	doRestore                 // the node crashes and gets the latest copy of a disk
	doPartition               // isolates some nodes for a while
	doJump                    // the node's clock is wrong for a while
	doWait                    // hours or weeks pass
	doLongWait                // like doWait, but for almost 30 days; used only in motifs
	doSettle                  // checks that connected nodes converge
	doSessions                // writes and deletes many ephemeral entries; see churn_test.go
	doJobs                    // writes and deletes many permanent entries
	doVisit                   // an ephemeral Put, followed by Delete
)

// weights are the relative frequencies of the actions.
var weights = [...]int{
	doPut: 16, doDelete: 9, doPutAt: 5, doImport: 5, doDeleteAt: 3, doCrash: 4, doTear: 2, doStop: 4, doStart: 10,
	doRestart: 5, doBlackout: 1, doWipe: 2, doDamage: 2, doBackup: 2, doRestore: 2, doPartition: 4, doJump: 2,
	doWait: 9, doSettle: 5,
}

// motifs are sequences of actions on one key that independent random choices would rarely produce. Actions marked
// with the flag other run on a second node. Each action of a motif is occasionally skipped.
var motifs = [][]action{
	{doStop, doPut | other, doBlackout, doStart, doWait, doStart, doStart}, // the node that missed the write runs alone
	{doPut, doCrash, doWipe | other, doStart | other, doWait, doStart},     // the node with the only copy is down
	{doPartition, doPutAt, doCrash, doWait, doStart},                       // a write on the isolated side
	{doPut, doSettle, doStop, doDelete | other, doWait, doRestart | other, doWait, doStart},
	{doPut, doSettle, doPartition, doDelete, doWait, doRestart, doWait},
	{doPut, doSettle, doBackup, doDelete | other, doWait, doRestore, doStart},
	{doPut, doSettle, doStop, doDelete | other, doLongWait, doStart},
	{doPut, doSettle, doCrash, doDelete | other, doRestart | other, doLongWait, doRestart | other, doStart},
	{doPut, doDelete, doWait, doImport, doRestart, doRestart | other},
	{doPut, doSettle, doDelete, doCrash, doWait, doImport | other, doStart},
	{doPut, doSettle, doStop, doDelete | other, doPutAt | other, doWait, doStart},
}

// other is a flag for actions in motifs. It runs the action on a second node.
const other action = 1 << 8

// step is one step of a plan. Every step is valid in every state, if only as a no-op, so that a failing plan
// can be reduced by removing steps.
type step struct {
	action action
	node   int
	key    string
	ttl    time.Duration // TTL, if the step is a write
	stored bool          // whether a write is followed by WaitStored
	span   time.Duration // duration of a wait, a partition or a clock fault
	pick   int           // random number for the remaining choices
	pause  time.Duration // time until the next step

	ephemeral bool // whether a doPut is part of a doVisit
}

// A plan is a cluster configuration and the steps to run on it.
type plan struct {
	seed    uint64
	keeps   [][]string // KeepInfos of each node
	keepID  bool       // whether nodes use KeepNodeID, which allows copying a disk to another node
	budgets []int      // Limits.Tombstones of each node
	steps   []step
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// newPlan generates a plan deterministically from seed.
func newPlan(seed uint64) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := plan{seed: seed, keepID: r.IntN(2) == 0, keeps: [][]string{keepSets[0]}}
	for range 1 + r.IntN(4) {
		p.keeps = append(p.keeps, oneOf(r, keepSets...))
	}
	r.Shuffle(len(p.keeps), func(i, j int) { p.keeps[i], p.keeps[j] = p.keeps[j], p.keeps[i] })

	// Each plan omits some kinds of action. If every kind of fault occurred, the oracle would have to permit almost
	// any outcome.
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
	left := oneOf(r, 2*day, 8*day, 32*day, 45*day) // budget for the total wait time, which bounds the cost of the plan
	add := func(a action, node int, key string) {
		s := step{
			action: a, node: node, key: key,
			ttl:    oneOf(r, 0, 0, 0, 0, 0, 0, 0, ping, day/2, 3*day),
			stored: r.IntN(4) > 0,
			span:   oneOf(r, day/8, day/2, day, 2*day, 2*day, 3*day, 3*day, 8*day, 20*day, 28*day),
			pick:   r.IntN(1 << 30),
			pause:  oneOf(r, 0, 3*time.Millisecond, time.Second, 10*time.Second, 10*time.Second, ping),
		}
		s.span += time.Duration(r.Int64N(int64(s.span/4))) - s.span/8
		if s.action == doLongWait {
			s.action, s.span = doWait, month-day-time.Duration(r.Int64N(int64(day)))
		}
		if s.action == doWait {
			s.span = min(s.span, max(left, 5*day/4))
			left -= s.span
		}
		p.steps = append(p.steps, s)
	}
	for length := 30 + r.IntN(40); len(p.steps) < length; {
		node, key := r.IntN(len(p.keeps)), oneOf(r, used...)
		if r.IntN(8) > 0 {
			add(oneOf(r, actions...), node, key)
			continue
		}
		second := (node + 1 + r.IntN(len(p.keeps)-1)) % len(p.keeps)
		for _, a := range append(slices.Clone(oneOf(r, motifs...)), doSettle) {
			switch {
			case r.IntN(10) == 0:
			case a&other != 0:
				add(a&^other, second, key)
			default:
				add(a, node, key)
			}
		}
	}
	p.addChurn()
	return p
}
