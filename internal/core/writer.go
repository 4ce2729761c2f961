package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// writer writes the frames of all links.
type writer struct {
	*env
	trees     *trees
	pings     *pings
	sync      *antiEntropy
	departure *departure

	scratch  []byte        // a frame while it is written
	adverts  []wire.Advert // of the frame that is being written
	declares []wire.Origin // likewise
}

// fullFrame returns the size at which a frame for l is full, in bytes. Every transport carries frames of 64
// KiB. Only a single large info makes a larger frame. A peer may take only smaller ones, but no node takes
// less than FrameOverhead.
func (w *writer) fullFrame(l *link) int {
	most := w.cfg.Limits.Frame
	if l.maxFrame > 0 {
		most = min(most, max(l.maxFrame, FrameOverhead))
	}
	return min(60<<10, most/2)
}

// frame is a frame while it is written.
type frame struct {
	w       *writer
	l       *link
	most    int // size at which it is full, in bytes
	b       []byte
	entries int             // infos and superseded writes in it
	full    bool            // it is full, and another one follows at once
	part    bool            // it has part of a range that needs several frames
	spare   int             // bytes to leave for rewritten keys, see reserve
	keys    map[string]bool // of infos in it that another origin's range may need, too
	named   []*origin       // origins named by node ID alone, of nodes with several lives

	origins  []wire.Origin // declared in it
	declares int           // size of these, in bytes
}

// over reports whether the frame is full, and notes that another one follows.
func (f *frame) over() bool {
	f.full = f.full || f.size() >= f.most
	return f.full
}

// size returns the size of the frame so far, in bytes, with its declarations, which are written
// last.
func (f *frame) size() int { return len(f.b) + f.declares }

// declare adds d to the declarations of the frame.
func (f *frame) declare(d wire.Origin) {
	last := uint64(0)
	if n := len(f.origins); n > 0 {
		last = f.origins[n-1].Incarnation
	}
	f.origins = append(f.origins, d)
	f.declares += wire.OriginSize(d, last)
}

// hasDeclared reports whether o is the last origin that the frame declares.
func (f *frame) hasDeclared(o *origin) bool {
	n := len(f.origins)
	return n > 0 && f.origins[n-1].NodeID == o.ID.Node
}

// ref returns the incarnation by which the frame names o. It is 0 if the node ID alone stands for
// o, which the frame declares if need be. Within a frame an ID stands for one life only, since the
// receiver reads the declarations first.
func (f *frame) ref(o *origin) uint64 {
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
	switch left := f.l.again[o.Slot]; {
	case !p.is(declared):
		for _, x := range lives {
			f.l.at(x.Slot).put(declared, false)
			delete(f.l.again, x.Slot)
		}
		p.put(declared, true)
		if len(lives) > 1 {
			if f.l.again == nil {
				f.l.again = map[int32]int{}
			}
			f.l.again[o.Slot] = declarations - 1
		}
	case left > 1:
		f.l.again[o.Slot] = left - 1
	case left == 1:
		delete(f.l.again, o.Slot)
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

func (f *frame) info(rec *Record, by *origin, claims uint64) {
	inc := f.ref(by)
	if rec.State != wire.Live && !f.w.isRecent(rec.Taken) {
		by.resentAt = f.w.now.Mono
	}
	age := max(0, f.w.now.Mono-rec.Born)
	f.b = wire.AppendClaimingInfo(f.b, f.w.bodyOf(rec), inc, rec.Hops+1, age, claims, f.l.of(by).is(asRepair))
}

// room reports whether the frame has room for the record of k. An empty frame has.
func (f *frame) room(k *store.Key) bool {
	return f.entries == 0 || f.size()+f.spare+entrySize(k) <= f.most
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
func (w *writer) paceAllowsAt(l *link) int64 { return l.tat - (burst-1)*w.pace() }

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
