package modeltest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

const (
	grace     = 2500 * time.Millisecond // time within which a change must reach all pods of a calm cluster
	stallTime = 8 * time.Second         // time after which a rollout gives up on a pod that lacks room
	calmLimit = 30 * time.Second        // time within which a calm cluster must converge, or a pod become ready
	healLimit = 200 * time.Second       // the same after a fault; partitions may take three minutes to merge
	never     = time.Duration(math.MaxInt64)
)

// A fact is something that a pod has acknowledged: an update, an event or a count. The cluster owes it to every pod,
// unless a fault has destroyed its last copy.
type fact struct {
	by       *pod
	what     string
	at       time.Duration
	forgiven bool

	key    string
	update *update      // not nil for a write or a deletion of key
	event  *publication // not nil for an event
	count  uint64       // not 0 for an addition, after which the pod had added this much in total

	// A deletion cannot be told from a key that was never received, so the oracle remembers who must have it.
	witnesses []*pod
}

func (x *fact) String() string { return fmt.Sprintf("%s, which %v wrote at %v", x.what, x.by, x.at) }

// An update is one call of Put or Delete. It supersedes the updates that were done before it began. While a clock is or
// has been ahead, an update counts as done only at the latest time that its timestamp may have.
type update struct {
	value       string // "" for a deletion
	began, done time.Duration
	refused     bool
}

// A ledger records what the pods were asked to do, and what they answered.
type ledger struct {
	facts    []*fact
	updates  map[string][]*update // by key
	events   []*publication
	requests []*request
	total    uint64 // sum of all additions to the counter

	fillers, lastFiller int
	jobs                int
	pending             int           // number of operations in progress
	loadEnd             time.Duration // when the last load ends
	closing             bool          // all pods are shutting down, so nothing is owed
	reachedLimit        bool          // a write was refused, or a pod reported that it is missing entries
	hadOutage           bool
	hadOutdatedDisk     bool // a pod has restarted from an old copy of its disk
	hadBrokenPod        bool // discovery has listed a pod that did not run

	stored     map[*disk][]*fact // the entries that are certainly on each disk, unless superseded
	hadCompany map[*disk]bool    // the disk names a peer that was alive; see noteCompany

	backup map[string]gossip.Info // the latest backup, or nil

	counts    map[string]int  // how much was checked
	exercised map[string]bool // the methods and options with which writes have been made, such as "Key.Put"
}

func newLedger() ledger {
	return ledger{updates: map[string][]*update{}, counts: map[string]int{}, exercised: map[string]bool{},
		stored: map[*disk][]*fact{}, hadCompany: map[*disk]bool{}}
}

// violate records a broken promise. The format begins with the name of the promise and a colon.
func (f *fleet) violate(p *pod, format string, args ...any) {
	if !f.over() {
		f.logf("%s", describe(p))
		f.err = fmt.Errorf(format, args...)
	}
}

func describe(p *pod) string {
	if p.node == nil {
		return fmt.Sprintf("%v has no node", p)
	}
	s := p.node.Status()
	var peers []string
	for _, l := range s.Links {
		peers = append(peers, l.Peer.Name)
	}
	return fmt.Sprintf("%v has links to %v, %d of %d bytes, %d of %d entries; Incomplete %v, Withheld %d, Lag %d",
		p, peers, s.Bytes, s.BytesLimit, s.Infos, s.InfosLimit, s.Incomplete, s.Withheld, s.Lag.Writes)
}

func (f *fleet) acknowledge(x *fact) *fact {
	x.at, x.witnesses = f.now(), []*pod{x.by}
	x.forgiven = !x.by.isLive() // nobody has seen the result
	f.facts = append(f.facts, x)
	f.counts["acknowledged"]++
	return x
}

// latest returns the latest pod with the given ID, or nil.
func (f *fleet) latest(id gossip.NodeID) *pod {
	for _, p := range slices.Backward(f.pods) {
		if p.id() == id {
			return p
		}
	}
	return nil
}

// isOverdue reports whether something that became possible at the given time should have happened. A pod needs longer
// to find an entry that its peers have no room for.
func (f *fleet) isOverdue(since time.Duration) bool {
	return f.now() > max(since, f.faultsEnd)+healLimit || f.calm && f.now() > since+calmLimit && !f.isLopsided()
}

// isStable reports whether p is serving, and the other pods have had time to learn its state.
func (f *fleet) isStable(p *pod) bool {
	return p.isServing() && f.now() > max(p.ready, p.drainingAt)+grace
}

