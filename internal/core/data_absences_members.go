package core

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// witness adds the departures that this node sees to its list of absences, and tells the store which marks are still needed
// (rule G15). While the node cannot be sure that its list is complete, all marks are needed.
type witness struct {
	*env
	absences *absences
	returns  *returns
	catchUp  *catchUp

	// former holds the descriptors that the previous run has stored, by node ID, until the node knows what has become of those
	// members. A member that still runs was not absent. Any other may have gone missing while no node was watching.
	former map[uint64]*Record

	// untracked holds the IDs of the live members that do not have wire.CapAbsences. Such a member neither passes the list on nor ends
	// its own absences.
	untracked map[uint64]bool

	startedAt int64 // the wall time of the node's start
	hasJoined bool  // the node has caught up, or has found no node to catch up from
	isSettled bool  // it has also had time to hear of the other members and to receive their lists
	doubtTo   int64 // the monotonic time until which the list may be incomplete
}

// start loads what the previous run has stored. It must precede Core.restore.
func (w *witness) start(remembered uint64) {
	if !w.cfg.EndsDepartures {
		return
	}
	w.startedAt = max(w.now.Wall, 1)
	for _, rec := range w.cfg.Stored {
		w.startedAt = max(w.startedAt, rec.DeletedAt()) // the clock may have been set back
	}
	switch stored := decodeStoredAbsences(w.cfg.StoredAbsences); {
	case stored != nil:
		w.absences.mergeOpen(stored)
		for _, x := range stored.List {
			if x.HasEnded {
				w.returns.stored = append(w.returns.stored, x.Incarnation)
			}
		}
		if stored.Ack < remembered {
			w.absences.raiseFloor(w.startedAt) // a later run has not stored its list, as after a rollback
		}
	case len(w.cfg.Stored) > 0:
		w.absences.raiseFloor(w.startedAt) // the entries come from a run that kept no list
	}
	w.former, w.untracked = map[uint64]*Record{}, map[uint64]bool{}
	for _, rec := range w.cfg.FormerMembers {
		if id, ok := syskeys.ParseNode(rec.Key(), syskeys.DescriptorPrefix); ok {
			w.former[id] = rec
		}
	}
	w.cfg.StoredAbsences, w.cfg.FormerMembers = "", nil
	w.absences.wake(w.now.Mono)
}

// StoredAbsences returns the value of [Config].StoredAbsences for the next run. The driver must persist it no later than any change
// that the core has reported so far. The result changes only if AbsencesVersion does, and is "" without Config.EndsDepartures.
func (c *Core) StoredAbsences() string {
	if !c.cfg.EndsDepartures {
		return ""
	}
	all := c.absences.open()
	all.List, all.Ack = append(all.List, c.returns.runsOfStore()...), c.inc // in a store, Ack is the last run that the list accounts for
	return string(wire.AppendAbsences(nil, &all))
}

// decodeStoredAbsences is the inverse of Core.StoredAbsences. It returns nil if value is empty or malformed.
func decodeStoredAbsences(value string) *wire.Absences {
	b := []byte(value)
	f, err := wire.Decode(b, wire.LimitsOf(b))
	if err != nil {
		return nil
	}
	return f.Absences
}

// AbsencesVersion returns a number that grows with each change to the list of absent members, and with the incarnation.
func (c *Core) AbsencesVersion() uint64 { return c.absences.version + c.inc }

// capsOf returns the capabilities in the descriptor rec, or 0 if it is not one that its node has written.
func capsOf(rec *Record) wire.Caps { return wire.Caps(descriptorOf(rec).GetCapabilities()) }

// changed notes the departure, if any, that rec shows. old is the record that it has replaced, or nil.
func (w *witness) changed(rec, old *Record) {
	if !w.cfg.EndsDepartures {
		return
	}
	w.absences.latest = max(w.absences.latest, rec.Stamp().Wall)
	if id, ok := syskeys.ParseNode(rec.Key(), syskeys.DescriptorPrefix); ok {
		w.described(id, rec, old)
		return
	}
	id, stamp, ok := syskeys.ParseSuspicion(rec.Key())
	if !ok || rec.State != wire.Live || old != nil && old.State == wire.Live {
		return
	}
	// The suspicion may have been refuted already. It counts all the same, because the member may not have caught up.
	if desc := w.liveInfo(syskeys.Descriptor(id)); desc != nil && (desc.Stamp().Wall == stamp || w.hasJoined) {
		w.missing(desc, rec.Stamp().Wall)
	} else {
		w.doubt() // the peers that know the member have added it to their lists
	}
}

