package modeltest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

const (
	maxSlots  = 10
	baseSlots = 2 // the first slots, which are never dial-only, and are the seeds of a plan with a fixed seed list

	// Fillers are the only entries that can exceed a limit. Everything else that a plan writes fits into the lowest
	// limits, so every pod has room once the fillers are deleted.
	largeFiller, largeFillers = 8000, 70
	smallFiller, smallFillers = 10, 600
	maxEvents                 = 100 // per plan, not counting a pod's last event and those of probes
)

var (
	byteLimits  = []gossip.Limits{{Bytes: 200_000}, {Bytes: 400_000}, {}}
	infoLimits  = []gossip.Limits{{Infos: 450}, {Infos: 600}, {}}
	valueLimits = []gossip.Limits{{Value: 2000}, {}}
	quotaLimits = []gossip.Limits{{WriterBytes: 100_000}, {WriterBytes: 100_000, WriteRate: 20}, {}}
)

// A verb is the kind of a move.
type verb string

// These verbs use a feature on one pod.
const (
	usePut     verb = "put"
	useDelete  verb = "delete"
	useAdd     verb = "add"
	usePublish verb = "publish"
	useCall    verb = "call"
	useQuery   verb = "query"
)

// These verbs are rollouts. They run in the background, one after another, so that other moves happen during them.
const (
	rollInPlace verb = "roll in place" // each pod shuts down, and then its successor starts at the same address
	rollRestart verb = "restart"       // likewise, but the pod keeps its name and stops without leaving
	rollSurge   verb = "surge"         // each pod shuts down once its successor, which has a new name, is ready
	scaleDown   verb = "scale down"    // most pods shut down concurrently
	scaleUp     verb = "scale up"      // several pods start concurrently
	runJob      verb = "job"           // a pod starts, writes as soon as it is ready, and shuts down
)

// These verbs are rollouts too. Only addOutages uses them.
const (
	outage        verb = "outage"         // all or most pods end, and some or all of them return; see outagePlan
	brokenRelease verb = "broken release" // a release whose pods never run stalls, and a corrected one follows
	fatalRelease  verb = "fatal release"  // all pods crash and never run again, and a corrected release follows
)

// These verbs are faults that run like rollouts, because they replace or suspend a pod. Only addPresence uses them.
const (
	crashLoop    verb = "crash loop"
	copyDisk     verb = "copied disk"
	correctClock verb = "clock correction"
	pausePod     verb = "pause"
)

// Only addPresence uses these verbs too.
const (
	traffic       verb = "traffic"   // users connect and disconnect for a while, in the background
	rush          verb = "rush"      // a pod serves many short visits and jobs
	strand        verb = "strand"    // a fault: one pod is cut off, for long enough to miss a rush
	startTwin     verb = "twin"      // a fault: a second process starts with the ID of a running pod
	useEveryWay   verb = "every way" // see ways
	repairKey     verb = "repair"
	restoreBackup verb = "restore"
)

func (v verb) isRollout() bool {
	return slices.Contains([]verb{
		rollInPlace, rollRestart, rollSurge, scaleDown, scaleUp, runJob, outage, brokenRelease, fatalRelease,
		crashLoop, copyDisk, correctClock, pausePod,
	}, v)
}

// These verbs are faults. They end the calm.
const (
	crashSome verb = "crash"
	crashHubs verb = "crash all hubs"
	cutOff    verb = "partition"
	overfill  verb = "overfill" // during a partition, all pods write fillers until one is refused
)

const (
	applyLoad   verb = "load"   // all pods use some features steadily for a while, in the background
	fillUp      verb = "fill"   // a pod writes fillers until one is refused
	makeRoom    verb = "unfill" // deletes the fillers
	toggleDrain verb = "drain"  // a pod that stays starts or stops draining
	stickPod    verb = "stick"  // from now on, discovery lists a pod that never runs
	letTimePass verb = "wait"
	settleDown  verb = "settle" // waits for rollouts and faults to end, and checks that the cluster converges
)

var features = []verb{usePut, useDelete, useAdd, usePublish, useCall, useQuery}

