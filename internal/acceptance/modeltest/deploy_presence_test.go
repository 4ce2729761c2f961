package modeltest

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

const (
	presencePrefix = "online:"
	jobPrefix      = "job:"
	sharedUsers    = 6 // number of users whose connections share a key

	// maxConnections bounds the open connections together with the entries that failed pods may have left behind, so that
	// presence fits into the lowest limits. A run that has a successor does not count, because its entries must be freed.
	maxConnections = 120

	// connectionBytes is an upper bound on the size of a connection's entry.
	connectionBytes = len(presencePrefix+"conn:9999") + len("000000") + gossip.EntryOverhead

	// handoverTime is how long a shared key may outlast its last announcement.
	handoverTime = 2 * time.Second

	// hidingTime is the time without a link after which a dial-only pod hides the users of other pods.
	hidingTime = 10 * time.Second

	// staleWarning is what a node logs if it has missed withdrawals that its peers have evicted.
	staleWarning = "node may list announcements that have been withdrawn"
)

// A connection is one call of Announce. It is open from when the call returns nil until it is closed, or its pod begins
// to stop. Its value is its index in presence.connections.
type connection struct {
	n        int
	pod      *pod
	key      string
	withdraw func()
	refused  bool
	replaces bool // its pod listed another pod's connection under the key, and so knows that it must hand the key over

	began  time.Duration // when Announce was called
	opened time.Duration // when it returned nil, or 0
	dated  time.Duration // the latest time that the clocks may have given the announcement
	closed time.Duration // when the connection was closed or its pod ended, or 0

	// closedAfter is the number of connections that had ended before this one, as far as all pods are certain to know.
	closedAfter int
}

func (c *connection) String() string {
	return fmt.Sprintf("connection %d of %s to %v", c.n, c.key, c.pod)
}

// presence is the oracle for announcements: the connections that have been opened and closed.
type presence struct {
	connections []*connection
	open        []*connection            // those that have been opened, and have not ended
	upsetAt     map[string]time.Duration // when each key last had a documented reason to be absent for a moment
	closedAt    map[string]time.Duration // when a connection of each key last ended

	connecting    int // number of calls of Announce in progress
	ended         int // number of connections that have ended
	endedWhenCalm int // that number when the cluster was last calm
}

// connect opens a connection to p, for a user who shares a key with other connections or has a key of its own. It
// returns nil if the connection was not opened.
func (f *fleet) connect(p *pod, isShared bool, r *rand.Rand) *connection {
	if !p.isLive() || p.stopping != 0 || f.over() || len(f.open)+f.connecting+f.mayBeHidden() >= maxConnections {
		return nil
	}
	c := &connection{n: len(f.connections), pod: p, began: f.now()}
	c.key = fmt.Sprint(presencePrefix, "conn:", c.n)
	if isShared {
		c.key = fmt.Sprint(presencePrefix, "user:", r.IntN(sharedUsers))
	}
	f.connections = append(f.connections, c)
	p.connections = append(p.connections, c)
	value, isTyped := fmt.Appendf(nil, "%06d", c.n), r.IntN(4) == 0
	if shown, err := p.node.GetInfo(c.key); err == nil {
		n, _ := strconv.Atoi(string(shown))
		c.replaces = f.connections[n].pod.name != p.name
	}
	f.connecting++
	err := f.attempt(p, func(ctx context.Context) (err error) {
		if isTyped {
			c.withdraw, err = typedKey(c.key).Announce(ctx, p.node, value)
		} else {
			c.withdraw, err = p.node.Announce(ctx, c.key, value)
		}
		return err
	})
	f.connecting--
	c.refused = f.checkRefusal(p, c.key, 0, err)
	if err != nil || !p.isLive() {
		f.end(c)
		return nil
	}
	f.exercised["Gossip.Announce"] = true
	if isTyped {
		f.exercised["Key.Announce"] = true
	}
	if isShared {
		f.logf("%v is open", c)
	}
	c.opened, c.dated = f.now(), f.latestClock()
	f.open = append(f.open, c)
	f.counts["connections"]++
	return c
}

