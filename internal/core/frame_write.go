package core

import (
	"math"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// writer writes the frames of all links.
type writer struct {
	*env
	trees      *trees
	pings      *pings
	sync       *antiEntropy
	departure  *departure
	duplicates *duplicates

	scratch []byte        // a frame while it is written
	adverts []wire.Advert // of the frame that is being written
	origins []wire.Origin // likewise
}

// fullFrame returns the size at which a frame for l is full, in bytes. Every transport carries frames of 64
// KiB. Only a single large info makes a larger frame. A peer may take only smaller ones, but no node takes
// less than FrameOverhead.
func (w *writer) frameLimit(l *link) int {
	most := w.cfg.Limits.Frame
	if l.hs.maxFrame > 0 {
		most = min(most, max(l.hs.maxFrame, FrameOverhead))
	}
	return min(60<<10, most/2)
}

// frame is a frame while it is written.
type frameBuilder struct {
	w        *writer
	l        *link
	limit    int // size at which it is full, in bytes
	b        []byte
	entries  int             // infos and superseded writes in it
	full     bool            // it is full, and another one follows at once
	numbered bool            // it has part of a range that needs several frames
	reserved int             // bytes to leave for rewritten keys, see reserve
	keys     map[string]bool // of infos in it that another origin's range may need, too
	named    []*origin       // origins named by node ID alone, of nodes with several lives

	origins     []wire.Origin // declared in it
	originsSize int           // size of these, in bytes
}

// over reports whether the frame is full, and notes that another one follows.
func (f *frameBuilder) isFull() bool {
	f.full = f.full || f.size() >= f.limit
	return f.full
}

// size returns the size of the frame so far, in bytes, with its declarations, which are written
// last.
func (f *frameBuilder) size() int { return len(f.b) + f.originsSize }

// declare adds d to the declarations of the frame.
func (f *frameBuilder) declare(d wire.Origin) {
	last := uint64(0)
	if n := len(f.origins); n > 0 {
		last = f.origins[n-1].Incarnation
	}
	f.origins = append(f.origins, d)
	f.originsSize += wire.OriginSize(d, last)
}

// hasDeclared reports whether o is the last origin that the frame declares.
func (f *frameBuilder) hasDeclared(o *origin) bool {
	n := len(f.origins)
	return n > 0 && f.origins[n-1].NodeID == o.ID.Node
}

// ref returns the incarnation by which the frame names o. It is 0 if the node ID alone stands for
// o, which the frame declares if need be. Within a frame an ID stands for one life only, since the
// receiver reads the declarations first.
func (f *frameBuilder) ref(o *origin) uint64 {
	lives := o.Lives()
	p := f.l.of(o)
	if len(lives) > 1 {
		other := func(x *origin) bool { return x != o && x.ID.Node == o.ID.Node }
		if !p.is(declared) && (lives[len(lives)-1] != o.Origin || slices.ContainsFunc(f.named, other)) {
			return o.ID.Incarnation
		}
		if slices.Contains(f.named, o) {
			return 0
		}
		f.named = append(f.named, o)
	}
	switch left := f.l.out.redeclare[o.Slot]; {
	case !p.is(declared):
		for _, x := range lives {
			f.l.at(x.Slot).set(declared, false)
			delete(f.l.out.redeclare, x.Slot)
		}
		p.set(declared, true)
		if len(lives) > 1 {
			if f.l.out.redeclare == nil {
				f.l.out.redeclare = map[int32]int{}
			}
			f.l.out.redeclare[o.Slot] = declarations - 1
		}
	case left > 1:
		f.l.out.redeclare[o.Slot] = left - 1
	case left == 1:
		delete(f.l.out.redeclare, o.Slot)
	case o.updates <= declarations && !f.hasDeclared(o):
	default:
		return 0
	}
	f.declare(wire.Origin{NodeID: o.ID.Node, Incarnation: o.ID.Incarnation, Sponsor: o.Sponsor})
	return 0
}

// declarations is in how many frames a link says which life of a node its ID stands for, if there
// are several. If the only such frame were lost, as datagrams are, the receiver would take what the
// new life writes for the old one's, and pass it on. For the same number of updates, each frame
// declares an origin: else the receiver would need all marks to find out what was lost.
const declarations = 3

func (f *frameBuilder) info(rec *Record, by *origin, claims uint64) {
	inc := f.ref(by)
	if rec.State != wire.Live && !f.w.isRecent(rec.Taken) {
		by.resentAt = f.w.now.Mono
	}
	age := max(0, f.w.now.Mono-rec.Born)
	f.b = wire.AppendClaimingInfo(f.b, f.w.bodyOf(rec), inc, rec.Hops+1, age, claims, f.l.of(by).is(asRepair))
}

// room reports whether the frame has room for the record of k. An empty frame has.
func (f *frameBuilder) fits(k *store.Key) bool {
	return f.entries == 0 || f.size()+f.reserved+entrySize(k) <= f.limit
}

// entrySize returns the largest size that entry writes for a key, in bytes.
func entrySize(k *store.Key) int {
	const superseded = 64 // bytes of one without its key
	return wire.InfoSize(&k.Record.Body) + len(k.Name()) + superseded
}

// pace returns the time between two frames of a busy link. It is longer while the network
// assembles, since then each node has something new for all others, and fuller frames are worth the
// wait.
func (w *writer) pace() int64 {
	if w.overlay.IsSettled() {
		return w.cfg.Timers.Pace / 2
	}
	return w.cfg.Timers.Pace
}

// paceAllowsAt returns when the pace allows another frame (the virtual scheduling of ITU-T I.371, "GCRA").
func (w *writer) paceAllowsAt(l *link) int64 { return l.out.tat - (burst-1)*w.pace() }

// burst is how many frames an idle link sends at once. After that it sends one in each pace, so
// that a busy link sends fuller frames.
const burst = 2

// bodyOf returns what to send of a record: no value if its info has expired.
func (e *env) bodyOf(rec *Record) *wire.Body {
	if rec.State != wire.Live || e.now.Mono < rec.Expires() {
		return &rec.Body
	}
	b := rec.Body.Expired()
	return &b
}

// flush writes a frame of what l has to say, if the link is free and the pace allows it.
func (w *writer) flush(l *link) {
	if l.out.busy || l.phase == closing || !w.state.maySend() || l.Up && l.out.hello == nil && w.now.Mono < w.sendsAt(l) {
		return
	}
	f := frameBuilder{w: w, l: l, limit: w.frameLimit(l), b: w.scratch[:0], origins: w.origins[:0]}
	switch {
	case l.phase == unary:
		if !f.exchange() {
			w.scratch = f.b[:0]
			return
		}
	case l.out.hello != nil:
		f.hello(l.out.hello)
		l.out.hello = nil
	case !l.Up && l.out.bye == nil:
		return
	case !l.Up:
		f.bye()
	default:
		f.fill()
	}
	f.send()
}

// fill writes all that is pending, as far as the frame has room.
func (f *frameBuilder) fill() {
	l := f.l
	if l.out.reintroduce {
		l.out.reintroduce = false
		f.hello(&wire.Hello{}) // tells of a new ID, incarnation or cluster
	}
	was := len(f.b)
	if !l.out.uncoveredNext {
		f.deltas()
	}
	news := len(f.b) > was
	f.prunes()
	f.marksRequest()
	if l.out.marks.pending {
		f.marks()
	}
	f.uncovered()
	if len(f.b) > was || f.w.now.Mono >= l.out.advertAt { // an advert that rode with a ping would come long before the push
		news = f.adverts() || news
	}
	if news || f.entries > 0 {
		l.out.countFrame(1)
	}
	if len(l.out.pings) > 0 {
		f.w.pings.sent(l, &l.out.pings[0])
		f.b = wire.AppendPing(f.b, l.out.pings[0])
		l.out.pings = slices.Delete(l.out.pings, 0, 1)
	}
	if l.out.bye != nil && !f.full {
		f.bye()
	}
}

func (f *frameBuilder) bye() {
	l := f.l
	f.b = wire.AppendBye(f.b, *l.out.bye)
	l.out.bye = nil
	next := l.phase
	if next == leaving {
		next = byeSent
	}
	l.closeBy(f.w.now.Mono+f.w.cfg.Timers.Ping, next)
}

// send hands the frame to the driver, unless it is empty.
func (f *frameBuilder) send() {
	w, l := f.w, f.l
	f.b = wire.AppendOrigins(f.b, f.origins...)
	if f.numbered {
		l.out.partsSent++
		f.b = wire.AppendPart(f.b, l.out.partsSent)
	}
	w.scratch, w.origins = f.b[:0], f.origins[:0]
	if len(f.b) == 0 && !l.out.keepalive {
		return
	}
	l.out.busy, l.out.keepalive = true, false
	l.out.lastSent = w.now.Mono
	if !f.full {
		l.out.tat = max(l.out.tat, w.now.Mono) + w.pace()
	}
	var memory []byte
	if w.cfg.Memory != nil {
		memory = w.cfg.Memory(len(f.b))[:0]
	}
	w.out.Sends = append(w.out.Sends, Send{l.id, append(memory, f.b...)})
}

// hello writes h, and adds what this node says of itself.
func (f *frameBuilder) hello(h *wire.Hello) {
	w, l := f.w, f.l
	h.MinVersion, h.MaxVersion, h.ClusterID = minVersion, maxVersion, w.cluster
	h.Incarnation, h.Instance, h.Leaf = w.inc, w.cfg.Instance, w.node == 0
	h.Digest, h.Wall, h.Rank, h.Name = w.store.Digest(), w.now.Wall/1e6, w.duplicates.rank(), w.cfg.Name
	if own := &w.cfg.Limits; own.Value > 0 {
		h.Limits = wire.Limits{Frame: own.Frame, Key: own.Key, Value: own.Value}
	}
	if l.IsDialed && h.Verdict == wire.Asked && !l.Up {
		w.sync.helloSent(l, h.Reason)
	}
	f.b = wire.AppendHello(f.b, w.node, w.cfg.Addr, h, !l.IsDialed)
	if h.Reason == wire.Join && l.out.marks.pending {
		f.marks()
	}
}

// advertSize is the largest size of an advert, in bytes.
const advertSize = 50

// adverts writes all queued adverts, even those that may wait: a frame goes anyway. It reports
// whether there are any.
func (f *frameBuilder) adverts() bool {
	l := f.l
	l.out.advertAt = 0
	done, adverts := 0, f.w.adverts[:0]
	for _, o := range l.out.adverts {
		if f.isFull() || f.size()+advertSize*len(adverts) >= f.limit {
			f.full = true
			l.out.advertAt = max(f.w.now.Mono, 1)
			break
		}
		done++
		p := l.of(o)
		p.set(inAdverts, false)
		if p.mode() == wire.Eager || p.mode() == wire.Mute && !o.shortensPathOf(p) || max(p.known, p.advertised()) >= o.Covered {
			continue
		}
		p.setAdvertised(o.Covered)
		if p.hops() == 0 || p.hops() > o.hops { // else the advert asks to be grafted
			p.setHops(o.hops)
		}
		adverts = append(adverts, wire.Advert{
			NodeID: o.ID.Node, Incarnation: f.ref(o), To: o.Covered, Hops: o.hops, Pull: !o.hasTree && o.updates <= 1, Held: f.w.trees.heldFor(o),
		})
	}
	f.b = wire.AppendAdverts(f.b, adverts...)
	f.w.adverts = adverts[:0]
	l.out.adverts = slices.Delete(l.out.adverts, 0, done)
	return len(adverts) > 0
}

// prunes writes the queued prunes and grafts. Prunes come first, since a graft of the same origin
// is to win.
func (f *frameBuilder) prunes() {
	l := f.l
	done := 0
	for _, o := range l.out.prunes {
		if f.isFull() {
			break
		}
		p := l.of(o)
		mode, _ := p.pruning()
		f.b = wire.AppendPrune(f.b, wire.Prune{NodeID: o.ID.Node, Incarnation: f.ref(o), Mode: mode})
		p.setPruned()
		if p.is(wantsGraft) {
			p.setPruning(-1)
		}
		done++
	}
	l.out.prunes = slices.Delete(l.out.prunes, 0, done)
	done = 0
	for _, o := range l.out.requests {
		if f.isFull() {
			break
		}
		from, _ := o.LacksFrom()
		g := wire.Graft{NodeID: o.ID.Node, Incarnation: f.ref(o), From: from, Mode: wire.Lazy}
		f.b = wire.AppendGraft(f.b, g)
		done++
	}
	l.out.requests = slices.Delete(l.out.requests, 0, done)
	done = 0
	for _, o := range l.out.grafts {
		if f.isFull() {
			break
		}
		p := l.of(o)
		if p.is(wantsGraft) {
			f.b = wire.AppendGraft(f.b, wire.Graft{NodeID: o.ID.Node, Incarnation: f.ref(o), From: o.Covered, Mode: wire.Eager})
			f.w.trees.graftSent(l, o)
		}
		p.set(inGrafts|wantsGraft, false)
		done++
	}
	l.out.grafts = slices.Delete(l.out.grafts, 0, done)
}

// marks writes as many marks as the frame has room for, and the end of marks behind the last one.
func (f *frameBuilder) marks() {
	w, m := f.w, &f.l.out.marks
	if m.at == 0 {
		w.sync.queueUncovered(f.l, m.busy)
	}
	for ; m.at < w.store.Indexes(); m.at++ {
		if f.isFull() {
			return
		}
		if w.sendsMark(f.l, m.at) {
			o := w.store.At(m.at)
			mark := wire.Mark{NodeID: o.ID.Node, Incarnation: o.ID.Incarnation, Seq: o.Covered, Sponsor: o.Sponsor}
			if f.l.Up && !w.store.LacksAny() {
				mark.Lasting = w.store.Lasting(m.at) + 1
			}
			f.b = wire.AppendMark(f.b, mark)
		}
	}
	f.b = wire.AppendMarksEnd(f.b)
	*m = marksOut{}
	w.sync.exchanged(f.l)
}

// uncovered writes the queued infos that no mark covers. Nothing is claimed for them.
func (f *frameBuilder) uncovered() {
	w, l := f.w, f.l
	if f.entries > 0 && len(l.out.uncovered) > 0 {
		f.full = true // the next frame has them, and nothing else with keys
		l.out.uncoveredNext = true
		return
	}
	if l.out.uncoveredNext {
		l.out.uncoveredNext = false
		f.full = f.full || len(l.out.pushes) > 0
	}
	done := 0
	for _, k := range l.out.uncovered {
		if f.isFull() || !f.fits(k) {
			f.full = true
			break
		}
		done++
		if o := k.Uncovered(); o != nil {
			f.entries++
			f.info(k.Record, w.trees.of(o), 0)
		}
	}
	l.out.uncovered = slices.Delete(l.out.uncovered, 0, done)
}

// inquiry writes the question for the peer's marks: a graft of a node that the link has not
// declared, and that nobody knows. Whoever receives one has missed something, as far as it can
// tell, and shows its marks behind all that it has to send; so do nodes of the first release.
func (f *frameBuilder) marksRequest() {
	if !f.l.out.marksRequest {
		return
	}
	f.l.out.marksRequest = false
	id := uint64(math.MaxUint64)
	for f.w.store.LatestIncarnation(id) != 0 {
		id--
	}
	f.b = wire.AppendGraft(f.b, wire.Graft{NodeID: id})
}