// A move is one step of a deployPlan. Every move is valid in every state, if only as a no-op, so that a failing plan
// can be reduced by removing moves.
type move struct {
	verb   verb
	pick   uint64          // seeds the remaining choices, such as the pods
	count  int             // number of events, visits, crashes, pods that are affected, or pods that remain after scaling down
	size   int             // of a filler, in bytes, or the number of jobs
	span   time.Duration   // duration of a wait, a load, a fault or a scale-down, or the pause after each batch
	uses   []verb          // the features that a load uses
	rename bool            // whether successors get new names
	limits []gossip.Limits // the choices for the limits of successors; if nil, they keep those of their predecessors
	late   time.Duration   // how long a new pod has no network
	linger time.Duration   // how long a pod runs after it has given up its ephemeral key, before it shuts down
	yield  bool            // whether a pod gives up its key with Release, as opposed to draining
	silent bool            // whether a crash is a power loss, after which the machine does not respond
	outage outagePlan
}

// A podSpec is the configuration of the pods of one slot.
type podSpec struct {
	zone     string
	dialOnly bool
	disk     bool
	limits   gossip.Limits

	tombstones int // Limits.Tombstones, which rollouts do not change
}

func (s podSpec) String() string {
	var words []string
	add := func(isSet bool, word string) {
		if isSet {
			words = append(words, word)
		}
	}
	add(s.zone != "", "zone "+s.zone)
	add(s.dialOnly, "dial-only")
	add(s.disk, "disk")
	add(s.limits.Bytes != 0, fmt.Sprint("Limits.Bytes ", s.limits.Bytes))
	add(s.limits.Infos != 0, fmt.Sprint("Limits.Infos ", s.limits.Infos))
	add(s.limits.WriterBytes != 0, fmt.Sprint("Limits.WriterBytes ", s.limits.WriterBytes))
	add(s.limits.WriteRate != 0, fmt.Sprint("Limits.WriteRate ", s.limits.WriteRate))
	add(s.limits.Value != 0, fmt.Sprint("Limits.Value ", s.limits.Value))
	add(s.tombstones != 0, fmt.Sprint("Limits.Tombstones ", s.tombstones))
	return "[" + strings.Join(words, ", ") + "]"
}

// A deployPlan is the configuration of a service and the moves to make on it.
type deployPlan struct {
	seed  uint64
	specs [maxSlots]podSpec
	size  int // initial number of pods

	latency time.Duration // mean one-way latency; each frame's varies by half of it

	fixedSeeds   bool // the seeds are the addresses of the base slots, as opposed to a DNS name for all hubs
	ordered      bool // the first pods start one at a time
	reuseAddress bool // a new pod gets the address that was freed last, as opposed to first
	gateStart    bool // pods without disks also set Config.WaitReady, as opposed to calling WaitReady
	resume       bool // a subscriber resumes from the position of its predecessor, unless the two overlap
	fewEvents    bool // the topic retains so few events that they are overwritten
	briefEvents  bool // with fewEvents, they also expire

	available    bool          // the service chooses availability: every pod calls Bootstrap when it starts
	patience     time.Duration // how long the operator waits before it calls Bootstrap, unless available is set
	stuckAtFirst int           // number of stuck pods that discovery lists when the cluster is created

	crowd        int  // the most connections that a new pod gets; 0 in a plan without presence
	eager        bool // a pod gets those connections as soon as it runs, as opposed to once it is ready
	persistUsers bool // the pods that have disks persist the prefix of the announcements
	backups      bool // the operator makes backups, and restores the latest after an outage
	forgets      forgetting

	moves []move
}

