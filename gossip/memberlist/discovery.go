package memberlist

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

const (
	linkTimeout   = 5 * time.Second // limits one attempt to link to a member, or to identify it
	surveyTimeout = time.Second     // limits the search for strangers before a partition is healed
	roundPause    = 20 * time.Millisecond

	// stagger is how long an attempt runs before another of its kind may start. One success makes most others
	// unnecessary.
	stagger = 250 * time.Millisecond

	// The delay before an attempt to introduce a member triples from minRetry to maxRetry.
	minRetry = time.Second
	maxRetry = 10 * time.Minute

	// A bridge looks for a failed bridge for searchTime. The delay between two attempts is a sixth of the time since the
	// failure, within these limits, so an address that stays dead is dialed about 50 times in all.
	minSearch, maxSearch = 2 * time.Second, 2 * time.Minute
	searchTime           = time.Hour
)

// The kinds of an introduction.
type kind int

const (
	unlinked kind = iota // only memberlist lists the member, which may be a bridge in another Grapevine cluster
	unlisted             // the member is a running bridge that memberlist does not list
	missing              // the member is a bridge that both protocols have lost, perhaps in a partition
)

// maxAttempts is the number of concurrent introductions of each kind. One join fetches the whole member list.
var maxAttempts = [...]int{unlinked: 4, unlisted: 1, missing: 4}

// An introduction makes a member known to the protocol that does not know it.
type introduction struct {
	kind          kind
	name, address string
}

// A retry is the backoff of one introduction.
type retry struct {
	due       time.Time
	delay     time.Duration
	isRunning bool
}

// introduce carries out introductions until ctx is done or the member is ending.
func (b *bridge) introduce(ctx context.Context) {
	retries, finished := make(map[introduction]*retry), make(chan introduction)
	var running [len(maxAttempts)]int
	var startedAt [len(maxAttempts)]time.Time
	for ; !b.isEnding(); sleep(ctx, roundPause) {
		wanted, counts, now := b.wantedIntroductions(), b.roster.census(), time.Now()
		maps.DeleteFunc(retries, func(i introduction, r *retry) bool { _, ok := wanted[i]; return !ok && !r.isRunning })
		if len(retries) == 0 { // a map never shrinks, and this one has held every member after a join
			retries = make(map[introduction]*retry)
		}
		next := maxRetry
		for i, p := range wanted {
			r := retries[i]
			if r == nil { // the other protocol is probably about to hear of the member
				r = &retry{due: now.Add(minRetry), delay: minRetry}
				retries[i] = r
			}
			// Of two bridges that have just met, the one that has called Join dials.
			isAlone := i.kind == unlinked && counts.peers == 1 && b.hasCalledJoin.Load() || i.kind == unlisted && counts.listed == 1
			switch {
			case r.isRunning || running[i.kind] == maxAttempts[i.kind]:
			case i.kind != unlinked && b.healingDelay() > 0:
				next = min(next, b.healingDelay())
			case now.Before(r.due) && !(isAlone && r.delay == minRetry):
				next = min(next, r.due.Sub(now))
			case running[i.kind] > 0 && now.Sub(startedAt[i.kind]) < stagger:
				next = min(next, stagger)
			default:
				r.delay = min(3*r.delay, maxRetry)
				if p.hasFailed() {
					r.delay = min(max(now.Sub(p.Since)/6, minSearch), maxSearch)
				}
				r.due, r.isRunning, startedAt[i.kind] = now.Add(r.delay), true, now
				running[i.kind]++
				go func() {
					b.attempt(ctx, i, p)
					select {
					case finished <- i:
					case <-ctx.Done():
					}
				}()
			}
		}
		select {
		case i := <-finished:
			retries[i].isRunning = false
			running[i.kind]--
		case <-b.roster.changed:
		case <-time.After(next):
		case <-ctx.Done():
			return
		}
	}
}