// end records that c has ended, unless it already has.
func (f *fleet) end(c *connection) {
	if c.closed != 0 {
		return
	}
	c.closed, c.closedAfter = f.now(), f.ended
	if !f.calm {
		c.closedAfter = f.endedWhenCalm
	}
	f.ended++
	f.closedAt[c.key] = f.now()
	if !c.replaces {
		f.upsetAt[c.key] = f.now()
	}
	f.open = slices.DeleteFunc(f.open, func(o *connection) bool { return o == c })
}

// disconnect closes c, which may be nil.
func (f *fleet) disconnect(c *connection) {
	if c != nil && c.closed == 0 {
		f.end(c)
		f.pending++
		f.outside(c.withdraw)
		f.pending--
	}
}

// disconnectSome closes up to n random connections of p.
func (f *fleet) disconnectSome(p *pod, n int, r *rand.Rand) {
	for range n {
		if open := f.openWhere(func(c *connection) bool { return c.pod == p }); len(open) > 0 {
			c := oneOf(r, open...)
			f.logf("%v is closed", c)
			f.disconnect(c)
		}
	}
}

// dropConnections ends the connections of a pod that has ended.
func (f *fleet) dropConnections(p *pod) {
	f.noteLeftBehind(p)
	for _, c := range p.connections {
		if p.stopping == 0 && (c.closed == 0 || f.now() < c.closed+handoverTime) { // a crash allows no handover
			f.upsetAt[c.key] = f.now()
		}
		f.end(c)
	}
}

func (f *fleet) openWhere(keep func(*connection) bool) []*connection {
	return slices.DeleteFunc(slices.Clone(f.open), func(c *connection) bool { return !keep(c) })
}

// admit opens the connections that a new pod gets.
func (f *fleet) admit(p *pod) {
	r := rand.New(rand.NewPCG(f.plan.seed, uint64(slices.Index(f.pods, p))<<8))
	for range oneOf(r, 0, f.plan.crowd/2, f.plan.crowd, f.plan.crowd) {
		f.connect(p, r.IntN(3) == 0, r)
	}
}

// comeAndGo opens and closes connections on random pods, in the background.
func (f *fleet) comeAndGo(m move, r *rand.Rand) {
	f.logf("users come and go for %v", m.span)
	end := f.now() + m.span
	f.loadEnd = max(f.loadEnd, end)
	f.spawn(func() {
		for ; f.now() < end && !f.over(); f.sleep(upTo(r, 20*time.Millisecond, time.Second)) {
			serving := f.serving()
			if len(serving) == 0 {
				continue
			}
			p, own := oneOf(r, serving...), rand.New(rand.NewPCG(r.Uint64(), 0))
			f.spawn(func() {
				switch choice := own.IntN(20); {
				case !p.isServing():
				case choice < 10:
					f.connect(p, choice < 7, own)
				case choice < 19:
					f.disconnectSome(p, 1, own)
				default:
					f.deleteUser(p, own)
				}
			})
		}
	})
}

// deleteUser makes p delete the key of another pod's connection, which that pod must restore. The key is not shared,
// because the deletion would also end the announcements of p.
func (f *fleet) deleteUser(p *pod, r *rand.Rand) {
	others := f.openWhere(func(c *connection) bool { return c.pod != p && !c.isShared() })
	if len(others) == 0 {
		return
	}
	key := oneOf(r, others...).key
	f.logf("%v deletes %s", p, key)
	f.upsetAt[key] = f.now()
	f.checkRefusal(p, key, 0, f.attempt(p, func(ctx context.Context) error { return p.node.Delete(ctx, key, nil) }))
}

func (c *connection) isShared() bool { return c.key != fmt.Sprint(presencePrefix, "conn:", c.n) }

