package modeltest

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A forgetting says when the operator calls Forget for a failed member.
type forgetting int

const (
	forgetNever   forgetting = iota
	forgetLater              // once the cluster has settled, so the member is certainly gone
	forgetHastily            // as soon as a pod reports the failure, even if the member is only cut off or paused
)

// addPresence adds connections to p, and the incidents that concern them. A plan without faults remains without, because
// the strongest promises hold only while the cluster is calm.
func (p *deployPlan) addPresence() {
	r := rand.New(rand.NewPCG(p.seed, 5))
	chance := func(percent int) bool { return r.IntN(100) < percent }
	p.crowd, p.eager, p.persistUsers, p.backups = oneOf(r, 4, 8, 14), chance(40), chance(60), chance(60)
	p.forgets = oneOf(r, forgetNever, forgetLater, forgetHastily)
	isTight, hasDisks := chance(40), chance(25)
	for i := range p.specs {
		if isTight {
			p.specs[i].tombstones = oneOf(r, 80, 80, 200)
		}
		p.specs[i].disk = p.specs[i].disk || hasDisks && chance(80)
	}

	newMove := func(v verb) move {
		m := move{verb: v, pick: r.Uint64(), count: 1, rename: chance(25), silent: chance(35)}
		switch v {
		case traffic:
			m.span = upTo(r, 3*time.Second, 15*time.Second)
		case rush:
			m.count, m.size = oneOf(r, 0, 10, 25, 250), oneOf(r, 0, 0, 250)
		case crashLoop:
			m.count, m.span = 2+r.IntN(7), upTo(r, 0, time.Second, 8*time.Second)
		case pausePod, copyDisk:
			m.span = upTo(r, 3*time.Second, 25*time.Second)
		case correctClock:
			m.span, m.late = oneOf(r, 20*time.Second, time.Minute), upTo(r, 0, 3*time.Second)
		case strand:
			m.span = oneOf(r, 5*time.Second, 25*time.Second, 25*time.Second) + upTo(r, 15*time.Second)
		}
		return m
	}
	var moves []move
	hasFaults := false
	for _, m := range p.moves {
		isFault := slices.Contains([]verb{crashSome, crashHubs, cutOff, overfill, outage, fatalRelease}, m.verb)
		hasFaults = hasFaults || isFault
		if (isFault || m.verb.isRollout()) && chance(60) {
			moves = append(moves, newMove(traffic))
		}
		moves = append(moves, m)
		if (isFault || m.verb.isRollout()) && chance(20) {
			moves = append(moves, newMove(rush))
		}
	}
	insert := func(some ...move) { moves = slices.Insert(moves, r.IntN(len(moves)+1), some...) }
	insert(newMove(useEveryWay))
	for _, v := range []verb{repairKey, restoreBackup} {
		if chance(25) {
			insert(newMove(v))
		}
	}
	if hasFaults {
		for range 1 + r.IntN(2) {
			insert(newMove(traffic), newMove(oneOf(r, crashLoop, pausePod, copyDisk, correctClock, startTwin)))
		}
		if isTight || chance(50) {
			flood := newMove(rush)
			flood.count = oneOf(r, 25, 250, 250)
			// A full cluster would refuse the visits, and a rollout would remove the stale entries before they are checked.
			insert(move{verb: makeRoom}, newMove(settleDown), newMove(strand), flood, newMove(traffic), newMove(settleDown))
		}
	}
	if chance(2) { // announcements are refreshed, and the entries of failed pods expire
		moves = append(moves, newMove(settleDown), move{verb: letTimePass, span: 65 * time.Minute})
	}
	p.moves = moves
}

// someSlot returns a random slot whose pod is serving and satisfies keep, or nil.
func (f *fleet) someSlot(r *rand.Rand, keep func(*pod) bool) *slot {
	slots := slices.DeleteFunc(slices.Clone(f.slots), func(s *slot) bool { return s.pod == nil || !s.pod.isServing() || !keep(s.pod) })
	if len(slots) == 0 {
		return nil
	}
	return oneOf(r, slots...)
}

func anyPod(*pod) bool { return true }

