package gossip

import (
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/node/watches"
)

// spareNotes is the number of notes that a viewTracker keeps beyond twice the node's entries. It bounds the memory of a
// consumer that has stalled, or of a View whose Version is no longer called.
const spareNotes = 8192

// A viewTracker notes the changes of a View that the View's watch does not report. A watch describes the difference from the
// events that its consumer has taken, but the consumer of View.Changes or View.Version reads the View itself, and may have
// seen any state in between:
//
//   - An entry came and went, so its two events cancel each other.
//   - A queued write was refused, or lost to another, so the watch has no event.
//   - An entry expired just before its refresh was published, so the watch has at most a refresh.
//   - With SkipGone, a writer failed and returned, or the reverse, so the events leave the writer as it was.
//   - With SkipGone, a writer in another state wrote the same value, so the watch has a refresh.
//
// Listing every key that came and went would take unbounded memory while a consumer is stalled. A batch therefore lists
// those that the View has returned to a reader, and one other if it would be empty.
//
// A viewTracker is safe for concurrent use.
type viewTracker struct {
	g        *Gossip
	prefix   string
	watch    *watches.Watch
	includes func(visibleInfo, core.Now) bool // the View's SkipGone filter, or nil if it has none

	// settled is a monotonic time. The consumer has taken an event for each visible record that the node took earlier, so the
	// watch is going to report the end of that record's entry.
	settled atomic.Int64

	mu          sync.Mutex // guards the fields below; the loop takes it, so it must only be held briefly
	notes       viewNotes
	takenOwners map[NodeID]struct{} // the owners of the last call of take, whose entries the consumer may still be listing
}

// viewNotes holds what a viewTracker has noted since its consumer last asked.
type viewNotes struct {
	changed    map[string]struct{} // keys that the next batch must list
	owners     map[NodeID]struct{} // nodes that have become alive, and whose entries the next batch must list
	overflowed bool                // whether changed or owners is incomplete, so that the next batch must list all entries

	// exposed has the keys that the consumer may know without an event. A batch must list such a key if it has gone. The value
	// is the monotonic time of the loop's last step before the note.
	exposed map[string]int64

	// vanished is the last key that has come and gone without an event, or "". It makes sure that there is a next batch, even if
	// the consumer has read the key by other means than the View, or exposed is incomplete.
	vanished string
}

// take returns the notes, and clears them.
func (t *viewTracker) take() viewNotes {
	t.mu.Lock()
	defer t.mu.Unlock()
	notes := t.notes
	t.notes = viewNotes{}
	t.takenOwners = notes.owners
	return notes
}

// addNote sets an element of one of the maps of t.notes, and reports false if the map is full. The caller must hold t.mu.
func addNote[K comparable, V any](t *viewTracker, notes *map[K]V, key K, value V) bool {
	if len(*notes) >= spareNotes+2*t.g.numInfos() {
		return false
	}
	if *notes == nil {
		*notes = make(map[K]V)
	}
	(*notes)[key] = value
	return true
}

// noteUnreported records that reads of key may have returned something that no event describes. The caller must then signal
// the watch.
func (t *viewTracker) noteUnreported(key string) {
	if !strings.HasPrefix(key, t.prefix) {
		return // the key of a descriptor or a suspicion; see noteOwner
	}
	key = strings.Clone(key) // a record's key shares memory with its value
	exists := t.g.records.Get(key) != nil || t.g.hidden.Find(key) != nil

	t.mu.Lock()
	defer t.mu.Unlock()
	if !exists {
		t.notes.vanished = key
	} else if !addNote(t, &t.notes.changed, key, struct{}{}) {
		t.notes.overflowed = true
	}
}

// noteOwner records that a node has become alive. By the time that the consumer checks, it may have failed again, or be as
// alive as at the previous check.
func (t *viewTracker) noteOwner(id NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !addNote(t, &t.notes.owners, id, struct{}{}) {
		t.notes.overflowed = true
	}
}

// isNotedOwner reports whether the consumer may have yet to list the entries of a node that was passed to noteOwner.
func (t *viewTracker) isNotedOwner(id NodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, isNoted := t.notes.owners[id]
	_, isTaken := t.takenOwners[id]
	return isNoted || isTaken
}

// noteRead records that the View has returned the entry h under key.
func (t *viewTracker) noteRead(key string, h visibleInfo) {
	if h.rec == nil || h.rec.Taken >= t.settled.Load() {
		t.noteExposed(key)
	}
}