// shown returns the update whose value p has under key, or nil if it has none.
func (f *fleet) shown(p *pod, key string) *update {
	value, err := p.node.GetInfo(key)
	if err != nil {
		return nil
	}
	n, _ := strconv.Atoi(strings.TrimSpace(string(value)))
	if all := f.updates[key]; n >= 1 && n <= len(all) && all[n-1].value == string(value) && !all[n-1].refused {
		return all[n-1]
	}
	f.violate(p, "invented: %v has %.20q under %s, which was refused or never written", p, value, key)
	return nil
}

// holds reports whether p certainly has a copy of x, or of something that supersedes it.
func (f *fleet) holds(p *pod, x *fact) bool {
	switch {
	case x.event != nil:
		return p == x.by || x.event.received[p]
	case x.count != 0:
		return p == x.by || p.shareOf(x.by) >= x.count
	}
	u := f.shown(p, x.key)
	if u == nil {
		return x.update.value == "" && slices.Contains(x.witnesses, p)
	}
	return u == x.update || u.began > x.update.done
}

// lacks reports whether p certainly has neither x nor anything that supersedes it.
func (f *fleet) lacks(p *pod, x *fact) bool {
	switch {
	case x.event != nil:
		return !f.accountsFor(p.inbox, x.event)
	case x.count != 0:
		return !f.holds(p, x)
	}
	mayWin := func(u *update) bool { return !u.refused && u.done >= x.update.began }
	if u := f.shown(p, x.key); u != nil {
		return !mayWin(u) && (x.update.value != "" || !f.hasEvicted())
	}
	return !slices.ContainsFunc(f.updates[x.key], func(u *update) bool { return u.value == "" && mayWin(u) })
}

// hasEvicted reports whether a pod may have exceeded its limit on tombstones, after which deleted keys may return. A pod reports only
// the evictions of exposed tombstones, but one that restarts from an outdated copy of its disk needs the others too.
func (f *fleet) hasEvicted() bool {
	return slices.ContainsFunc(f.pods, func(p *pod) bool {
		if p.node == nil {
			return false
		}
		s := p.node.Status()
		return p.node.Stats().TombstonesEvicted > 0 || f.hadOutdatedDisk && s.Tombstones >= s.TombstonesLimit
	})
}

// forgive is called when p has ended in a way that may lose data. It forgives the facts of which no live pod has a
// copy, except for p's own if p has promised that they survive.
func (f *fleet) forgive(p *pod, promised bool) {
	if !promised {
		f.losses++
	}
	live, n := f.live(), 0
	for _, x := range f.facts {
		isHolder := func(q *pod) bool { return f.holds(q, x) }
		if !x.forgiven && !(promised && x.by == p) && !slices.ContainsFunc(live, isHolder) {
			x.forgiven, x.by.unclean = true, x.by.unclean || !x.by.isLive()
			n++
		}
	}
	f.counts["forgiven"] += n
	if n > 0 {
		f.logf("%d writes may have been lost with %v", n, p)
	}
	// A pod cannot know of a cluster that none of its seeds belongs to.
	if !f.hasServingSeed() {
		for _, q := range f.pods {
			q.expected = nil
		}
	}
}

// checkShutdown checks the result of Shutdown or Stop, and decides what the cluster still owes. If hadLosses is true,
// the pod that confirmed p's writes may have crashed or failed to hand them over before p's call returned.
func (f *fleet) checkShutdown(p *pod, err error, hadLosses bool) {
	f.counts["shutdowns"]++
	if f.closing {
		if err != nil && !errors.Is(err, gossip.ErrTooFewPeers) && !(errors.Is(err, gossip.ErrLimit) && isReserveSpent(p)) {
			f.violate(p, "shutdown: %v: %v", p, err)
		}
		return
	}
	if p.shareOf(p) < p.added {
		if !isReserveSpent(p) || !errors.Is(err, gossip.ErrLimit) {
			f.violate(p, "count-lost: %v has published %d of %d, and its shutdown returned %v", p, p.shareOf(p), p.added, err)
		}
		for _, x := range f.facts {
			x.forgiven = x.forgiven || x.by == p && x.count > p.shareOf(p)
		}
		if !errors.Is(err, gossip.ErrTooFewPeers) && !errors.Is(err, context.DeadlineExceeded) {
			err = nil
		}
	}
	// While some replicas are partial, a pod can be the last one that has room for an entry.
	if f.calm && !f.isLopsided(p) {
		if err != nil && p.ready != 0 {
			f.violate(p, "shutdown: %v failed while the cluster was calm: %v", p, err)
		}
		f.counts["calm shutdowns"]++
		return
	}
	// A pod that knows of no member that stays has nobody to hand its writes to, and need not report that.
	p.unclean = !f.calm
	knowsOthers := slices.ContainsFunc(p.node.Members(), func(m members.Member) bool {
		return m.NodeID != p.id() && !m.Draining && !f.isReplaced(m)
	})
	f.forgive(p, err == nil && knowsOthers && !hadLosses)
}

