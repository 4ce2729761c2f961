package report

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Frames records the frames of a run, for failure reports and for comparing two runs. It is not safe for concurrent use.
type Frames struct {
	Keep      int  // the number of deliveries and drops to keep for each host; it must be positive
	NonGossip bool // the test uses Host.Send or Host.Call, so frames are not decoded as gossip

	last ring          // the most recent frame events on all hosts, for the diagram
	to   map[int]*ring // the most recent deliveries and drops, by receiving host

	received [][]byte // the earliest frames delivered, for showing where two runs differ
	size     int      // memory used by the frames above, in bytes

	describeFunc func(frame []byte) string // set by DescribeWith; may be nil
	described    []string                  // the result of describeFunc for each delivered frame

	usage map[int]usage // traffic totals by sending host
}

type usage struct{ frames, bytes uint64 }

// Sent returns the totals that the given host has sent, or that all hosts have sent if it is negative.
func (h *Frames) Sent(host int) (frames, bytes uint64) {
	for i, u := range h.usage {
		if host < 0 || i == host {
			frames, bytes = frames+u.frames, bytes+u.bytes
		}
	}
	return frames, bytes
}

// DescribeWith implements gossiptest.Sim.DescribeFrames.
func (h *Frames) DescribeWith(f func(frame []byte) string) { h.describeFunc, h.described = f, nil }

// IsDescribed reports whether DescribeWith has set a function.
func (h *Frames) IsDescribed() bool { return h.describeFunc != nil }

// maxCompared is the maximum number of frame descriptions kept for comparing two runs.
const maxCompared = 100_000

// maxReceived is the maximum total size, in bytes, of the frames kept for comparing two runs.
const maxReceived = 4 << 20

// maxDrawn is the number of frame events kept for the diagram.
const maxDrawn = 400

// A ring is a circular buffer of the most recent frame events.
type ring struct {
	last []simhost.FrameEvent // when the buffer is full, the oldest event is at index n % len(last)
	n    int                  // total number of events added
}

// add adds an event. Once the ring has reached its capacity, the oldest event is overwritten.
func (r *ring) add(p simhost.FrameEvent, capacity int) {
	if len(r.last) < capacity {
		r.last = append(r.last, p)
	} else {
		r.last[r.n%capacity] = p
	}
	r.n++
}

// all returns the events in the ring, oldest first.
func (r *ring) all() []simhost.FrameEvent {
	if r.n == len(r.last) {
		return r.last
	}
	i := r.n % len(r.last)
	return slices.Concat(r.last[i:], r.last[:i])
}

// shownFrames is the number of frames that a failure report shows for a host before the hosts diverged. The report
// shows the same number of frames after that time.
const shownFrames = 6

// Record notes that a frame was sent, delivered or dropped. It is called with the lock of the simhost.World held.
func (h *Frames) Record(p simhost.FrameEvent) {
	if h.to == nil {
		h.to, h.usage = make(map[int]*ring), make(map[int]usage)
	}
	h.last.add(p, maxDrawn)
	if p.Fate == "sent" {
		u := h.usage[p.From]
		h.usage[p.From] = usage{u.frames + 1, u.bytes + uint64(len(p.Frame))}
		return
	}
	if h.to[p.To] == nil {
		h.to[p.To] = &ring{}
	}
	h.to[p.To].add(p, h.Keep)
	if p.Fate != "recv" || p.Stream {
		return
	}
	if h.size < maxReceived {
		h.received = append(h.received, p.Frame)
		h.size += len(p.Frame) + 24 // 24 bytes for the slice header
	}
	if h.describeFunc != nil {
		// Call describeFunc even if the result will not be stored, because DescribeFrames promises a call for every
		// frame.
		what := h.describeFunc(p.Frame)
		if len(h.described) < maxCompared {
			h.described = append(h.described, fmt.Sprintf("%v %s -> %s %s", p.At, simhost.Name(p.From), simhost.Name(p.To), what))
		}
	}
}

// frame returns the delivered frame that has the given hash, and whether it was found.
func (h *Frames) frame(hash uint64) (string, bool) {
	i := slices.IndexFunc(h.received, func(f []byte) bool { return simnet.MixBytes(0, f) == hash })
	if i < 0 {
		return "", false
	}
	return string(h.received[i]), true
}

