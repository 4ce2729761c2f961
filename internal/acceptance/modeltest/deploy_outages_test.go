package modeltest

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

const (
	maxStuck = 4 // the number of machines that pods may occupy for good without running

	// persistTime is the time within which a node persists an entry that it has received.
	persistTime = 2500 * time.Millisecond

	// rememberTime is how long a node whose seeds list only itself waits for the peers in its store.
	rememberTime = time.Minute

	// availableLimit is the time within which a pod that chooses availability must become ready, even during a fault.
	availableLimit = time.Minute

	// lostPeerTime is how long a node waits for a peer that it has lost while catching up, despite an earlier Bootstrap.
	lostPeerTime = time.Minute
)

// An ending is the way in which the pods of an outage end.
type ending int

const (
	byCrash ending = iota
	byShutdown
	byStop
)

// An outagePlan holds the details of an outage.
type outagePlan struct {
	ending    ending
	survivors int           // number of pods that keep running
	gone      int           // number of slots that never return
	tardy     bool          // one pod returns only after the others have become ready
	unlisted  bool          // discovery lists a pod only once it has started again
	spread    time.Duration // the pods return at random times within this period
}

// A recovery is the period from the end of the last pod until the first pod is ready again.
type recovery struct {
	began   time.Duration
	losses  int    // fleet.losses at that time
	awaited []int  // the machines that were seeds at that time
	reached []*pod // the pods that were running when the operator called Bootstrap, or nil
}

// addOutages replaces some rollouts of p with outages and broken releases, adds stuck pods, and decides whether the
// service chooses availability.
func (p *deployPlan) addOutages() {
	r := rand.New(rand.NewPCG(p.seed, 4))
	chance := func(percent int) bool { return r.IntN(100) < percent }
	p.available, p.patience = chance(40), oneOf(r, 10*time.Second, 10*time.Second, 75*time.Second)
	if chance(15) {
		p.stuckAtFirst = 1 + r.IntN(2)
	}
	if chance(35) { // most plans have no disks, and so nothing to recover
		for i := range p.specs {
			p.specs[i].disk = chance(85)
		}
	}
	var rollouts []int
	for i := range p.moves {
		m := &p.moves[i]
		if m.verb.isRollout() {
			rollouts = append(rollouts, i)
		}
		if p.available && chance(70) { // a late network would end the calm
			m.late = 0
		}
	}
	for range 1 + r.IntN(2) {
		m := &p.moves[oneOf(r, rollouts...)]
		m.verb = oneOf(r, outage, outage, outage, outage, brokenRelease, brokenRelease, fatalRelease)
		m.count, m.rename = oneOf(r, 1, 1, 2, 3), chance(20)
		m.span = upTo(r, time.Second, 8*time.Second, 25*time.Second)
		m.outage = outagePlan{
			ending: oneOf(r, byCrash, byCrash, byShutdown, byStop), survivors: oneOf(r, 0, 0, 0, 0, 0, 0, 1, 2),
			gone: oneOf(r, 0, 0, 0, 1, 2, maxSlots), tardy: chance(30), unlisted: chance(40),
			spread: upTo(r, 0, time.Second, 20*time.Second, 80*time.Second),
		}
	}
	for range r.IntN(3) {
		p.moves = slices.Insert(p.moves, r.IntN(len(p.moves)), move{verb: stickPod, silent: chance(50)})
	}
}

// stick makes discovery list a machine on which no pod will ever run. If silent is true, the machine is down, and does
// not even refuse connections. The caller has reserved the machine.
func (f *fleet) stick(machine int, silent bool) {
	f.logf("a pod is stuck on n%d; silent: %v", machine, silent)
	f.listed[machine] = true
	f.stuck++
	f.hadBrokenPod = f.hadBrokenPod || f.isSeed(machine)
	if silent {
		f.isolate(24*time.Hour, machine)
	}
}