// isReplaced reports whether another node has taken the address of m, which shows that m has stopped.
func (f *fleet) isReplaced(m members.Member) bool {
	for _, q := range slices.Backward(f.pods) {
		if q.node != nil && m.Address != "" && q.node.Addr() == m.Address {
			return q.id() != m.NodeID
		}
	}
	return false
}

// heldByAll returns the updates and counts that a new pod finds whichever pod it joins: those that each live pod holds,
// or must hold before it is ready. It returns nil if no seed is serving.
func (f *fleet) heldByAll() map[*fact]bool {
	if !f.hasServingSeed() {
		return nil
	}
	live, held := f.podsWhere((*pod).isLive), map[*fact]bool{}
	for _, x := range f.facts {
		if x.event == nil && !x.forgiven && !slices.ContainsFunc(live, func(p *pod) bool {
			if p.ready == 0 {
				return !p.expected[x]
			}
			return !f.holds(p, x) || x.count > p.shareOf(x.by)
		}) {
			held[x] = true
		}
	}
	return held
}

func (f *fleet) hasServingSeed() bool {
	return slices.ContainsFunc(f.serving(), func(p *pod) bool { return f.isSeed(p.machine) })
}

// checkReady is called at the moment at which p passes the readiness check.
func (f *fleet) checkReady(p *pod) {
	f.counts["pods ready"]++
	f.checkRecovery(p)
	if f.plan.available && !f.calm {
		return
	}
	for _, x := range f.facts {
		if p.expected[x] && !x.forgiven && f.lacks(p, x) {
			f.violate(p, "ready-early: %v passed the check without %v", p, x)
		}
	}
}

// checkMemberEvent checks that a deploy makes no pod look as if it had failed, and that the news of a departure does
// not overtake the pod's last writes.
func (f *fleet) checkMemberEvent(p *pod, e members.Event) {
	switch q := f.latest(e.Member.NodeID); {
	case !p.isLive() || f.closing:
	case e.Kind == members.Failed && f.calm && !q.unclean:
		f.violate(p, "false-failure: %v reported %v as failed while the cluster was calm", p, q)
	case e.Kind == members.Failed && !e.Replay && p.ready != 0:
		f.logf("%v reports %v as failed", p, q)
		if f.plan.forgets == forgetHastily && !f.calm && p.isServing() {
			f.forget(p, q)
		}
	case e.Kind == members.Left && f.calm && p.isServing() && q.stopping != 0:
		for _, x := range f.facts {
			isWritten := x.by == q && x.event == nil && x.count <= q.shareOf(q)
			if isWritten && !x.forgiven && f.lacks(p, x) && !f.isLopsided() {
				f.violate(p, "left-early: %v reported that %v had left, but lacked %v", p, q, x)
			}
		}
	}
}

// A discrepancy is a way in which a pod differs from the truth. It is a violation only if it lasts.
type discrepancy struct {
	pod  *pod
	text string
}

func differs(p *pod, format string, args ...any) *discrepancy {
	return &discrepancy{p, fmt.Sprintf(format, args...)}
}

// monitor checks the promises that hold at all times, and those that hold whenever the cluster is calm.
func (f *fleet) monitor() {
	f.spawn(func() {
		for round := 0; !f.over() && !f.closing; f.sleep(499 * time.Millisecond) {
			round++
			f.operate()
			for _, p := range f.live() {
				f.noteLimits(p)
				f.checkAvailable(p)
				f.noteRefusals(p)
				f.checkCutOff(p)
				f.checkWarning(p)
				n := p.hits.Value()
				if n < p.counted || n > f.total {
					f.violate(p, "count-wrong: %v counts %d after %d, and %d were added", p, n, p.counted, f.total)
				}
				p.counted = n
				if !f.calm || !f.isStable(p) {
					continue
				}
				d := cmp.Or(f.compareMembers(p), f.compareRoles(p))
				if d == nil && round%4 == 0 { // this check is expensive, and watchUsers finds shorter gaps
					d = f.compareUsers(p)
				}
				if d != nil && !f.lacksRoom(p) {
					f.violate(p, "%s", d.text)
				}
			}
		}
	})
}