// DiffFrames finds the first frame that differs between two runs and shows both versions around the first differing
// byte. It returns "" if the runs differ in another way or the frames were not kept.
func DiffFrames(first, second Run) string {
	const before = 12 // bytes of context shown before the difference
	x, y := first.Log.DiffFrames(second.Log)
	a, ok := first.Frames.frame(x)
	b, too := second.Frames.frame(y)
	if !ok || !too || a == b {
		return ""
	}
	at := 0
	for at < min(len(a), len(b)) && a[at] == b[at] {
		at++
	}
	at = max(at-before, 0)
	return fmt.Sprintf("\n  from byte %d on, the first run has  %s\n  and the second run has %s",
		at, quoteStart(a[at:]), quoteStart(b[at:]))
}

// Deliveries describes the frames sent to a host around the given instant. It returns the last few frames up to that
// time, the first few frames after it, and the total number n of frames up to that time. If it leaves out uninformative
// frames, omissionNote says so.
func (h *Frames) Deliveries(log *simhost.Log, host int, instant time.Duration) (before, after []string, n int, omissionNote string) {
	t := h.to[host]
	if t == nil {
		return nil, nil, 0, ""
	}
	kept := t.all()
	n = t.n
	for i := len(kept) - 1; i >= 0 && kept[i].At > instant; i-- {
		n--
	}
	news, omissionNote := h.notable(h.reassemble(kept))
	if fewer := instancesOf(log.Records()).withoutInternal(news); len(fewer) < len(news) {
		news, omissionNote = fewer, ", omitting routine frames"
	}
	for _, p := range news {
		line := strings.TrimRight(h.describe(p), " ")
		if p.At > instant {
			after = append(after, line)
		} else {
			before = append(before, line)
		}
	}
	return before[max(len(before)-shownFrames, 0):], after[:min(len(after), shownFrames)], n, omissionNote
}

// notable filters out the frames that would not help the reader of a report: routine gossip frames (see isRoutine),
// and non-gossip frames that repeat an earlier one. The second result is a note that says what was omitted. If no
// frame would remain, notable returns all of them.
func (h *Frames) notable(frames []simhost.FrameEvent) (news []simhost.FrameEvent, aside string) {
	seen := map[string]bool{}
	for _, p := range frames {
		if h.isGossip(p) {
			if isRoutine(p) {
				aside = ", omitting frames without entries"
				continue
			}
		} else if !p.Stream {
			what := p.Fate + " " + h.content(p)
			if seen[what] {
				aside = ", omitting duplicates"
				continue
			}
			seen[what] = true
		}
		news = append(news, p)
	}
	if len(news) == 0 {
		return frames, ""
	}
	return news, aside
}

// limiterMethod is the method with which rate limiters copy each other's buckets.
const limiterMethod = "ratelimit.buckets"

// withoutInternal filters out the delivered frames that carry only events, counters and rate limits, if they would
// displace frames with the application's entries from a report.
func (all instances) withoutInternal(frames []simhost.FrameEvent) []simhost.FrameEvent {
	var kept []simhost.FrameEvent
	hasOwn := false
	type callID struct {
		link int
		id   uint64
	}
	isInternal := map[callID]bool{}
	for _, p := range frames {
		if c, err := wire.DecodeCall(p.Frame); err == nil && !p.Stream && p.Fate == "recv" {
			id := callID{p.Link, uint64(c.ID)}
			if isInternal[id] = isInternal[id] || c.Method == limiterMethod; isInternal[id] {
				continue
			}
		}
		var kinds []keyKind
		if f, ok := decodeGossip(p.Frame); ok && !p.Stream {
			for i := range f.Infos {
				kind, _ := all.classify(f.Infos[i].Key())
				kinds = append(kinds, kind)
			}
		}
		isOwn := slices.Contains(kinds, applicationKey)
		hasOwn = hasOwn || isOwn
		if isOwn || len(kinds) == 0 || p.Fate != "recv" || slices.Contains(kinds, membershipKey) {
			kept = append(kept, p)
		}
	}
	if !hasOwn || len(frames) <= shownFrames {
		return frames
	}
	return kept
}

// isGossip reports whether p is a frame of the gossip protocol, in which an empty frame is a heartbeat.
func (h *Frames) isGossip(p simhost.FrameEvent) bool {
	_, ok := decodeGossip(p.Frame)
	return (ok || len(p.Frame) == 0) && !h.NonGossip && !p.Stream
}