// addStuckPod adds a stuck pod on a machine of its own. A fixed seed list never names such a machine.
func (f *fleet) addStuckPod(silent bool) {
	if f.stuck < maxStuck && !f.plan.fixedSeeds {
		f.stick(f.allocate(podSpec{}), silent)
	}
}

// releaseBroken rolls out a release whose pods never run, which stalls at its first batch, and then a corrected one.
// The old pods keep running, so the cluster stays calm.
func (f *fleet) releaseBroken(m move, r *rand.Rand) {
	var broken []int
	last := f.slots[len(f.slots)-1]
	if len(f.slots) > 1 && (f.plan.fixedSeeds || r.IntN(2) == 0) {
		m.verb = rollInPlace
		f.shutDown(last.pod, m)
		f.logf("the successor of %v is broken", last.pod)
		f.hadBrokenPod = f.hadBrokenPod || f.isSeed(last.machine)
	} else {
		m.verb = rollSurge
		for range m.count {
			machine := f.allocate(podSpec{})
			broken, f.listed[machine] = append(broken, machine), true
			f.logf("a broken pod is on n%d", machine)
			f.hadBrokenPod = f.hadBrokenPod || f.isSeed(machine)
		}
	}
	f.sleep(m.span)
	f.logf("== corrected release")
	m.span = 0
	f.replaceAll(m, r)
	for _, machine := range broken {
		f.release(machine)
	}
}

// releaseFatal crashes all pods for good, and rolls out a corrected release. Discovery lists each broken pod until its
// successor is ready.
func (f *fleet) releaseFatal(m move, r *rand.Rand) {
	f.hadBrokenPod = true
	f.endAll(f.slots, move{}, r)
	f.beginRecovery()
	f.disturb(m.span)
	f.sleep(m.span)
	f.logf("== corrected release")
	m.verb = rollInPlace
	for _, s := range f.slots { // the hubs come first
		switch {
		case f.over():
		case f.plan.fixedSeeds && s.index < baseSlots:
			f.replaceInPlace(s, m, s.spec.limits)
		default:
			f.surge(s, m, s.spec.limits)
		}
	}
}

// outage ends all pods except for the survivors, and starts some or all of them again.
func (f *fleet) outage(m move, r *rand.Rand) {
	o, down := m.outage, slices.Clone(f.slots)
	r.Shuffle(len(down), func(i, j int) { down[i], down[j] = down[j], down[i] })
	down = down[min(o.survivors, len(down)-1):]
	f.endAll(down, m, r)
	for _, s := range down {
		if o.unlisted {
			delete(f.listed, s.machine)
		}
	}

	fewest := 1
	if f.plan.fixedSeeds {
		fewest = baseSlots
	}
	for range o.gone {
		s := f.slots[len(f.slots)-1]
		if len(f.slots) <= fewest || !slices.Contains(down, s) {
			break
		}
		f.logf("%v will not return", s.pod)
		f.slots, f.retired[s.index] = f.slots[:s.index], s.renamed
		down = slices.DeleteFunc(down, func(d *slot) bool { return d == s })
		if !o.unlisted && f.stuck < maxStuck {
			f.stick(s.machine, m.silent)
		} else {
			f.release(s.machine)
		}
	}
	f.beginRecovery()

	restart := func(s *slot) {
		if m.rename {
			s.rename()
		}
		f.start(s, 0, s.pod)
	}
	var tardy []*slot
	if o.tardy && len(down) > 1 {
		tardy, down = down[:1], down[1:]
		f.hadBrokenPod = f.hadBrokenPod || f.isSeed(tardy[0].machine)
	}
	f.disturb(m.span + o.spread)
	f.sleep(m.span + time.Millisecond)
	f.concurrently(down, func(s *slot) {
		f.sleep(time.Duration(r.Int64N(int64(o.spread) + 1)))
		restart(s)
	})
	for _, s := range down {
		f.awaitReady(s)
	}
	for _, s := range tardy {
		f.disturb(0)
		restart(s)
		f.awaitReady(s)
	}
}

