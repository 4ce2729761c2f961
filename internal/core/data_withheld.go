package core

import (
	"cmp"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// withheld keeps track of the entries that this node is missing because they are too large for it, or for a node on
// the way to it. That happens while Limits is being changed one node at a time.
//
// Sending such an entry would close the link, and again after every reconnect. The sender replaces it with a marker
// instead, which lets the receiver advance its high-water mark and receive the origin's later writes. The store holds
// the marker as a relayed record, so it is passed on in the entry's place. A node whose limits allow the entry
// fetches it from a peer that can hold it, or else from its writer.
//
// Readers keep the previous value of the key, if there is one. A marker goes away when the entry or a newer one
// arrives, or when the entry's TTL has elapsed.
type withheld struct {
	*env
	trees   *trees
	markers map[string]*marker // by key, or by the alias of a key that is too long
	names   map[string]string  // for each marker that is held under a long key, the key by its alias
	at      int64              // monotonic time of the next check, while there are markers
	backoff int64              // nanoseconds between checks
}

// marker describes an entry that the node does not have.
type marker struct {
	rec                *Record // the relayed record, which has no value
	keySize, valueSize int
}

// maxFetchPings limits the backoff between attempts to fetch withheld entries, in ping intervals.
const maxFetchPings = 32

// keyAlias returns the name under which a marker refers to a key that is too long for its receiver.
func keyAlias(key string) string {
	h := fnv.New64a()
	_, _ = h.Write([]byte(key)) // never fails
	return "#" + strconv.FormatUint(h.Sum64(), 16)
}

// isComplete reports whether the node holds every write below its high-water marks. Otherwise the hashes of its
// entries differ from those of its peers for a known reason, and must not be compared.
func (w *withheld) isComplete() bool { return len(w.markers) == 0 && !w.store.HasMissing() }

// markerOf returns the marker that rec stands for, or nil if rec is a real record.
func (w *withheld) markerOf(rec *Record) *marker {
	if m := w.markers[rec.Key()]; m != nil && m.rec == rec {
		return m
	}
	return nil
}

// nameOf returns the name under which the marker for key is held, or key if there is no marker. A long key arrives
// as itself from some peers and as its alias from others, and must not get two markers.
func (w *withheld) nameOf(key string) string {
	if len(w.markers) == 0 {
		return key
	}
	if alias := keyAlias(key); w.markers[alias] != nil {
		return alias
	}
	return cmp.Or(w.names[key], key)
}

// add records the marker x for a write of o.
func (w *withheld) add(o *origin, x wire.Withheld) {
	body := wire.Body{Node: o.ID.Node, Seq: x.Seq, Stamp: x.Stamp, TTL: min(x.TTL, store.MaxDuration)}
	k := w.store.Key(x.Key)
	x.Key = w.nameOf(x.Key)
	rec := NewRecord(body.With(x.Key, ""))
	rec.Incarnation, rec.Born, rec.Taken = o.ID.Incarnation, w.now.Mono, w.now.Mono
	switch {
	case x.Seq <= o.Covered && !o.HasMissingAfter(x.Seq-1):
		return // the node has accounted for this write already
	case k != nil && !k.Record.IsStored() && store.Compare(k.Record, rec) >= 0:
		w.store.PutStandin(k, o.Origin, x.Seq) // this node has the entry, or a newer one
		return
	case len(w.markers) >= w.cfg.Limits.capacity() && w.markers[x.Key] == nil:
		w.store.AddMissing(o.Origin, x.Seq)
		return
	}
	o.withheldTo = max(o.withheldTo, x.Seq)
	if k, _ := w.store.PutRelayed(rec, o.Origin); k.Record != rec {
		return // a marker for this write or a newer one is here already
	}
	if len(w.markers) == 0 {
		w.markers, w.names, w.at = map[string]*marker{}, map[string]string{}, never
	}
	if len(x.Key) > wire.MaxAlias {
		w.names[keyAlias(x.Key)] = x.Key
	}
	w.markers[x.Key] = &marker{rec, x.KeySize, x.ValueSize}
	if w.cfg.Limits.allowSizes(x.KeySize, x.ValueSize) {
		w.backoff = 0
		w.at = min(w.at, w.now.Mono+w.cfg.Timers.Graft)
		return
	}
	w.at = min(w.at, w.now.Mono+w.cfg.Timers.Ping)
	w.event(Event{Kind: EntryWithheld, Node: o.ID.Node, Text: x.Key, Count: x.KeySize + x.ValueSize})
}

// addStandin records that a write of o was superseded by a withheld entry. It reports false if the node has no marker
// for the key of s.
func (w *withheld) addStandin(o *origin, s wire.Standin) bool {
	if s.Key = w.nameOf(s.Key); w.markers[s.Key] == nil {
		return false
	}
	// The timestamp is the lowest possible, so that the store notes the write but keeps the marker.
	body := wire.Body{Node: o.ID.Node, Seq: s.Seq, Stamp: wire.Stamp{Wall: math.MinInt64, Logical: math.MinInt32}}
	w.store.PutRelayed(NewRecord(body.With(s.Key, "")), o.Origin)
	o.withheldTo = max(o.withheldTo, s.Seq)
	return true
}

// supersede removes the marker for key if the store now has the withheld entry or a newer one, and reports whether it
// did.
func (w *withheld) supersede(key string) (removed bool) {
	if len(w.markers) == 0 {
		return false
	}
	k := w.store.Key(key)
	if k == nil || k.Record.IsStored() {
		return false
	}
	for _, name := range []string{key, keyAlias(key)} {
		if m := w.markers[name]; m != nil && store.Compare(k.Record, m.rec) >= 0 {
			removed, w.at = true, min(w.at, w.now.Mono+w.cfg.Timers.Ping)
			if w.drop(name, k); len(w.markers) == 0 {
				w.recount()
			}
		}
	}
	return removed
}

// drop removes the marker under key. into is the stored key that supersedes it. If into is nil, the store counts the
// write as missing, so that relay asks a peer what has become of it.
func (w *withheld) drop(key string, into *store.Key) {
	if k := w.store.Relayed(key); k != nil {
		w.store.MergeRelayed(k, into)
	}
	delete(w.markers, key)
	delete(w.names, keyAlias(key))
}

// recount recomputes origin.withheldTo from the markers.
func (w *withheld) recount() {
	for o := range w.trees.allOrigins() {
		o.withheldTo = 0
	}
	for key := range w.markers { // order: irrelevant, because only maxima are computed
		if k := w.store.Relayed(key); k != nil {
			for index, seq := range k.Writers() {
				o := w.trees.copied(index)
				o.withheldTo = max(o.withheldTo, seq)
			}
		}
	}
}

// next returns the deadline for due.
func (w *withheld) next() int64 {
	if len(w.markers) == 0 {
		return never
	}
	return w.at
}

// due drops the markers that have expired, and requests the withheld entries that this node can hold.
func (w *withheld) due() {
	if w.now.Mono < w.next() {
		return
	}
	w.backoff = min(max(2*w.backoff, w.cfg.Timers.Ping), maxFetchPings*w.cfg.Timers.Ping)
	w.at = w.now.Mono + w.backoff
	fetchable := map[*origin][]*marker{}
	for _, key := range slices.Sorted(maps.Keys(w.markers)) {
		m, k := w.markers[key], w.store.Relayed(key)
		o := w.trees.lookup(m.rec.Node, m.rec.Incarnation)
		switch {
		case k == nil || k.Record != m.rec || m.rec.Expires() <= w.now.Mono:
			w.drop(key, nil)
		case w.cfg.Limits.allowSizes(m.keySize, m.valueSize):
			fetchable[o] = append(fetchable[o], m)
		}
	}
	w.recount()
	for o := range w.trees.allOrigins() {
		switch all := fetchable[o]; {
		case len(all) == 0:
		case w.isRetrying(): // one entry that no peer has must not hold up the others
			w.fetch(o, all[w.rng.IntN(len(all))])
		default:
			w.fetch(o, slices.MinFunc(all, func(a, b *marker) int { return cmp.Compare(a.rec.Seq, b.rec.Seq) }))
		}
	}
}

// isRetrying reports whether the first attempts to fetch the withheld entries have failed.
func (w *withheld) isRetrying() bool { return w.backoff > 2*w.cfg.Timers.Ping }

// fetch requests the writes of o from the withheld write m on. It asks the writer if that is a peer, and otherwise a
// random peer that can hold the entry. It also dials another node if earlier attempts have failed, because every
// peer may have only the marker. While an earlier response may still be arriving over a slow link, fetch does nothing.
func (w *withheld) fetch(o *origin, m *marker) {
	var peers []*link
	for _, l := range w.links.all {
		if l.phase != linked || !l.hs.limits.allowSizes(m.keySize, m.valueSize) {
			continue
		}
		if l.id == o.fetchLink && w.isReceiving(l) {
			return
		}
		peers = append(peers, l)
	}
	if len(peers) > 0 {
		i := slices.IndexFunc(peers, func(l *link) bool { return l.Node == o.ID.Node })
		if i < 0 {
			i = w.rng.IntN(len(peers))
		}
		o.fetchFrom, o.fetchLink = m.rec.Seq, peers[i].id
		peers[i].queueRequest(o)
		w.links.wake(peers[i])
	}
	if w.state == running && (len(peers) == 0 || w.isRetrying()) {
		w.dialHolder(o.ID.Node)
	}
}

// fetchAllFrom requests every withheld entry that this node can hold from the peer of l, which is stopping and may have
// the last copy. The peer's handover would not include those entries, because the high-water marks cover them.
func (w *withheld) fetchAllFrom(l *link) {
	for _, key := range slices.Sorted(maps.Keys(w.markers)) {
		m := w.markers[key]
		o := w.trees.lookup(m.rec.Node, m.rec.Incarnation)
		if o != nil && w.cfg.Limits.allowSizes(m.keySize, m.valueSize) &&
			l.hs.limits.allowSizes(m.keySize, m.valueSize) {
			o.fetchFrom, o.fetchLink = min(cmp.Or(o.fetchFrom, m.rec.Seq), m.rec.Seq), l.id
			l.queueRequest(o)
			w.links.wake(l)
		}
	}
}

// lostFetchPings is the backoff, in ping intervals, from which a withheld entry whose writer is gone counts as lost.
const lostFetchPings = 16

// mayExist reports whether another node may hold an entry for which this node has only a marker. The last copy may
// have been lost with its writer, and a node that waited for that entry would never become ready.
func (w *withheld) mayExist() bool {
	if w.backoff < lostFetchPings*w.cfg.Timers.Ping || slices.ContainsFunc(w.links.all, w.isReceiving) {
		return len(w.markers) > 0
	}
	for _, m := range w.markers { // order: irrelevant, because the result is a disjunction
		writer := w.liveInfo(syskeys.Descriptor(m.rec.Node))
		writerRuns := writer != nil && writer.Incarnation == m.rec.Incarnation &&
			w.liveInfo(syskeys.Suspicion(writer.Node, writer.Stamp().Wall)) == nil
		if writerRuns || !w.cfg.Limits.allowSizes(m.keySize, m.valueSize) {
			return true
		}
	}
	return false
}

// dialHolder dials a node that may hold an entry of the given writer. That is the writer itself, unless it is lost.
// At the longest backoff every second attempt goes to a random node, in case the writer cannot be reached.
func (w *withheld) dialHolder(writer uint64) {
	m, ok := w.overlay.Member(writer)
	if !ok || m.IsLost || w.backoff == maxFetchPings*w.cfg.Timers.Ping && w.rng.IntN(2) == 0 {
		origins := w.store.Origins()
		m, ok = w.overlay.Member(origins[w.rng.IntN(len(origins))].ID.Node)
	}
	if ok && !m.IsLost && w.overlay.Linked(m.Node) == nil && !w.overlay.IsDialing(m.Addr) {
		// A node with enough links would refuse an ordinary one, but it frees a slot for a link that heals.
		w.overlay.Dial(overlay.Dial{Addr: m.Addr, Node: m.Node, Incarnation: m.Incarnation, Reason: wire.Heal})
		w.at = min(w.at, w.now.Mono+w.cfg.Timers.Ping/2+w.backoff/2)
	}
}

// mustWithhold reports whether rec cannot be sent to the peer, because it is only a marker or is too large. A peer
// that does not understand markers is sent an oversized record anyway. It closes the link, which at least tells its
// operator what is wrong.
func (f *frameBuilder) mustWithhold(rec *Record) bool {
	return len(f.w.withheld.markers) > 0 && f.w.withheld.markerOf(rec) != nil ||
		f.l.hs.caps.Has(wire.CapWithheld) && !f.l.hs.limits.allow(rec)
}

// withhold appends a marker in place of rec, a write of o.
func (f *frameBuilder) withhold(rec *Record, o *origin) {
	if !f.l.hs.caps.Has(wire.CapWithheld) {
		return // delta does not complete the range
	}
	x := wire.Withheld{
		Key: f.keyFor(rec), NodeID: o.ID.Node, Incarnation: f.ref(o), Seq: rec.Seq,
		KeySize: len(rec.Key()), ValueSize: len(rec.Value()), Stamp: rec.Stamp(),
	}
	if m := f.w.withheld.markerOf(rec); m != nil {
		x.KeySize, x.ValueSize = m.keySize, m.valueSize
	}
	switch {
	case rec.State != wire.Live:
		x.TTL = f.w.cfg.Timers.TombstoneTTL
	case rec.Expires() != never:
		x.TTL = max(rec.Expires()-f.w.now.Mono, 1)
	}
	f.b = wire.AppendWithheld(f.b, x)
}

// keyFor returns the key of rec, or its alias if the key is too long for the peer to decode.
func (f *frameBuilder) keyFor(rec *Record) string {
	if limit := f.l.hs.limits.Key; limit > 0 && len(rec.Key()) > max(limit, wire.MaxAlias) && f.l.hs.caps.Has(wire.CapWithheld) {
		return keyAlias(rec.Key())
	}
	return rec.Key()
}