// isRoutine reports whether p is a delivered gossip frame with nothing of interest in it: no handshake, no call, no
// fragment, and no entries except the two that are rewritten periodically, gossip.KeySentinel and
// gossip.KeyClusterID.
func isRoutine(p simhost.FrameEvent) bool {
	f, _ := decodeGossip(p.Frame)
	_, isCall := describeCall(p.Frame)
	return p.Fate == "recv" && !isCall && f.Hello == nil && f.Fragment == nil && !slices.ContainsFunc(f.Infos,
		func(in wire.Info) bool { return in.Key() != gossip.KeySentinel && in.Key() != gossip.KeyClusterID })
}

// decodeGossip decodes raw and reports whether it is a valid gossip frame.
func decodeGossip(raw []byte) (*wire.Frame, bool) {
	limits := wire.LimitsOf(raw)
	limits.Frame = math.MaxInt32 // a fragment may belong to a frame of any size
	f, err := wire.Decode(raw, limits)
	return f, err == nil && len(raw) > 0
}

// describe formats a frame event as one line: the time, whether the frame was received or dropped, the sender, the
// receiver and the contents.
func (h *Frames) describe(p simhost.FrameEvent) string {
	what, why := p.Fate, ""
	if what != "recv" {
		what, why = "drop", " ("+p.Fate+")"
	}
	return fmt.Sprintf("%12s  %s  %s -> %s  %s%s", millis(p.At), what, simhost.Name(p.From), simhost.Name(p.To), h.content(p), why)
}

// content describes the contents of a frame, using the function passed to DescribeFrames if there is one.
func (h *Frames) content(p simhost.FrameEvent) string {
	switch {
	case h.describeFunc != nil && !p.Stream:
		return h.describeFunc(p.Frame)
	case h.NonGossip && !p.Stream:
		return quoteStart(string(p.Frame))
	}
	return describeContent(p)
}

// millis formats a duration in milliseconds with three decimal places.
func millis(d time.Duration) string {
	return strconv.FormatFloat(float64(d.Microseconds())/1000, 'f', 3, 64) + "ms"
}

// describeContent summarizes a frame. It returns the keys and sections of a gossip frame, the size of data sent on
// a connection, or the first bytes of anything else.
func describeContent(p simhost.FrameEvent) string {
	raw := p.Frame
	if p.Stream {
		return fmt.Sprintf("%d bytes", len(raw))
	}
	if call, ok := describeCall(raw); ok {
		return call
	}
	if f, ok := decodeGossip(raw); ok {
		return gossipContent(f, len(raw))
	}
	return quoteStart(string(raw))
}

// quoteStart returns the first 40 bytes of s in double quotes. backquoteStart does the same but uses backquotes if
// possible.
func quoteStart(s string) string     { return formatStart("%q", s) }
func backquoteStart(s string) string { return formatStart("%#q", s) }

func formatStart(format, s string) string {
	const shown = 40
	if len(s) > shown {
		return fmt.Sprintf(format+"... (%d bytes)", s[:shown], len(s))
	}
	return fmt.Sprintf(format, s)
}

func gossipContent(f *wire.Frame, size int) string {
	if f.Fragment != nil {
		return describeFragment(f.Fragment)
	}
	const shown = 3
	var keys []string
	for i := range f.Infos {
		keys = append(keys, printable.String(f.Infos[i].Key()))
	}
	if n := len(keys) - shown; n > 0 {
		rank := func(key string) int { // the application's keys come first
			kind, _ := instances(nil).classify(key)
			return int(min(kind, 1))
		}
		slices.SortStableFunc(keys, func(a, b string) int { return rank(a) - rank(b) })
		keys = append(keys[:shown], fmt.Sprintf("%d more entries", n))
	}
	parts := f.Summary()
	if f.Hello != nil { // list the handshake, which is parts[0], before the keys
		parts = slices.Concat(parts[:1], keys, parts[1:])
	} else {
		parts = append(keys, parts...)
	}
	if len(parts) == 0 {
		return fmt.Sprintf("%d bytes", size)
	}
	return strings.Join(parts, ", ")
}

// Diff describes the first frame for which DescribeFrames produced different descriptions in two runs. It returns
// "" if all descriptions match.
func (h *Frames) Diff(other *Frames) string {
	if h.describeFunc == nil || other.describeFunc == nil {
		return "only one of the runs called DescribeFrames"
	}
	for i := range max(len(h.described), len(other.described)) {
		a, b := "missing", "missing"
		if i < len(h.described) {
			a = h.described[i]
		}
		if i < len(other.described) {
			b = other.described[i]
		}
		if a != b {
			return fmt.Sprintf("frame %d was %s in the first run, and %s in the second", i+1, a, b)
		}
	}
	return ""
}
