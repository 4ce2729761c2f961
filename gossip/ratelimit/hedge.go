package ratelimit

import (
	"context"
	"slices"

	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// hedgeDelay is how long a new limiter waits for a member's buckets before it asks another member too.
const hedgeDelay = minFetchTimeout / 2

// A hedge copies the buckets of some other member while a fetcher waits for one that is slow or unreachable. The fetcher
// cannot simply give up on that member, which may have the only buckets. A hedge makes one call at a time, so that it cannot
// crowd out the fetcher's call on a slow link.
type hedge struct {
	l   *Limiter
	ctx context.Context // canceled when the fetcher's search ends

	// These fields are guarded by l.mu.
	hasStarted bool
	source     run // the member whose complete snapshot the hedge has merged, or the zero value
}

// start asks the given members in the background, unless the hedge has started before or the limiter is no longer new. The members
// are sorted from the oldest to the youngest.
func (h *hedge) start(runs []run) {
	h.l.mu.Lock()
	defer h.l.mu.Unlock()
	if !h.hasStarted && !h.l.hasFetched && len(runs) > 0 && h.ctx.Err() == nil {
		h.hasStarted = true
		h.l.goroutines.Go(func() { h.ask(runs) })
	}
}

// ask merges the members' buckets until one has a complete snapshot. It begins with the youngest, because the fetcher begins with the
// oldest, and members of a similar age often share a machine.
func (h *hedge) ask(runs []run) {
	l, timeout := h.l, minFetchTimeout
	for i, r := range slices.Backward(runs) {
		hook.Of(l.g).Gate("hedge of rate limiter " + l.name)
		if i == 0 {
			timeout = maxFetchTimeout
		}
		began := l.now()
		s, _, err := l.download(h.ctx, r.id, timeout)
		l.catchUp(s, l.now()-began)
		if s.isComplete {
			l.mu.Lock()
			h.source = r
			l.mu.Unlock()
		}
		if s.isComplete || h.ctx.Err() != nil {
			return
		}
		if err != nil {
			timeout = min(2*timeout, maxFetchTimeout)
		}
	}
}

// completeSource returns the member whose complete snapshot the hedge has merged, if there is one.
func (h *hedge) completeSource() (_ run, ok bool) {
	h.l.mu.Lock()
	defer h.l.mu.Unlock()
	return h.source, h.source != run{}
}