// noteExposed adds key to viewNotes.exposed unless that is full.
func (t *viewTracker) noteExposed(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.notes.exposed[key]; !ok {
		addNote(t, &t.notes.exposed, strings.Clone(key), t.g.clock.LastStep())
	}
}

// noteRefresh is called when rec has replaced old, which has the same value. The View has changed all the same if old had
// expired by the time now, or if SkipGone treats the two writers differently.
func (t *viewTracker) noteRefresh(old, rec *core.Record, now core.Now) {
	hasChanged := readindex.IsLive(old, now.Mono) != readindex.IsLive(rec, now.Mono)
	if !hasChanged && t.includes != nil {
		hasChanged = t.includes(visibleInfo{rec: old}, now) != t.includes(visibleInfo{rec: rec}, now)
	}
	if writer := old.Writer().Node; !hasChanged && writer != rec.Writer().Node {
		hasChanged = t.isNotedOwner(NodeID(writer)) // the consumer no longer finds the key among that node's entries
	}
	if hasChanged {
		t.noteUnreported(rec.Key())
		t.watch.Signal()
	}
}

// viewTrackers is the set of a node's trackers. The zero value is empty. It is safe for concurrent use.
type viewTrackers struct {
	count atomic.Int64 // lets the loop skip the lock on a node without trackers

	mu       sync.Mutex                // guards byPrefix; the loop takes it, so it must only be held briefly
	byPrefix map[string][]*viewTracker // the slices are immutable
}

func (s *viewTrackers) isEmpty() bool { return s.count.Load() == 0 }

func (s *viewTrackers) add(t *viewTracker) {
	t.settled.Store(math.MinInt64)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byPrefix == nil {
		s.byPrefix = make(map[string][]*viewTracker)
	}
	s.byPrefix[t.prefix] = append(slices.Clip(s.byPrefix[t.prefix]), t)
	s.count.Add(1)
}

func (s *viewTrackers) remove(t *viewTracker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byPrefix[t.prefix] = withoutTracker(s.byPrefix[t.prefix], t)
	if len(s.byPrefix[t.prefix]) == 0 {
		delete(s.byPrefix, t.prefix)
	}
	s.count.Add(-1)
}

// withoutTracker returns a copy of all that does not have t.
func withoutTracker(all []*viewTracker, t *viewTracker) []*viewTracker {
	return slices.DeleteFunc(slices.Clone(all), func(other *viewTracker) bool { return other == t })
}

// of returns the trackers of the Views that key belongs to. The caller must not modify the result.
func (s *viewTrackers) of(key string) (found []*viewTracker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range len(key) {
		if key[i] != separator[0] {
			continue
		}
		same := s.byPrefix[key[:i+1]]
		if found == nil {
			found = same
		} else if same != nil {
			found = slices.Concat(found, same)
		}
	}
	return found
}

// noteOwner calls noteOwner for each tracker of a View with SkipGone.
func (s *viewTrackers) noteOwner(id NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, same := range s.byPrefix {
		for _, t := range same {
			if t.includes != nil {
				t.noteOwner(id)
			}
		}
	}
}

// noteEnd is called when reads no longer see the pending write of c, which one of them may have returned. If the write has been
// refused or has lost, reads go back to another state without an event.
func (s *viewTrackers) noteEnd(c *command) {
	for _, t := range s.of(c.Key) {
		if t.g.isPublished(c) {
			return
		}
		t.noteUnreported(c.Key)
		t.watch.Signal()
	}
}

// isPublished reports whether reads see the result of the completed write c.
func (g *Gossip) isPublished(c *command) bool {
	rec := g.records.Get(c.Key)
	switch {
	case c.refusal != nil:
		return false
	case c.Op == core.OpDelete:
		return rec == nil && g.hidden.Find(c.Key) == nil
	}
	return rec != nil && readindex.IsOwn(rec) && rec.Value() == c.Value
}

// viewConsumers lists the trackers of the calls of View.Changes on one View. The zero value is empty. It is safe for concurrent
// use, and a read of the View takes no lock to consult it.
type viewConsumers struct {
	mu   sync.Mutex // orders the changes of list
	list atomic.Pointer[[]*viewTracker]
}

// all returns the trackers. The caller must not modify the result.
func (s *viewConsumers) all() []*viewTracker {
	if list := s.list.Load(); list != nil {
		return *list
	}
	return nil
}

func (s *viewConsumers) add(t *viewTracker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := append(slices.Clip(s.all()), t)
	s.list.Store(&list)
}

func (s *viewConsumers) remove(t *viewTracker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := withoutTracker(s.all(), t)
	s.list.Store(&list)
}