// compareMembers compares p's member list with the pods, except for those that have just started or ended.
func (f *fleet) compareMembers(p *pod) *discrepancy {
	listed := map[*pod]bool{}
	for _, m := range p.node.Members() {
		q := f.latest(m.NodeID)
		listed[q] = true
		switch {
		case !q.isLive() && f.now() > q.ended+grace:
			return differs(p, "members: %v lists %v, which ended at %v: %v", p, q, q.ended, m)
		case !f.isStable(q):
		case m.State != members.StateAlive && !f.calm:
			return differs(p, "members: %v lists %v as %v", p, q, m.State)
		case m.Draining != q.draining || m.Zone != q.spec.zone || m.DialOnly != q.spec.dialOnly ||
			!m.DialOnly && m.Address != fmt.Sprint("n", q.machine):
			return differs(p, "members: %v lists %v at %q in zone %q with Draining %v and DialOnly %v",
				p, q, m.Address, m.Zone, m.Draining, m.DialOnly)
		}
	}
	for _, q := range f.pods {
		if f.isStable(q) && !listed[q] {
			return differs(p, "members: %v does not list %v", p, q)
		}
	}
	return nil
}

// compareRoles checks that each ephemeral key exists while it has an owner, and names a pod that may own it.
func (f *fleet) compareRoles(p *pod) *discrepancy {
	past := func(t, d time.Duration) bool { return t != 0 && f.now() > t+d }
	for i := range maxSlots {
		key := roleKey(i)
		value, err := p.node.GetInfo(key)
		var named, keeper, heir *pod // the pod in the value, one that must keep the key alive, and one that wants it
		for _, q := range f.pods {
			if q.slot.index != i {
				continue
			}
			if q.String() == string(value) {
				named = q
			}
			if q.isServing() && past(q.claimed, grace) && q.released == 0 {
				keeper = q
				if !q.draining && f.isStable(q) {
					heir = q
				}
			}
			// A released key lasts for the rest of its TTL, unless a successor takes it over and then deletes it.
			mayDelete := func(o *pod) bool { return o != q && o.slot.index == i && o.stopping >= q.claimed }
			if q.claimed != 0 && past(q.released, grace) && !past(q.released, roleTTL/2) && !q.unclean && f.calm &&
				!slices.ContainsFunc(f.pods, mayDelete) {
				keeper = q
			}
		}
		switch {
		case err != nil && keeper != nil && !f.wasReserveSpent(keeper):
			return differs(p, "ephemeral-absent: %v lacks %s, which %v wrote at %v", p, key, keeper, keeper.claimed)
		case err != nil:
		case named == nil:
			return differs(p, "invented: %v has %q under %s", p, value, key)
		case past(named.ended, grace) && named.released == 0, past(named.released, roleTTL+grace):
			return differs(p, "ephemeral-stale: on %v, %s still names %v", p, key, named)
		case heir == nil || heir == named:
		case past(named.released, roleTTL/3+grace), named.draining && past(named.drainingAt, grace):
			return differs(p, "ephemeral-handover: on %v, %s names %v instead of %v", p, key, named, heir)
		}
	}
	return nil
}

// compareAll returns a way in which the cluster has not converged, or nil.
func (f *fleet) compareAll() *discrepancy {
	for _, s := range f.slots {
		if p := s.pod; p.node == nil {
			return differs(p, "unready: %v has not started", p)
		} else if !p.isServing() {
			return differs(p, "unready: %v does not pass the check: %v", p, p.node.CheckReady())
		} else if !f.isStable(p) {
			return differs(p, "unready: %v has only just passed the check", p)
		}
	}
	serving := f.serving()
	for _, p := range serving {
		if d := cmp.Or(f.compareMembers(p), f.compareRoles(p), f.compareData(p, serving[0])); d != nil {
			return d
		}
		if d := cmp.Or(f.compareUsers(p), f.compareHidden(p)); d != nil {
			return d
		}
		s, err := p.node.Status(), p.node.CheckReady()
		// The only pod has no peer to ask for the entries that it dropped. It is right to report them as missing, because
		// a member that looks failed may be partitioned and hold them.
		isIncomplete := s.Incomplete && (len(serving) > 1 || f.losses == 0)
		// Nor can it tell a stuck pod from one that it is cut off from.
		// A pod that has restarted without its former members says so, because one of them may be running.
		isCutOff := len(serving) == 1 && f.isSeedMissing() || hook.Of(p.node).HasGivenUp()
		isConnected := hook.Of(p.node).IsConnected()
		if !isConnected && !isCutOff || isIncomplete || s.Withheld > 0 || (err != nil) != p.draining {
			return differs(p, "status: %v has IsConnected %v, Partitioned %v, Incomplete %v, Withheld %d and CheckReady %v",
				p, isConnected, s.Partitioned, s.Incomplete, s.Withheld, err)
		}
	}
	return nil
}

