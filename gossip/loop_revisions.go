package gossip

import (
	"container/heap"
	"container/list"
	"math"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// revisionWaits holds the calls of WaitRevision that are blocked. Only the event loop may use it. The zero value is
// empty, and it returns to that state when the last wait ends.
//
// A change of a key ends the waits for that key from the oldest revision on, and stops at the first that has to go on.
// Its cost therefore does not depend on how many waits remain. That handles the usual case without delay. A periodic
// sweep of all waits handles the others: a version vector advances without any change, some changes become visible
// late, and conflicts do not always follow the order of the timestamps (see store.Wins).
type revisionWaits struct {
	byKey map[string]*revisionHeap // has no empty heaps
	turns list.List                // of *revisionWait; holds every wait, in the order in which the sweep checks them
	sweep *jobs.Timer              // pending whenever byKey is not empty
}

// The sweep runs sweepsPerPing times in each ping interval, and checks up to sweepWaits waits each time, so that many
// blocked calls cannot occupy the loop.
const (
	sweepsPerPing = 10
	sweepWaits    = 4096
)

// A revisionWait is a blocked call of WaitRevision.
type revisionWait struct {
	key       string
	want      *core.Record  // see parseRevision
	done      chan struct{} // closed when the node has reached want
	abandoned atomic.Bool   // set when the caller has stopped waiting
	index     int           // position in the heap of key, or -1; used only by the loop
	turn      *list.Element // position in revisionWaits.turns; used only by the loop
}

// addRevisionWait ends w if the node has reached its revision, and otherwise keeps it.
func (l *loop) addRevisionWait(w *revisionWait) {
	switch r := &l.revisions; {
	case w.abandoned.Load(): // a simulation may deliver the removal first
	case l.hasReached(w):
		close(w.done)
	default:
		if r.byKey == nil {
			r.byKey = make(map[string]*revisionHeap)
			l.scheduleRevisionSweep()
		}
		if r.byKey[w.key] == nil {
			r.byKey[w.key] = new(revisionHeap)
		}
		heap.Push(r.byKey[w.key], w)
		w.turn = r.turns.PushBack(w)
	}
}

// remove forgets w, if it is still waiting.
func (r *revisionWaits) remove(w *revisionWait) {
	if w.index < 0 {
		return
	}
	r.turns.Remove(w.turn)
	h := r.byKey[w.key]
	heap.Remove(h, w.index)
	if h.Len() == 0 {
		delete(r.byKey, w.key)
	}
	if len(r.byKey) == 0 {
		r.sweep.Stop()
		*r = revisionWaits{}
	}
}

// endRevisionWaits ends the waits that the changes of a step satisfy. The changes must have been published.
func (l *loop) endRevisionWaits(changes []core.Change) {
	for i := 0; i < len(changes) && len(l.revisions.byKey) > 0; i++ {
		h := l.revisions.byKey[changes[i].Record.Key()]
		for h != nil && h.Len() > 0 && l.endIfReached((*h)[0]) {
		}
	}
}

func (l *loop) scheduleRevisionSweep() {
	l.revisions.sweep = l.jobs.After(max(l.cfg.Timers.Ping/sweepsPerPing, 1), func() {
		l.scheduleRevisionSweep() // first, so that removing the last wait stops the new timer
		l.sweepRevisionWaits()
	})
}

// sweepRevisionWaits checks the waits whose turn it is.
func (l *loop) sweepRevisionWaits() {
	turns := &l.revisions.turns
	for range min(turns.Len(), sweepWaits) {
		if w := turns.Front().Value.(*revisionWait); !l.endIfReached(w) {
			turns.MoveToBack(w.turn)
		}
	}
}

// endIfReached ends the kept wait w if the node has reached its revision, and reports whether it did.
func (l *loop) endIfReached(w *revisionWait) bool {
	if !l.hasReached(w) {
		return false
	}
	l.revisions.remove(w)
	close(w.done)
	return true
}

// hasReached reports whether reads of the key of w reflect its revision.
func (l *loop) hasReached(w *revisionWait) bool {
	// Prefer the record that readers see, because the loop holds some changes back. Only the core has dead records.
	rec := l.g.publishedRecord(w.key)
	if rec == nil {
		if rec = l.core.Record(w.key); rec != nil && rec.State == wire.Live {
			if !l.hider.IsGone(rec) || !isClosed(l.g.caughtUp) { // a joining node may not know the writer yet
				return false // the entry is not visible yet
			}
			rec = rec.AsExpired()
		}
	}
	return reachesRevision(w.want, rec, l.g.GetNodeID()) || l.hasReceived(w.want) && l.mayHaveReplaced(w.want, rec)
}

// mayHaveReplaced reports whether a node that has received want can rightly hold rec now, which is nil or loses against want.
//
// The version vector alone does not prove that. If no reachable node had room for a write, the nodes stop looking for it,
// and count it as received. And a deleted value may have come back after its tombstone was collected. The wall clock only
// serves to rule those cases out, so a wrong clock alone cannot end a wait.
func (l *loop) mayHaveReplaced(want, rec *core.Record) bool {
	now := l.now().Wall
	switch {
	case rec != nil && rec.State == wire.Live: // only a repair replaces a value with an older one
		return want.State != wire.Tombstone && want.Stamp().Wall > now && rec.IgnoresDeletionsTo() > want.IgnoresDeletionsTo()
	case want.State != wire.Live:
		return true
	case want.TTL() != 0 && want.EndedAt() <= now:
		return true
	}
	// A tombstone remains for as long as the value would have lived, unless it is evicted, which is likely only if it is old.
	written := max(want.Stamp().Wall, want.IgnoresDeletionsTo())
	return store.After(written, store.LongAgo(int64(l.cfg.Timers.TombstoneTTL))) <= now
}

// hasReceived reports whether the version vector shows that the node has received the write want, or a record that
// replaced it. That record may have been garbage-collected since.
func (l *loop) hasReceived(want *core.Record) bool {
	hasWritesBefore := func(seq uint64) bool {
		return l.core.HasWritesBefore(&core.Record{Node: want.Node, Incarnation: want.Incarnation, Seq: seq})
	}
	// HasWritesBefore returns true for an unknown origin, and only then for the highest sequence number.
	if hasWritesBefore(math.MaxUint64) || !hasWritesBefore(want.Seq+1) {
		return false
	}
	// A node also advances its high-water marks over the writes that exceed its limits.
	return l.core.Withheld() == 0 && !l.core.Usage().Incomplete
}

// A revisionHeap holds the waits for one key, with the oldest revision first. It implements [heap.Interface].
type revisionHeap []*revisionWait

func (h revisionHeap) Len() int           { return len(h) }
func (h revisionHeap) Less(i, j int) bool { return store.Compare(h[i].want, h[j].want) < 0 }

func (h revisionHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *revisionHeap) Push(x any) {
	w := x.(*revisionWait)
	w.index = len(*h)
	*h = append(*h, w)
}

func (h *revisionHeap) Pop() any {
	last := len(*h) - 1
	w := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	w.index = -1
	return w
}