// newDeployPlan generates a plan deterministically from seed. If reachesLimit is true, the first pod has a limit, and
// the plan begins by filling the cluster up.
func newDeployPlan(seed uint64, reachesLimit bool) deployPlan {
	r := rand.New(rand.NewPCG(seed, 1))
	chance := func(percent int) bool { return r.IntN(100) < percent }
	p := deployPlan{seed: seed, size: 3 + r.IntN(4), fixedSeeds: chance(35), ordered: chance(30),
		reuseAddress: chance(50), gateStart: chance(30), resume: chance(40), fewEvents: chance(25),
		briefEvents: seed/2%2 == 0, patience: 10 * time.Second}

	p.latency = oneOf(r, 200*time.Microsecond, 2*time.Millisecond, 2*time.Millisecond, 15*time.Millisecond)

	limits := oneOf(r, nil, nil, nil, byteLimits, byteLimits, infoLimits, valueLimits)
	if reachesLimit {
		limits = oneOf(r, byteLimits, byteLimits, byteLimits, infoLimits, infoLimits, valueLimits, quotaLimits)
	}
	someLimits := func() []gossip.Limits {
		if limits == nil || chance(30) {
			return limits
		}
		return []gossip.Limits{oneOf(r, limits...)}
	}
	zones, leaves, disks, initial := chance(50), chance(50), chance(30), someLimits()
	for i := range p.specs {
		s := &p.specs[i]
		s.dialOnly, s.disk = leaves && i >= baseSlots && chance(55), disks && chance(70)
		if zones {
			s.zone = oneOf(r, "a", "a", "b", "b", "c", "")
		}
		if initial != nil {
			s.limits = oneOf(r, initial...)
		}
	}

	if reachesLimit && p.specs[0].limits == (gossip.Limits{}) {
		for i := range p.specs {
			if i == 0 || len(initial) == 1 {
				p.specs[i].limits = limits[0]
			}
		}
	}

	// Half of the plans have no faults, because the strongest promises hold only while the cluster is calm.
	rollouts := []verb{
		rollInPlace, rollInPlace, rollRestart, rollSurge, rollSurge, scaleDown, scaleDown, scaleUp, runJob,
	}
	others := slices.Concat(features, []verb{usePut, letTimePass, letTimePass, letTimePass, toggleDrain})
	if chance(50) {
		others = append(others, crashSome, crashSome, cutOff, cutOff, crashHubs)
		if reachesLimit {
			others = append(others, overfill)
		}
	}
	if limits != nil {
		others = append(others, fillUp, oneOf(r, fillUp, makeRoom))
	}
	add := func(v verb) {
		m := move{verb: v, pick: r.Uint64(), count: oneOf(r, 1, 1, 2, 3), rename: chance(50), yield: chance(35),
			silent: chance(35), late: upTo(r, 0, 0, 0, 10*time.Second), linger: upTo(r, 0, 0, time.Second, 7*time.Second)}
		switch v {
		case usePublish:
			m.count = oneOf(r, 1, 3, 12)
		case applyLoad:
			m.span = upTo(r, 3*time.Second, 10*time.Second)
			m.uses = slices.DeleteFunc(slices.Clone(features), func(v verb) bool { return v != useCall && chance(30) })
		case fillUp, overfill:
			m.size = largeFiller
			if limits[0].Infos != 0 {
				m.size = smallFiller
			}
		case rollInPlace, rollRestart, rollSurge:
			m.span = upTo(r, 0, 500*time.Millisecond, 2*time.Second)
			if chance(70) {
				m.limits = someLimits()
			}
		case scaleDown:
			m.span = upTo(r, 0, 5*time.Millisecond, 20*time.Millisecond, 100*time.Millisecond)
		case scaleUp:
			m.count = 1 + r.IntN(6)
		case crashSome, crashHubs, cutOff:
			m.span = upTo(r, time.Second, 8*time.Second, 25*time.Second)
		case letTimePass:
			m.span = upTo(r, 20*time.Millisecond, 500*time.Millisecond, 4*time.Second)
		}
		p.moves = append(p.moves, m)
	}
	if reachesLimit {
		if slices.Contains(others, overfill) && chance(60) {
			add(overfill)
		} else {
			add(fillUp)
		}
		add(letTimePass)
	}
	for range 2 + r.IntN(3) {
		if limits != nil && chance(40) {
			add(fillUp)
			add(letTimePass)
		}
		for range r.IntN(4) {
			add(oneOf(r, others...))
		}
		rollout := oneOf(r, rollouts...)
		if rollout == scaleDown && chance(70) {
			add(scaleUp)
			add(settleDown)
		}
		if chance(80) {
			add(applyLoad)
			add(letTimePass)
		}
		add(rollout)
		for range r.IntN(6) {
			add(oneOf(r, others...))
		}
		if chance(60) {
			add(settleDown)
		}
	}
	if reachesLimit && chance(30) { // the plan ends above the limit
		add(makeRoom)
		add(settleDown)
		add(overfill)
	}
	return p
}

// upTo returns a random duration that is at most one of the choices.
func upTo(r *rand.Rand, choices ...time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(oneOf(r, choices...)) + 1)).Truncate(time.Millisecond)
}

// addIdlePeriods inserts up to three pauses into p, in which the cluster's links become quiet. Faults are the likeliest
// moves to follow one.
func (p *deployPlan) addIdlePeriods() {
	r := rand.New(rand.NewPCG(p.seed, 3))
	for i, left := 0, 3; i < len(p.moves) && left > 0; i++ {
		if isFault := slices.Contains([]verb{crashSome, crashHubs, cutOff, outage}, p.moves[i].verb); isFault && r.IntN(2) == 0 || r.IntN(15) == 0 {
			span := 30*time.Second + time.Duration(r.Int64N(int64(2*time.Minute)))
			p.moves = slices.Insert(p.moves, i, move{verb: letTimePass, span: span})
			i, left = i+1, left-1
		}
	}
}