// rush makes one pod close some of its connections, and then serve m.count short visits and m.size jobs, which compete
// for the tombstone budget.
func (f *fleet) rush(m move, r *rand.Rand) {
	open := f.openWhere(func(c *connection) bool { return c.pod.isServing() })
	if len(open) == 0 {
		return
	}
	p, end := oneOf(r, open...).pod, f.now()+10*time.Second
	f.pending++
	f.spawn(func() {
		f.disconnectSome(p, 3, r)
		f.logf("%v serves %d visits and %d jobs", p, m.count, m.size)
		for i := 0; i < max(m.count, m.size) && p.isServing() && f.now() < end && !f.over(); i++ {
			if i < m.count {
				f.disconnect(f.connect(p, false, r))
			}
			if i < m.size {
				f.jobs++
				key := fmt.Sprint(jobPrefix, f.jobs)
				f.checkRefusal(p, key, 0, f.attempt(p, func(ctx context.Context) error {
					if err := p.node.Put(ctx, key, nil, nil); err != nil {
						return err
					}
					return p.node.Delete(ctx, key, nil)
				}))
			}
			if i%20 == 19 {
				f.sleep(20 * time.Millisecond)
			}
		}
		f.pending--
	})
}

// watchUsers checks that the key of a steady connection does not disappear from p even for a moment.
func (p *pod) watchUsers(wg *sync.WaitGroup) error {
	f := p.fleet
	all, err := p.node.Watch(p.ctx, presencePrefix, &gossip.WatchOptions{Prefix: true})
	if err != nil {
		return err
	}
	wg.Go(func() {
		for e := range all {
			if e.Kind != gossip.Deleted && e.Kind != gossip.Expired {
				continue
			}
			f.inside(func() {
				if !f.calm || f.closing || !f.isStable(p) {
					return
				}
				for _, c := range f.open {
					if c.key != e.Key || e.Kind == gossip.Expired && f.isMoving(c.key) {
						continue
					}
					if f.isSteady(c) && !f.mayBeRefused(c) && !f.wasShort(p) && !f.wasShort(c.pod) {
						f.violate(p, "user-blinks: %v got the event %v for %v while the cluster was calm", p, e.Kind, c)
					}
				}
			})
		}
	})
	return nil
}

// isSteady reports whether every pod has had the time to learn of the open connection c.
func (f *fleet) isSteady(c *connection) bool {
	isStopping := func(o *connection) bool { return o.key == c.key && o.pod.stopping != 0 && !o.replaces }
	return f.now() > max(c.opened, c.pod.ready, f.upsetAt[c.key])+grace && c.pod.isServing() &&
		!slices.ContainsFunc(f.open, isStopping)
}

// isMoving reports whether a pod that has had a connection of key is joining or leaving. A shared key may then be hidden for
// a moment: a reader may get a new pod's announcement before its descriptor, or learn of a departure before it gets the
// announcement that another pod has restored.
func (f *fleet) isMoving(key string) bool {
	hasKey := func(c *connection) bool { return c.key == key }
	return slices.ContainsFunc(f.pods, func(p *pod) bool {
		isJoining := p.isLive() && (p.ready == 0 || f.now() <= p.ready+grace)
		isLeaving := p.stopping != 0 && (p.isLive() || f.now() <= p.ended+grace)
		return (isJoining || isLeaving) && slices.ContainsFunc(p.connections, hasKey)
	})
}

// mayBeRefused reports whether the pod of c has been too full to restore the announcement.
func (f *fleet) mayBeRefused(c *connection) bool {
	return c.pod.refusedAt != 0 && f.now() < c.pod.refusedAt+2*grace || c.pod.isRefusing(c)
}

// isRefusing reports whether p is full, and does not list its own connection c.
func (p *pod) isRefusing(c *connection) bool {
	value, err := p.node.GetInfo(c.key)
	n, _ := strconv.Atoi(string(value))
	return (err != nil || n < c.n) && isFull(p)
}

// noteRefusals records whether p is too full to restore one of its announcements. The monitor calls it twice a second.
func (f *fleet) noteRefusals(p *pod) {
	if slices.ContainsFunc(f.open, func(c *connection) bool { return c.pod == p && p.isRefusing(c) }) {
		p.refusedAt = f.now()
	}
}