// wantedIntroductions returns the introductions that this bridge is responsible for, with what Grapevine knows about each
// member.
//
// memberlist's protocol cannot say that a member is upgraded, so the member has to be dialed, which makes a legacy member
// log an error. To keep that rare, only the bridge with the lowest ID in each Grapevine cluster dials members that
// Grapevine does not list. A long backoff delays no upgrade, because a new bridge is a cluster of its own, and dials
// everyone until it finds another.
//
// Failed native members have no token to ask for. They dial this bridge instead.
func (b *bridge) wantedIntroductions() map[introduction]peer {
	entries, failed := b.roster.snapshot(), b.roster.failedBridges()
	self := entries[b.conf.Name].peer
	if self.NodeID == 0 {
		return nil // the node has stopped
	}
	wanted, isLowest := make(map[introduction]peer), true
	for name, e := range entries {
		if e.peer.isBridge && e.peer.isAlive() {
			isLowest = isLowest && e.peer.NodeID >= self.NodeID
			if e.listed == nil {
				wanted[introduction{unlisted, name, e.peer.Address}] = e.peer
			}
		}
	}
	if !isLowest {
		return wanted
	}
	maps.DeleteFunc(failed, func(_ string, p peer) bool { return time.Since(p.Since) > searchTime })
	for name, e := range entries {
		if e.listed != nil && (e.peer.NodeID == 0 || e.peer.isBridge && e.peer.Address != e.listed.Address()) {
			wanted[introduction{unlinked, name, e.listed.Address()}] = failed[name]
		}
	}
	for name, p := range failed {
		if _, isKnown := entries[name]; !isKnown {
			wanted[introduction{missing, name, p.Address}] = p
		}
	}
	return wanted
}

// attempt tries an introduction once. Failure is normal, because the member may be down or may not be upgraded.
func (b *bridge) attempt(ctx context.Context, i introduction, p peer) {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	if i.kind != unlinked {
		if b.port.checkIdentity(ctx, p) == nil && !b.mayGossipToStranger(ctx) {
			b.joinBridge(p)
		}
		return
	}
	b.dialer.permit(i.address, permit{until: time.Now().Add(linkTimeout)})
	defer b.dialer.permit(i.address, permit{})
	_, _ = b.node().Gossip.Join(ctx, transport.MakeAddr("tcp", i.address))
}

// mayGossipToStranger reports whether another process has the address of a bridge that has failed recently. A join that
// heals a partition has to wait then. The members refute their failures, memberlist gossips that to failed members for
// GossipToTheDeadTime, and a stranger that hears it merges its cluster with this one.
func (b *bridge) mayGossipToStranger(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout) // the address of a dead host is silent
	defer cancel()
	var queries sync.WaitGroup
	for _, p := range b.roster.failedBridges() {
		// The two protocols notice a failure at different times.
		if end := p.Since.Add(2 * b.conf.GossipToTheDeadTime); time.Now().Before(end) {
			queries.Go(func() {
				if b.port.checkIdentity(ctx, p) == errOtherProcess {
					b.healAfter.Store(&end)
				}
			})
		}
	}
	queries.Wait()
	return b.healingDelay() > 0
}

// healingDelay returns how long joins still have to wait because of a stranger. It may be negative.
func (b *bridge) healingDelay() time.Duration {
	if end := b.healAfter.Load(); end != nil {
		return time.Until(*end)
	}
	return 0
}

// joinBridge makes memberlist join a bridge. The caller must have checked its identity, because another process at its
// address may belong to another cluster, which a join would merge with this one. memberlist logs a failed join.
func (b *bridge) joinBridge(p peer) {
	if b.isEnding() {
		return
	}
	host := p.Address
	if !strings.Contains(p.Name, "/") {
		host = p.Name + "/" + host // Config.RequireNodeNames and some transports need the name
	}
	_, _ = b.list.Join([]string{host})
}