// endAll ends the pods of the given slots at about the same time, and keeps them from being restarted.
func (f *fleet) endAll(slots []*slot, m move, r *rand.Rand) {
	f.hadOutage = true
	f.backUp()
	f.until(func() bool {
		return !slices.ContainsFunc(slots, func(s *slot) bool { return s.pod.isLive() && s.pod.node == nil })
	})
	if f.over() {
		return
	}
	for _, s := range slots {
		s.pod.retiring = f.now()
		f.noteStored(s.pod, false)
		if m.outage.ending != byShutdown {
			f.noteCompany(s.pod)
		}
	}
	f.disturb(0)
	span := upTo(r, 0, 20*time.Millisecond, 2*time.Second)
	f.concurrently(slots, func(s *slot) {
		f.sleep(time.Duration(r.Int64N(int64(span) + 1)))
		switch m.outage.ending {
		case byCrash:
			f.kill(s.pod, m)
		case byShutdown:
			f.shutDown(s.pod, move{})
		case byStop:
			f.shutDown(s.pod, move{verb: rollRestart})
		}
	})
}

// noteStored records which small entries are certainly on p's disk. If p has stopped cleanly, those are all that it
// has. Otherwise, they are those that a calm cluster has had the time to deliver and persist.
func (f *fleet) noteStored(p *pod, hasStopped bool) {
	isOld := func(t time.Duration) bool { return f.now() > t+grace+persistTime }
	if !p.spec.disk || p.ready == 0 || !hasStopped && (!p.isLive() || !f.calm || !isOld(p.ready) || f.wasShort(p)) {
		return
	}
	f.stored[p.disk] = slices.DeleteFunc(slices.Clone(f.facts), func(x *fact) bool {
		return !strings.HasPrefix(x.key, entryPrefix) || x.update.value == "" || !hasStopped && !isOld(x.at) ||
			f.shown(p, x.key) != x.update
	})
}

// beginRecovery records which seeds the next pods must wait for, if no pod is left.
func (f *fleet) beginRecovery() {
	if slices.ContainsFunc(f.pods, (*pod).isLive) || f.plan.available {
		return
	}
	f.recovery = &recovery{began: f.now(), losses: f.losses}
	for machine := range machinesPerKind {
		if f.isSeed(machine) {
			f.recovery.awaited = append(f.recovery.awaited, machine)
		}
	}
}

// checkRecovery is called when p passes the readiness check. The cluster owes the entries on p's disk again, even if
// it had lost all other copies. If p is the first ready pod after an outage, the same goes for the disks of the pods
// that it had to wait for or could reach.
func (f *fleet) checkRecovery(p *pod) {
	defer delete(f.hadCompany, p.disk)
	sources, rec := []*pod{p}, f.recovery
	f.recovery = nil
	if rec != nil {
		f.counts["recoveries"]++
		isSole := !slices.ContainsFunc(f.pods, func(q *pod) bool { return q != p && q.started >= rec.began })
		if isSole && f.hadCompany[p.disk] && !p.bootstrapped && f.now() < p.started+rememberTime {
			f.violate(p, "ready-alone: %v passed the check without waiting for the peers that it remembers", p)
		}
		sources = append(sources, rec.reached...)
		for _, machine := range rec.awaited {
			i := slices.IndexFunc(f.pods, func(q *pod) bool { return q.machine == machine && q.started >= rec.began })
			switch {
			case rec.reached != nil || !f.isSeed(machine):
			case i < 0:
				f.violate(p, "ready-unbidden: %v passed the check, but the seed n%d has not run since the outage", p, machine)
			default:
				sources = append(sources, f.pods[i])
			}
		}
		if rec.losses != f.losses {
			sources = sources[:1]
		}
	}
	// The first nodes of a cluster that restarts from disk become ready even if they are full.
	if slices.ContainsFunc(sources, f.wasShort) {
		return
	}
	for _, q := range sources {
		for _, x := range f.stored[q.disk] {
			f.counts["entries restored"]++
			if f.lacks(p, x) {
				f.violate(p, "ready-stale: %v passed the check without %v, and which is on the disk of %v", p, x, q)
			}
			x.forgiven = x.forgiven && !f.holds(p, x)
		}
	}
}