// usersOf returns the connections that p lists, in the order of their keys.
func (f *fleet) usersOf(p *pod) (list []*connection) {
	for key, info := range p.node.Infos(presencePrefix) {
		n, err := strconv.Atoi(string(info.Value))
		if err != nil || n >= len(f.connections) || f.connections[n].key != key || f.connections[n].refused {
			f.violate(p, "invented: %v has %q under %s, which was refused or never announced", p, info.Value, key)
			return nil
		}
		list = append(list, f.connections[n])
	}
	return list
}

// compareUsers compares the users that p lists with the open connections, except for those that have just changed.
func (f *fleet) compareUsers(p *pod) *discrepancy {
	f.counts["user lists"]++
	shown := map[string]*connection{}
	for _, c := range f.usersOf(p) {
		shown[c.key] = c
		lasts := grace
		if c.isShared() {
			lasts += handoverTime
		}
		switch {
		case c.closed == 0 || f.now() <= max(c.closed, f.upsetAt[c.key])+lasts:
		case f.mayHaveMissed(p, c):
			f.counts["reported stale users"]++
		default:
			return differs(p, "user-stale: %v lists %v, which ended at %v", p, c, c.closed)
		}
	}
	for _, c := range f.open {
		got := shown[c.key]
		switch {
		case got == c, !f.isSteady(c), f.isMoving(c.key):
		case got != nil && (got.closed != 0 || got.opened == 0 || got.dated+time.Millisecond >= c.began):
		case got != nil && f.now() <= f.closedAt[c.key]+grace: // the remaining pods are still restoring their announcements
		case f.mayBeRefused(c), f.wasShort(p):
			f.counts["users without room"]++
		case c.pod != p && c.opened < p.ready && f.wasStarvedOf(p, c):
			f.counts["users behind full pods"]++
		case got == nil:
			return differs(p, "user-absent: %v does not list %v, which was opened at %v", p, c, c.opened)
		default:
			return differs(p, "user-misplaced: %v lists %v instead of the later %v", p, got, c)
		}
	}
	return nil
}

// mayHaveMissed reports whether p may still list the ended connection c. That requires more withdrawals than their share of
// the tombstone budget, and a warning from p or from a pod through which p may have joined.
func (f *fleet) mayHaveMissed(p *pod, c *connection) bool {
	return f.ended-c.closedAfter > f.withdrawalBudget() && slices.ContainsFunc(f.pods, func(q *pod) bool {
		until := q.staleUntil.Load()
		return until != nil && time.Now().Before(*until) && (q == p || p.ready > c.closed)
	})
}

// withdrawalBudget returns the number of withdrawals that every pod retains in any case.
func (f *fleet) withdrawalBudget() int {
	budget := 131_072
	for _, p := range f.pods {
		if n := p.spec.tombstones; n != 0 {
			budget = min(budget, n/2)
		}
		if n := p.spec.limits.Infos; n != 0 {
			budget = min(budget, n*5/4/2)
		}
		if n := p.spec.limits.Bytes; n != 0 {
			budget = min(budget, int(n*3/16)/connectionBytes)
		}
	}
	return budget
}

// mayBeHidden returns the number of entries that failed pods may have left behind. Those of a pod that has left, has a
// successor or has been forgotten must be freed.
func (f *fleet) mayBeHidden() (n int) {
	for _, p := range f.pods {
		if p.leftBehind > 0 && f.mayReturn(p) {
			n += p.leftBehind
		}
	}
	return n
}

// mayReturn reports whether p has ended, and the other pods have no proof of that.
func (f *fleet) mayReturn(p *pod) bool {
	return f.hasFailed(p) && f.latest(p.id()).forgottenBy == nil
}

// hasFailed reports whether p has ended, has no successor, and may not have told the other pods.
func (f *fleet) hasFailed(p *pod) bool {
	last := f.latest(p.id())
	return !last.isLive() && (last.unclean || last.stays)
}