// described is like changed, for a record under the key of the descriptor of the given node.
func (w *witness) described(id uint64, rec, old *Record) {
	isLive, wasLive := rec.State == wire.Live, old != nil && old.State == wire.Live
	isSameRun := func(r *Record) bool { return r.Node == rec.Node && r.Incarnation == rec.Incarnation }
	if isLive && wasLive && isSameRun(old) {
		return
	}
	if former := w.former[id]; former != nil {
		delete(w.former, id)
		if !isLive || !isSameRun(former) {
			w.missingSinceLastRun(former)
		}
	}
	switch {
	case !wasLive && !isLive:
		w.doubt() // as for the suspicion of an unknown member
	case !wasLive, id == w.node && slices.Contains(w.returns.own, old.Incarnation): // this process is never absent to itself
	case isDeparture(rec) && isSameRun(old) && capsOf(old).Has(wire.CapAbsences|wire.CapVolatile):
		run := wire.Run{Node: id, Incarnation: old.Incarnation}
		w.absences.merge(wire.Absence{Run: run, To: rec.Stamp().Wall, IsFinal: true})
	case isLive:
		w.missing(old, rec.Stamp().Wall) // the new run may have another disk
	default:
		w.missing(old, rec.EndedAt())
	}
	delete(w.untracked, id)
	if isLive && !capsOf(rec).Has(wire.CapAbsences) {
		w.untracked[id] = true
	}
	w.absences.wake(w.now.Mono)
}

// missing notes that the run with the descriptor desc has gone missing, as published at the given wall time.
func (w *witness) missing(desc *Record, published int64) {
	to, caps := w.absences.timeOf(published), capsOf(desc)
	if !caps.Has(wire.CapAbsences) {
		w.absences.raiseFloor(to)
		return
	}
	w.absences.merge(wire.Absence{Node: desc.Node, Incarnation: desc.Incarnation, To: to, IsShared: caps.Has(wire.CapShared)})
}

// missingSinceLastRun is like missing, for an element of w.former.
func (w *witness) missingSinceLastRun(desc *Record) {
	w.missing(desc, max(w.startedAt, w.absences.wall()-w.store.Blind))
}

// doubt keeps all marks for as long as the news of a departure can take to arrive.
func (w *witness) doubt() {
	if !w.cfg.EndsDepartures {
		return
	}
	w.doubtTo = w.now.Mono + w.store.Blind
	w.store.NeededTo = math.MaxInt64
	w.absences.wake(w.doubtTo)
}

// frameIn handles the parts of f, which has arrived on the established link l, that concern the list.
func (w *witness) frameIn(l *link, f *wire.Frame) {
	if !w.cfg.EndsDepartures {
		return
	}
	if f.Absences != nil {
		if len(f.Absences.List) >= absencesPerFrame && !w.isSettled {
			w.doubt() // further parts follow
		}
		w.absences.partIn(l, f.Absences)
	}
	if f.Hello != nil {
		w.absences.offer(l)
	}
}

// due sends the changes of the list to the peers, ends this node's own absences, and updates the store.
func (w *witness) due() {
	a, now := w.absences, w.now.Mono
	if !w.cfg.EndsDepartures {
		return
	}
	if !w.hasJoined && (w.catchUp.phase.isCaughtUp() || w.catchUp.isAlone()) {
		w.hasJoined = true
		w.doubt()
	}
	if a.at == 0 || now < a.at {
		return
	}
	if w.hasJoined && !w.isSettled && now >= w.doubtTo {
		w.settle()
	}
	a.at = w.returns.check()
	for _, l := range w.links.all {
		a.offer(l)
	}
	w.store.NeededTo, w.store.Floor = a.neededTo(), a.floor
	if len(w.untracked) > 0 {
		w.store.Floor = math.MaxInt64 // the floor rises when those members go
	}
	if now < w.doubtTo {
		a.wake(w.doubtTo)
	}
	if !w.isSettled || now < w.doubtTo || len(w.untracked) > 0 {
		w.store.NeededTo = math.MaxInt64
	}
}

// settle accounts for the time before the node's start.
func (w *witness) settle() {
	w.isSettled = true
	for _, id := range slices.Sorted(maps.Keys(w.former)) {
		w.missingSinceLastRun(w.former[id])
	}
	w.former = nil
	if w.absences.floor == 0 {
		// No list has reached this node. The cluster is new, or all nodes that knew of its absent members have lost their lists.
		w.absences.raiseFloor(w.startedAt)
	}
}

// next returns the monotonic time at which witness.due must run next.
func (w *witness) next() int64 {
	return cmp.Or(w.absences.at, never)
}