// crashAndRestart crashes the pod of s, calls meanwhile, and starts a successor after m.span.
func (f *fleet) crashAndRestart(s *slot, m move, meanwhile func()) {
	old := s.pod
	old.retiring = f.now()
	f.until(func() bool { return old.node != nil || !old.isLive() })
	f.kill(old, m)
	f.sleep(m.span + time.Millisecond)
	meanwhile()
	f.disturb(m.late)
	f.start(s, m.late, old)
}

// crashLoop makes a pod crash m.count times, each time soon after many users have connected to it.
func (f *fleet) crashLoop(m move, r *rand.Rand) {
	s := f.someSlot(r, anyPod)
	for i := 0; s != nil && i < m.count && !f.over(); i++ {
		for range maxConnections / 2 {
			f.connect(s.pod, false, r)
		}
		f.sleep(upTo(r, 10*time.Millisecond, 2*time.Second))
		f.crashAndRestart(s, m, func() {
			if m.rename {
				s.rename()
			}
		})
		if !f.awaitReady(s) {
			return
		}
	}
}

// copyDisk copies the disk of a pod. After m.span, the pod crashes, and restarts from the outdated copy.
func (f *fleet) copyDisk(m move, r *rand.Rand) {
	s := f.someSlot(r, func(p *pod) bool { return p.spec.disk })
	if s == nil {
		return
	}
	name, snapshot := s.name, s.disk.clone()
	f.logf("the disk of %v is copied", s.pod)
	f.sleep(m.span)
	m.span = upTo(r, 0, 3*time.Second)
	f.crashAndRestart(s, m, func() {
		f.logf("%s gets the copy of its disk", name)
		s.name, s.disk = name, snapshot
		f.hadOutdatedDisk = true
	})
	f.awaitReady(s)
}

// correctClock runs a pod without a disk while its clock is ahead by m.span, and restarts it with a correct clock. Its
// successor starts with a lower incarnation than the cluster knows, and gets connections before it has joined.
func (f *fleet) correctClock(m move, r *rand.Rand) {
	const wrongFor = 8 * time.Second
	s := f.someSlot(r, func(p *pod) bool { return !p.spec.disk })
	if s == nil {
		return
	}
	end := f.now() + wrongFor
	f.crashAndRestart(s, move{}, func() {
		f.logf("the clock of n%d is ahead by %v", s.machine, m.span)
		f.disturb(wrongFor)
		f.skew, f.skewEnd = max(f.skew, m.span), max(f.skewEnd, end+m.span+time.Second)
		f.sim.Faults(fault.Fault{Kind: fault.Clock, At: f.now(), For: end - f.now(), Nodes: []int{s.machine}, Amount: m.span.Seconds()})
		f.sleep(time.Millisecond)
	})
	f.sleep(end - f.now() - time.Millisecond)
	f.crashAndRestart(s, move{late: m.late, span: 2 * time.Millisecond}, func() {
		f.logf("the clock of n%d is correct", s.machine)
		s.eager = true
	})
	f.awaitReady(s)
	s.eager = false
}

// latestClock returns the latest time that a timestamp may have now. A timestamp from a wrong clock is passed on to later
// writes of its key, until the correct time has caught up.
func (f *fleet) latestClock() time.Duration { return max(f.now(), min(f.now()+f.skew, f.skewEnd)) }

// pause suspends a pod for m.span. Its connections stay open.
func (f *fleet) pause(m move, r *rand.Rand) {
	s := f.someSlot(r, anyPod)
	if s == nil || m.span == 0 {
		return
	}
	f.logf("%v is paused for %v", s.pod, m.span)
	f.disturb(m.span)
	s.pod.pausedUntil = f.now() + m.span
	f.sim.Faults(fault.Fault{Kind: fault.Pause, At: f.now(), For: m.span, Nodes: []int{s.machine}})
	f.sleep(m.span + time.Millisecond)
}

// strand cuts one pod off from all others for m.span. It prefers a dial-only pod.
func (f *fleet) strand(m move, r *rand.Rand) {
	s := f.someSlot(r, func(p *pod) bool { return p.spec.dialOnly })
	if s == nil || r.IntN(4) == 0 {
		s = f.someSlot(r, anyPod)
	}
	if s != nil {
		f.logf("%v is cut off for %v", s.pod, m.span)
		f.disturb(m.span)
		f.isolate(m.span, s.machine)
		s.pod.aloneUntil = max(s.pod.aloneUntil, f.now()+m.span)
	}
}

