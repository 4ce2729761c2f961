package ratelimit

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

const (
	// The timeout of a call starts short, because the member may have crashed. It doubles whenever it expires, because
	// the network may be slow.
	minFetchTimeout = time.Second
	maxFetchTimeout = 32 * time.Second

	// A search is attempted this often, with a pause, while a member that may have buckets does not respond.
	fetchAttempts = 8
	fetchPause    = time.Second

	// maxIncomplete is the number of incomplete snapshots after which a search concludes that all limiters are new.
	// Otherwise each node of a starting cluster would call all others.
	maxIncomplete = 3
)

// A fetcher copies the buckets of another member, because reports name only the tenants that are active.
//
// It asks the oldest member that has the limiter, which has either seen the most reports or copied the buckets of a
// still older one. If an older member appears later, as when the node has started during a partition, it asks again.
// The age is that of the incarnation. A wrong clock only changes whom it asks first.
type fetcher struct {
	*Limiter
	source  uint64                   // the incarnation of the oldest member whose buckets it has, or the maximum
	lacking map[gossip.NodeID]uint64 // the incarnations of the living members that have no such limiter
	timeout time.Duration
	err     error // of the latest call that failed
}

// A run is an incarnation of a member.
type run struct {
	id          gossip.NodeID
	incarnation uint64
}

// fetch runs a fetcher until the limiter is closed or the node stops.
func (l *Limiter) fetch() {
	f := &fetcher{Limiter: l, source: math.MaxUint64, lacking: make(map[gossip.NodeID]uint64), timeout: minFetchTimeout}
	f.gate()
	if l.g.WaitCaughtUp(l.ctx) != nil {
		return // the limiter is closed, or the node has stopped
	}
	f.gate()
	_ = l.g.Sync(l.ctx) // brings the view up to date; otherwise the watch reports the members later
	changes := l.view.Watch(l.ctx)
	f.search()
	l.mu.Lock()
	l.hasFetched = true
	l.mu.Unlock()
	for e := range changes {
		l.noteMember(e)
		if e.Kind == members.Left || e.Kind == members.Forgotten {
			delete(f.lacking, e.Member.NodeID)
		} else if _, ok := f.candidate(e.Member); ok && !e.Replay {
			f.search()
		}
	}
}

// gate lets a simulation order the fetcher among the goroutines that have become runnable with it.
func (f *fetcher) gate() { hook.Of(f.g).Gate("rate limiter " + f.name) }

// candidate returns the current run of m, and whether it may know more than this limiter.
func (f *fetcher) candidate(m members.Member) (_ run, ok bool) {
	n := hook.Of(f.g).Incarnation(uint64(m.NodeID))
	return run{m.NodeID, n}, n != 0 && n < f.source && n != f.lacking[m.NodeID] && m.NodeID != f.g.GetNodeID()
}

// search asks the candidates, and repeats that if necessary.
func (f *fetcher) search() {
	for attempt := 1; !f.askCandidates(); attempt++ {
		if attempt == fetchAttempts {
			f.warnOfFailedCopy(f.err)
			return
		}
		if !f.pause() {
			return
		}
	}
}

// askCandidates asks the candidates from the oldest on, until one has a complete snapshot. It reports whether the
// search is over.
func (f *fetcher) askCandidates() (isOver bool) {
	var runs []run
	for _, m := range f.view.Living() {
		if r, ok := f.candidate(m); ok {
			runs = append(runs, r)
		}
	}
	slices.SortStableFunc(runs, func(a, b run) int { return cmp.Compare(a.incarnation, b.incarnation) })

	var incomplete []run
	isOver = true
	for _, r := range runs {
		if len(incomplete) == maxIncomplete || f.ctx.Err() != nil {
			break
		}
		switch found, isComplete, err := f.ask(r.id); {
		case err != nil:
			isOver, f.err = false, err
		case !found:
			f.lacking[r.id] = r.incarnation
		case isComplete:
			f.source = r.incarnation
			return true
		default:
			incomplete = append(incomplete, r)
		}
	}
	if isOver && len(incomplete) > 0 {
		f.source = incomplete[0].incarnation
	}
	return isOver
}

// ask adopts the buckets of a member, if it has the limiter. An error means that another attempt may succeed.
func (f *fetcher) ask(id gossip.NodeID) (found, isComplete bool, err error) {
	began := f.now()
	s, size, err := f.download(id, f.timeout)
	if errors.Is(err, context.Canceled) {
		f.timeout = min(2*f.timeout, maxFetchTimeout)
	}
	if size == 0 {
		return false, false, err
	}
	f.adopt(s, f.now()-began)
	return true, s.isComplete, nil
}

// download returns the snapshot of a member, and its encoded size, which is 0 if the member has none to offer. An error
// means that another attempt may succeed. It wraps context.Canceled after the timeout.
func (l *Limiter) download(id gossip.NodeID, timeout time.Duration) (_ snapshot, size int, err error) {
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	defer l.g.Clock().AfterFunc(timeout, cancel).Stop()
	var value []byte
	for version := byte(versionSequences); version >= versionPlain && err == nil && len(value) == 0; version-- {
		value, err = calls.For(l.g).Call(ctx, id, hook.BucketsMethod, snapshotRequest(l.name, version))
	}
	switch {
	case errors.Is(err, calls.ErrNoHandler), errors.Is(err, calls.ErrUnsupported), errors.Is(err, calls.ErrDialOnly):
		return snapshot{}, 0, nil
	case err != nil || len(value) == 0:
		return snapshot{}, 0, err
	}
	s, ok := decodeSnapshot(value)
	if !ok {
		l.mu.Lock()
		l.stats.Malformed++
		l.mu.Unlock()
		return snapshot{}, 0, nil
	}
	return s, len(value), nil
}

// pause waits for fetchPause. It returns false if the limiter is closed or the node stops first.
func (f *fetcher) pause() bool {
	defer f.gate()
	over := make(chan struct{})
	defer f.g.Clock().AfterFunc(fetchPause, func() { close(over) }).Stop()
	select {
	case <-over:
		return true
	case <-f.ctx.Done():
	case <-hook.Of(f.g).Stopping:
	}
	return false
}