// compareData checks that p has everything that the cluster owes, and agrees with another pod on the rest.
func (f *fleet) compareData(p, other *pod) *discrepancy {
	owed := map[*pod]uint64{}
	for _, x := range f.facts {
		if x.forgiven || x.by.isLive() && x.count > x.by.shareOf(x.by) && isReserveSpent(x.by) {
			continue
		}
		if f.lacks(p, x) {
			return differs(p, "lost: %v lacks %v", p, x)
		}
		owed[x.by] = max(owed[x.by], x.count)
	}
	var least uint64
	for _, n := range owed {
		least += n
	}
	if n := p.hits.Value(); n < least {
		return differs(p, "count-wrong: %v counts %d, want at least %d", p, n, least)
	}
	var diverged []string
	for key := range f.updates {
		if f.shown(p, key) != f.shown(other, key) {
			diverged = append(diverged, key)
		}
	}
	if len(diverged) > 0 {
		return differs(p, "diverged: %v and %v differ in %s", p, other, slices.Min(diverged))
	}
	return nil
}

// settle waits for rollouts, loads and faults to end. It then checks that the cluster converges and that every feature
// works, after which the cluster is calm.
func (f *fleet) settle() {
	f.awaitMoves()
	f.logf("== settle")
	f.converge()
	if !f.calm {
		// The nodes may still be acting on what they saw during the fault, as with a suspicion that is on its way.
		f.sleep(2 * grace)
		f.converge()
		f.logf("== calm")
		f.calm = true
		f.probe()
		f.forgetFailed()
	}
	f.backUp()
	for _, x := range f.facts {
		x.witnesses = f.serving()
	}
}

// awaitMoves waits for rollouts, loads and faults to end.
func (f *fleet) awaitMoves() {
	f.until(func() bool { return !f.rolling && f.pending == 0 && f.now() > max(f.loadEnd, f.faultsEnd) })
}

// converge waits until all pods agree with the truth. It deletes the fillers if some pod has no room for them.
func (f *fleet) converge() {
	begin, lacksRoom := f.now(), func(p *pod) bool { return f.lacksRoom(p) }
	for wait := 100 * time.Millisecond; !f.over(); wait = min(2*wait, 2*time.Second) {
		d := f.compareAll()
		if d == nil {
			return
		}
		if f.now() > begin+grace && slices.ContainsFunc(f.live(), lacksRoom) && f.now() < begin+healLimit {
			f.deleteFillers()
			f.disturb(0)
		}
		if f.now() > begin+stallTime {
			f.deleteUnobtainable(d.pod)
		}
		if f.isOverdue(begin) {
			f.violate(d.pod, "%s", d.text)
		}
		f.sleep(wait)
	}
}

// probe uses each feature on each pod.
func (f *fleet) probe() {
	if f.over() {
		return // some slots may never have had a pod
	}
	r := rand.New(rand.NewPCG(f.plan.seed, 2))
	var published []*fact
	f.concurrently(f.slots, func(s *slot) {
		for _, v := range []verb{usePut, useAdd, useCall} {
			f.use(s.pod, move{verb: v}, rand.New(rand.NewPCG(r.Uint64(), 0)))
		}
		if x := f.publish(s.pod); x != nil {
			published = append(published, x)
		}
	})
	f.converge()
	f.sleep(grace)
	for _, x := range published {
		for _, p := range f.serving() {
			if !x.event.received[p] && !f.lacksRoom(p) {
				f.violate(p, "lost: after the cluster has healed, %v does not get %v", p, x)
			}
		}
	}
}