// startTwin starts a second process with the name of a running pod, and with a copy of its disk. The twin must stop, and
// the pod must keep its ID and its users. The cluster settles first, because a pod that is new or cut off may lose its ID.
func (f *fleet) startTwin(r *rand.Rand) {
	f.settle()
	f.sleep(2 * grace)
	s := f.someSlot(r, anyPod)
	if s == nil || len(f.slots) < 2 || f.over() {
		return
	}
	original := s.pod
	twin := &pod{fleet: f, name: s.name, spec: s.spec, machine: f.allocate(s.spec), disk: s.disk.clone(), isTwin: true}
	f.logf("a twin of %v starts on n%d", original, twin.machine)
	f.disturb(0)
	f.twin = twin
	f.outside(func() { f.machines.Start(twin.machine) })
	deadline := f.now() + calmLimit
	f.until(func() bool { return !twin.isLive() || f.now() > deadline })
	if err := original.node.CheckReady(); twin.isLive() || errors.Is(err, gossip.ErrStopped) {
		f.violate(original, "twin: the twin of %v has stopped: %v; the original has CheckReady %v", original, !twin.isLive(), err)
	}
	f.counts["twins"]++
	f.disturb(0)
	f.outside(func() { _ = f.machines.Stop(twin.machine) }) // pod.Run always returns nil
	f.twin = nil
	f.release(twin.machine)
}

// runTwin is the main function of a twin.
func (p *pod) runTwin(ctx context.Context, cfg grapevine.Config) {
	node, err := grapevine.Start(ctx, cfg)
	if err == nil {
		select {
		case <-node.Done():
		case <-ctx.Done():
		}
		err = node.Close()
	}
	p.fleet.inside(func() {
		p.ended = p.fleet.now()
		p.fleet.logf("the twin of %v has stopped: %v", p, err)
	})
	<-ctx.Done()
}

// forget makes p forget a member, and reports whether that succeeded.
func (f *fleet) forget(p, member *pod) bool {
	view, err := members.New(p.node.Gossip, nil)
	if err == nil {
		err = view.Forget(member.id())
	}
	if errors.Is(err, gossip.ErrNotFound) {
		return false
	}
	f.logf("%v forgets %v: %v", p, member, err)
	f.checkRefusal(p, "the deletion of a descriptor", 0, err)
	f.counts["members forgotten"]++
	return err == nil
}

// forgetFailed forgets the pods that have ended and have no successor, which must free their entries. The cluster must be calm.
func (f *fleet) forgetFailed() {
	if f.plan.forgets != forgetLater || f.over() || f.mayBeHidden() == 0 {
		return
	}
	serving := f.serving()
	for i, q := range f.pods {
		if q.isLive() || q.forgottenBy != nil || f.latest(q.id()) != q {
			continue
		}
		if p := serving[i%len(serving)]; f.forget(p, q) {
			q.forgottenBy = p
		}
	}
	f.converge()
}

// backUp saves the entries and the users that a pod has.
func (f *fleet) backUp() {
	if serving := f.serving(); f.plan.backups && len(serving) > 0 {
		p := serving[len(f.pods)%len(serving)]
		f.logf("%v is backed up", p)
		f.backup = maps.Collect(p.node.Infos(presencePrefix))
		for i := range sharedKeys {
			maps.Insert(f.backup, p.node.Infos(sharedKey(i)))
		}
	}
}

// restore writes the latest backup back. The cluster does not owe the entries that it had lost, but may have them again.
// The users in the backup must not appear.
func (f *fleet) restore(p *pod) {
	backup := f.backup
	if backup == nil {
		return
	}
	f.logf("%v restores the backup", p)
	f.counts["backups restored"]++
	f.checkRefusal(p, "the backup", 0, f.attempt(p, func(ctx context.Context) error {
		return p.node.AddInfos(ctx, func(yield func(string, gossip.Info) bool) {
			for _, key := range slices.Sorted(maps.Keys(backup)) {
				if !yield(key, backup[key]) {
					return
				}
			}
		})
	}))
}

// restoreAfterOutage restores the backup that was made before an outage.
func (f *fleet) restoreAfterOutage(r *rand.Rand) {
	if f.backup == nil || f.over() {
		return
	}
	if s := f.someSlot(r, anyPod); s != nil {
		f.restore(s.pod)
	}
}