// operate does what the guide tells an operator to do if no pod becomes ready: once all pods that can start have
// started, it calls Bootstrap on one of them. It does so only in the situations that the guide lists, so a cluster that
// waits in any other is a violation. The monitor calls it twice a second.
func (f *fleet) operate() {
	live := f.live()
	isHopeful := func(p *pod) bool { return p.ready != 0 || p.bootstrapped || f.now() < p.networkAt+f.plan.patience }
	if f.plan.available || f.now() < f.faultsEnd+f.plan.patience || slices.ContainsFunc(live, isHopeful) {
		return
	}
	advised := slices.DeleteFunc(slices.Clone(live), func(p *pod) bool {
		err := p.node.CheckReady()
		return err == nil || !strings.Contains(err.Error(), "bootstrap")
	})
	isSoleSurvivor := len(live) == 1 && f.losses > 0 && live[0].node.Status().Incomplete
	if len(advised) == 0 || !f.isSeedMissing() && !isSoleSurvivor {
		return
	}
	p := oneOf(rand.New(rand.NewPCG(f.plan.seed, uint64(f.now()))), advised...)
	f.logf("the operator bootstraps %v: %v", p, p.node.CheckReady())
	f.counts["bootstraps"]++
	f.disturb(0)
	p.bootstrapped = true
	if f.recovery != nil {
		f.recovery.reached = slices.DeleteFunc(live, func(q *pod) bool { return !f.isSeed(q.machine) })
	}
	if err := p.node.Bootstrap(); err != nil {
		f.violate(p, "bootstrap: %v: %v", p, err)
	}
}

// isSeedMissing reports whether discovery lists a machine on which no pod runs, or lists none.
func (f *fleet) isSeedMissing() bool {
	seeds := 0
	for machine := range machinesPerKind {
		if f.isSeed(machine) {
			seeds++
		}
	}
	return seeds == 0 || seeds > len(f.podsWhere(func(p *pod) bool { return p.isLive() && f.isSeed(p.machine) }))
}

// noteCompany records whether p, which is about to crash or to stop without leaving, has certainly stored the address of a
// live peer.
func (f *fleet) noteCompany(p *pod) {
	isOld := func(q *pod) bool { return f.now() > q.ready+rememberTime+2*grace+persistTime }
	isOldHub := func(q *pod) bool { return q != p && !q.spec.dialOnly && isOld(q) }
	f.hadCompany[p.disk] = p.spec.disk && f.calm && p.isServing() && isOld(p) && slices.ContainsFunc(f.serving(), isOldHub)
}

// hasReadyPeer reports whether p has a link to a running pod that has become ready.
func (f *fleet) hasReadyPeer(p *pod) bool {
	for _, l := range p.node.Status().Links {
		if q := f.latest(l.Peer.NodeID); q != nil && q.isLive() && q.ready != 0 {
			return true
		}
	}
	return false
}

// checkAvailable checks that nothing but a limit or the loss of all ready peers keeps a pod that chooses availability from becoming ready.
func (f *fleet) checkAvailable(p *pod) {
	if !f.plan.available || p.ready != 0 || p.stopping != 0 {
		return
	}
	err := p.node.CheckReady()
	if errors.Is(err, gossip.ErrLimit) { // awaitReady and converge check whether that is true
		p.shortAt = f.now()
	}
	if err != nil && strings.Contains(err.Error(), "has lost the link to a peer") && !f.hasReadyPeer(p) {
		p.waitedAt = f.now()
	}
	deadline := max(p.started, p.shortAt) + availableLimit
	if p.waitedAt != 0 && f.now() < p.waitedAt+2*grace {
		deadline += lostPeerTime
	}
	if f.now() > deadline {
		f.violate(p, "unavailable: %v does not pass the check: %v", p, err)
	}
}
