package gossiptest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// frameHistory records the latest frames.
type frameHistory struct {
	last ring          // all frames
	to   map[int]*ring // by receiver
	keep int           // number of frames kept for each receiver

	received [][]byte // the first frames that arrived, to compare two runs
	size     int      // bytes that received takes

	nonGossip    bool                      // frames are not those of package gossip
	describeFunc func(frame []byte) string // set by DescribeFrames
	described    []string                  // results of describes for the frames that have arrived

	usage map[int]Usage // by sender
}

// maxCompared limits how many descriptions of frames are kept, to compare two runs of a seed.
const maxCompared = 100_000

// keptFrames is the usual number of frames kept for each receiver. keptToFollow is that of a run
// which looks for the moment at which hosts part.
const keptFrames, keptFramesWhenFollowing = 200, 1 << 16

// maxReceived limits the bytes of the frames kept to compare two runs.
const maxReceived = 4 << 20

// maxDrawn is the number of frame events kept for the diagram.
const maxDrawn = 400

// ring has the latest frames.
type ring struct {
	last []simhost.FrameEvent // once it is full, the oldest is at index n modulo its length
	n    int                  // number of frames so far
}

// add adds a frame. Of more frames than keep, it forgets the oldest.
func (r *ring) add(p simhost.FrameEvent, keep int) {
	if len(r.last) < keep {
		r.last = append(r.last, p)
	} else {
		r.last[r.n%keep] = p
	}
	r.n++
}

// all returns the frames, the oldest first.
func (r *ring) all() []simhost.FrameEvent {
	if r.n == len(r.last) {
		return r.last
	}
	i := r.n % len(r.last)
	return slices.Concat(r.last[i:], r.last[:i])
}

// shownFrames is the number of these frames that a failure shows.
const shownFrames = 6

// record records what happened to a frame. The World is locked.
func (h *frameHistory) record(p simhost.FrameEvent) {
	if h.to == nil {
		h.to, h.usage = make(map[int]*ring), make(map[int]Usage)
	}
	h.last.add(p, maxDrawn)
	if p.Fate == "sent" {
		u := h.usage[p.From]
		h.usage[p.From] = Usage{u.Frames + 1, u.Bytes + uint64(len(p.Frame))}
		return
	}
	if h.to[p.To] == nil {
		h.to[p.To] = &ring{}
	}
	h.to[p.To].add(p, h.keep)
	if p.Fate != "recv" || p.Stream {
		return
	}
	if h.size < maxReceived {
		h.received = append(h.received, p.Frame)
		h.size += len(p.Frame) + 24 // the slice itself
	}
	if h.describeFunc != nil {
		what := h.describeFunc(p.Frame) // for each frame, as DescribeFrames says
		if len(h.described) < maxCompared {
			h.described = append(h.described, fmt.Sprintf("%v %s -> %s %s", p.At, simhost.Name(p.From), simhost.Name(p.To), what))
		}
	}
}

// frame returns the frame with a hash, and false if it was not kept.
func (h *frameHistory) frame(hash uint64) (string, bool) {
	i := slices.IndexFunc(h.received, func(f []byte) bool { return simnet.MixBytes(0, f) == hash })
	if i < 0 {
		return "", false
	}
	return string(h.received[i]), true
}

// diffFrames shows where the first frame that differs in two runs does so, "" if that is unknown.
func diffFrames(first, second outcome) string {
	const before = 12 // bytes shown before the difference
	x, y := first.log.DiffFrames(second.log)
	a, ok := first.history.frame(x)
	b, too := second.history.frame(y)
	if !ok || !too || a == b {
		return ""
	}
	at := 0
	for at < min(len(a), len(b)) && a[at] == b[at] {
		at++
	}
	at = max(at-before, 0)
	return fmt.Sprintf("\n  from byte %d on, the first run has  %s\n  and the second run has %s",
		at, quote(a[at:]), quote(b[at:]))
}

// deliveries describes frames to a host: the latest ones up to an instant, and the first ones after it. It
// leaves out frames with nothing new, and says so in aside. n is the number of frames up to that instant.
func (s *Sim) deliveries(host int, until time.Duration) (before, after []string, n int, aside string) {
	s.world.Locked(func() {
		t := s.history.to[host]
		if t == nil {
			return
		}
		kept := t.all()
		n = t.n
		for i := len(kept) - 1; i >= 0 && kept[i].At > until; i-- {
			n--
		}
		news, left := s.history.notable(kept)
		aside = left
		for _, p := range news {
			line := strings.TrimRight(s.history.describe(p), " ")
			if p.At > until {
				after = append(after, line)
			} else {
				before = append(before, line)
			}
		}
	})
	return before[max(len(before)-shownFrames, 0):], after[:min(len(after), shownFrames)], n, aside
}

