package goroutines

import "sync"

// The runtime takes a goroutine out of its bubble while it starts or helps a garbage collection. Its stack trace then looks like that of
// any goroutine outside. A goroutine stays in the bubble in which it was started, though, so earlier snapshots usually tell the two apart.

// A membership is what the snapshots have shown of one goroutine.
type membership struct {
	bubble    string // the bubble in which it has been seen, if any
	isOutside bool   // it has been seen waiting for an event outside any bubble
	doubts    int    // the snapshots in which it was active, while neither was known
}

// memberships has the goroutines of the latest snapshot, by ID. All waiters share it, so that a goroutine that is always busy
// is in doubt only once.
var memberships struct {
	sync.Mutex
	byID map[string]membership
}

// findAbsent records the snapshot all. It reports whether an active goroutine that appears in no bubble is known to belong to the bubble of
// all[0], and whether one may belong to it.
func findAbsent(all []goroutine) (isKnown, isPossible bool) {
	memberships.Lock()
	defer memberships.Unlock()
	byID := make(map[string]membership, len(all))
	for _, g := range all {
		m := memberships.byID[g.id]
		if bubble := Bubble(g.stack); bubble != "" {
			m.bubble = bubble
		} else if awaitsEvent(g.stack) {
			m.isOutside = true
		}
		byID[g.id] = m
	}
	memberships.byID = byID

	own := Bubble(all[0].stack)
	for _, g := range all {
		switch m := byID[g.id]; {
		case Bubble(g.stack) != "" || !IsActive(g.stack):
		case m.bubble != "":
			isKnown = isKnown || m.bubble == own
		case !m.isOutside && !byID[g.parent].isOutside && m.doubts < maxDoubts:
			m.doubts++
			byID[g.id], isPossible = m, true
		}
	}
	return isKnown, isPossible
}