// noteLeftBehind records how many of p's announcements other pods may still have, now that p has ended.
func (f *fleet) noteLeftBehind(p *pod) {
	for _, c := range p.connections {
		if !c.refused && (c.closed == 0 || c.closed+grace+handoverTime > f.calmUntil()) {
			p.leftBehind++
		}
	}
}

// calmUntil returns the last time at which the cluster was calm.
func (f *fleet) calmUntil() time.Duration {
	if f.calm {
		return f.now()
	}
	return f.disturbedAt
}

// compareHidden checks that p holds no hidden entries other than those of failed pods, and that it reports them.
func (f *fleet) compareHidden(p *pod) *discrepancy {
	hidden := p.node.Status().Bytes
	for key, info := range p.node.Infos("") {
		hidden -= int64(len(key) + len(info.Value) + gossip.EntryOverhead)
	}
	most := f.mayBeHidden()
	for _, c := range f.connections {
		if hidden <= int64(most*connectionBytes) {
			break
		}
		// An entry whose withdrawal p has missed is hidden like any other when its writer fails. Another pod that forgets the
		// writer may no longer have the entry, and then cannot withdraw it.
		escapesForget := f.hasFailed(c.pod) && c.closed < c.pod.ended && f.latest(c.pod.id()).forgottenBy != p
		staysHidden := f.mayReturn(c.pod) || escapesForget
		if c.opened != 0 && staysHidden && f.mayHaveMissed(p, c) {
			most++
		}
	}
	if hidden > int64(most*connectionBytes) {
		return differs(p, "hidden-kept: %v holds %d hidden bytes, and failed pods have left at most %d entries", p, hidden, most)
	}
	if got := p.node.Usage().HiddenBytes; got != hidden {
		return differs(p, "hidden-unreported: %v holds %d hidden bytes, and its Usage has %d", p, hidden, got)
	}
	return nil
}

// checkCutOff checks that a dial-only pod that has no link lists exactly its own users. The monitor calls it twice a second.
func (f *fleet) checkCutOff(p *pod) {
	if !p.spec.dialOnly || !p.isServing() || f.now() >= p.aloneUntil || f.now() < p.pausedUntil || len(p.node.Status().Links) > 0 {
		p.linkedAt = f.now()
	}
	if f.now() < p.linkedAt+hidingTime+grace {
		return
	}
	f.counts["lists of cut-off pods"]++
	list := f.usersOf(p)
	for _, c := range list {
		if c.pod != p {
			f.violate(p, "user-cut-off: %v has had no link since %v, but lists %v", p, p.linkedAt, c)
		}
	}
	for _, c := range f.open {
		hasKey := func(o *connection) bool { return o.key == c.key }
		if c.pod == p && f.isSteady(c) && !slices.ContainsFunc(list, hasKey) && !f.mayBeRefused(c) {
			f.violate(p, "user-absent: %v is cut off, and does not list its own %v", p, c)
		}
	}
}

// checkWarning checks that p has warned of missed withdrawals only if some have been evicted. Otherwise, a node could
// excuse any list by warning.
func (f *fleet) checkWarning(p *pod) {
	hasEvicted := func(q *pod) bool { return q.node != nil && q.node.Stats().WithdrawalsEvicted > 0 }
	if p.staleUntil.Load() != nil && !slices.ContainsFunc(f.pods, hasEvicted) {
		f.violate(p, "false-warning: %v has logged %q, but no pod has evicted a withdrawal", p, staleWarning)
	}
}

// warningLog records the warnings about missed withdrawals, and passes all records on.
type warningLog struct {
	slog.Handler
	pod *pod
}

func (l warningLog) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn || l.Handler.Enabled(ctx, level)
}

func (l warningLog) WithAttrs([]slog.Attr) slog.Handler { return l }

func (l warningLog) Handle(ctx context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if r.Message == staleWarning && a.Key == "until" {
			until := a.Value.Time()
			l.pod.staleUntil.Store(&until)
		}
	}
	return l.Handler.Handle(ctx, r)
}