// news returns the frames that say something new, and which ones it leaves out. These are gossip
// frames without infos, unless there are no others, and other frames that repeat an earlier one.
func (h *frameHistory) notable(frames []simhost.FrameEvent) (news []simhost.FrameEvent, aside string) {
	seen := map[string]bool{}
	for _, p := range frames {
		if h.isGossip(p) {
			if isRoutine(p) {
				aside = ", those without infos aside"
				continue
			}
		} else if !p.Stream {
			what := p.Fate + " " + h.content(p)
			if seen[what] {
				aside = ", repeated ones aside"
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

// isGossip reports whether a frame is one of package gossip.
func (h *frameHistory) isGossip(p simhost.FrameEvent) bool {
	_, ok := decodeGossip(p.Frame)
	return ok && !h.nonGossip && !p.Stream
}

// isRoutine reports whether a received gossip frame carries no infos except those that are
// refreshed regularly.
func isRoutine(p simhost.FrameEvent) bool {
	f, _ := decodeGossip(p.Frame)
	return p.Fate == "recv" && f.Hello == nil && !slices.ContainsFunc(f.Infos,
		func(in wire.Info) bool { return in.Key() != gossip.KeySentinel && in.Key() != gossip.KeyClusterID })
}

// decodeGossip decodes a frame, and reports whether it is a gossip frame.
func decodeGossip(raw []byte) (*wire.Frame, bool) {
	f, err := wire.Decode(raw, wire.LimitsOf(raw))
	return f, err == nil && len(raw) > 0
}

// describe describes a frame in one line: time, fate, sender, receiver and contents.
func (h *frameHistory) describe(p simhost.FrameEvent) string {
	what, why := p.Fate, ""
	if what != "recv" {
		what, why = "drop", " ("+p.Fate+")"
	}
	return fmt.Sprintf("%12s  %s  %s -> %s  %s%s", millis(p.At), what, simhost.Name(p.From), simhost.Name(p.To), h.content(p), why)
}

// content describes the contents of a frame, by the function of the test if there is one.
func (h *frameHistory) content(p simhost.FrameEvent) string {
	switch {
	case h.describeFunc != nil && !p.Stream:
		return h.describeFunc(p.Frame)
	case h.nonGossip && !p.Stream:
		return quote(string(p.Frame))
	}
	return describeContent(p)
}

// millis formats a time in milliseconds with three decimals.
func millis(d time.Duration) string {
	return strconv.FormatFloat(float64(d.Microseconds())/1000, 'f', 3, 64) + "ms"
}

// describeContent describes the contents of a frame: the infos and other parts of a gossip frame, the
// beginning of any other frame, or the size of a chunk of a stream.
func describeContent(p simhost.FrameEvent) string {
	raw := p.Frame
	if p.Stream {
		return fmt.Sprintf("%d bytes", len(raw))
	}
	if f, ok := decodeGossip(raw); ok {
		return gossipContent(f, len(raw))
	}
	return quote(string(raw))
}

// quote quotes the beginning of a text. quoted avoids backslashes if possible.
func quote(s string) string  { return formatStart("%q", s) }
func quoted(s string) string { return formatStart("%#q", s) }

func formatStart(format, s string) string {
	const shown = 40
	if len(s) > shown {
		return fmt.Sprintf(format+"... (%d bytes)", s[:shown], len(s))
	}
	return fmt.Sprintf(format, s)
}

func gossipContent(f *wire.Frame, size int) string {
	const shown = 3
	var keys []string
	for i := range f.Infos[:min(shown, len(f.Infos))] {
		keys = append(keys, f.Infos[i].Key())
	}
	if n := len(f.Infos) - shown; n > 0 {
		keys = append(keys, fmt.Sprintf("%d more infos", n))
	}
	parts := f.Summary()
	if f.Hello != nil { // the hello comes first
		parts = slices.Concat(parts[:1], keys, parts[1:])
	} else {
		parts = append(keys, parts...)
	}
	if len(parts) == 0 {
		return fmt.Sprintf("%d bytes", size)
	}
	return strings.Join(parts, ", ")
}

// DescribeFrames makes failures show what f returns for a frame, in place of its bytes.
//
// When [Run] compares two runs of a seed, it then compares these descriptions, with the time, the sender and
// the receiver of each frame, and nothing else. So code whose frames differ from run to run passes if f
// leaves out what differs, such as random IDs, and sorts what comes in any order. DescribeFrames does not
// concern connections ([Host.Listen]): a failure shows only how many bytes they carry.
//
// f is called for each frame that arrives, while the simulation is locked. It must use only the
// frame, and not change it.
func (s *Sim) DescribeFrames(f func(frame []byte) string) {
	s.world.Locked(func() { s.history.describeFunc, s.history.described = f, nil })
}

// SkipCheck tells [Run] not to compare two runs of this test, whose code does not repeat itself: it
// draws random numbers of its own, for example. A seed then gives similar runs, and Run still
// reduces a failure to what was seen to fail.
func (s *Sim) SkipCheck() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unchecked = true
}

// AllowLeaks tells [Run] that goroutines of these packages may be left after the end: their library does not
// end them. A failure that is due to them names their packages.
func (s *Sim) AllowLeaks(packages ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mayLeak = append(s.mayLeak, packages...)
}

// diff names the first frame that the test describes differently in another run, "" if there is none.
func (h *frameHistory) diff(other *frameHistory) string {
	if h.describeFunc == nil || other.describeFunc == nil {
		return "only one of them has called DescribeFrames"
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
