package core_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// These tables give the names that transcripts use for protocol constants.

var (
	reasonNames  = map[wire.Reason]string{wire.Join: "join", wire.Ring: "ring", wire.Chord: "chord", wire.Heal: "heal", wire.Probe: "probe"}
	modeNames    = map[wire.Mode]string{wire.Lazy: "lazy", wire.Eager: "eager", wire.Mute: "mute"}
	changeNames  = map[core.ChangeKind]string{core.Added: "added", core.Updated: "updated", core.Refreshed: "refreshed", core.Deleted: "deleted", core.Expired: "expired"}
	refusalNames = map[wire.Refusal]string{
		wire.Busy: "busy", wire.OtherCluster: "another cluster", wire.Version: "version", wire.Self: "itself", wire.DuplicateLink: "second link",
		wire.DuplicateNode: "duplicate node", wire.Corrupt: "corrupt", wire.Misbehaved: "misbehaved", wire.Leaving: "leaving",
	}
	eventNames = map[core.EventKind]string{
		core.LinkUp: "link up:", core.LinkDown: "link down:", core.DialFailed: "dial failed:", core.PeerRefused: "refuses", core.PeerRefusedUs: "is refused by",
		core.PeerRedirected: "redirects", core.RedirectedUs: "is redirected by", core.ClusterAdopted: "cluster adopted", core.InfoRefused: "info refused, of",
		core.IncarnationRaised: "takes the next life of", core.ClockAhead: "clock ahead:", core.ClockCorrected: "clock corrected", core.NoSeeds: "no seeds",
		core.LimitHit: "limit hit by", core.Suspecting: "suspects", core.Refuting: "refutes the suspicion of",
		core.DuplicateID: "keeps its ID from a process at",
	}
)

// origin formats an origin: 2 is the first incarnation of node 2, and 2' is the second.
func (s *stage) origin(node, inc uint64) string {
	name := strconv.FormatUint(node, 10)
	switch n := s.incarnations[core.Origin{Node: node, Incarnation: inc}]; n {
	case 0:
		return name + "?"
	default:
		return name + strings.Repeat("'", n-1)
	}
}

// record formats a record's key, value, origin and sequence number.
func (s *stage) record(r *core.Record) string {
	body := r.Body()
	return fmt.Sprintf("%s %s#%d", content(&body), s.origin(r.Node, r.Incarnation), r.Seq)
}

// content formats a key and its value. It omits the values of system entries, and the timestamp in the key of a
// suspicion.
func content(b *wire.Body) string {
	key := b.Key()
	if p := strings.Split(key, ":"); p[0] == "suspect" {
		key = p[0] + ":" + p[1]
	}
	switch {
	case b.State == wire.Tombstone:
		return key + " (tombstone)"
	case b.State == wire.Expired:
		return key + " (expired)"
	case strings.Contains(key, ":"):
		return key
	}
	return key + "=" + b.Value()
}

func (s *stage) event(e core.Event) string {
	text := eventNames[e.Kind]
	if e.Node != 0 {
		text += " " + strconv.FormatUint(e.Node, 10)
	} else if e.Addr.Address != "" {
		text += " " + e.Addr.Address
	}
	if e.Refusal != 0 {
		text += ": " + refusalNames[e.Refusal]
	}
	if e.Offset != 0 && e.Kind == core.ClockCorrected {
		text += " by " + time.Duration(e.Offset).Round(time.Millisecond).String()
	}
	return text
}

// frame formats the sections of f that are not hidden.
func (s *stage) frame(f *wire.Frame, link, side int) string {
	var all []string
	section := func(name, format string, args ...any) {
		if slices.Contains(s.hidden, name) {
			return
		}
		text := fmt.Sprintf(format, args...)
		if text != "" {
			text = " " + text
		}
		all = append(all, name+text)
	}
	for _, o := range f.Origins {
		s.declared[declarationKey{link, side, o.NodeID}] = o.Incarnation
		if o.Sponsor != 0 {
			section("Origin", "%s sponsor=%d", s.origin(o.NodeID, o.Incarnation), o.Sponsor)
		}
	}
	of := func(node, inc uint64) string {
		if inc == 0 {
			inc = s.declared[declarationKey{link, side, node}]
		}
		return s.origin(node, inc)
	}
	if f.Size == 0 {
		section("Ping", "of nothing")
	}
	if h := f.Hello; h != nil {
		section("Hello", "%s", s.hello(f.NodeID, h))
	}
	for i := range f.Infos {
		in := &f.Infos[i]
		claim := ""
		if r, ok := in.Claim(); ok {
			claim = fmt.Sprintf(" (%d,%d]%s", r.From, r.To, ifTrue(r.Repair, " repair"))
		}
		section("Info", "%s %s#%d%s hops=%d", content(&in.Body), of(in.Node, in.Incarnation), in.Seq, claim, in.Hops)
	}
	for _, x := range f.Standins {
		section("Standin", "%s for %s#%d", x.Key, of(x.NodeID, x.Incarnation), x.Seq)
	}
	for _, r := range f.Ranges {
		section("Range", "%s (%d,%d]%s", of(r.NodeID, r.Incarnation), r.From, r.To, ifTrue(r.Repair, " repair"))
	}
	for _, a := range f.Adverts {
		section("Advert", "%s to=%d hops=%d%s", of(a.NodeID, a.Incarnation), a.To, a.Hops, ifTrue(a.Pull, " pull"))
	}
	for _, p := range f.Prunes {
		section("Prune", "%s %s", of(p.NodeID, p.Incarnation), modeNames[p.Mode])
	}
	for _, g := range f.Grafts {
		section("Graft", "%s from=%d", of(g.NodeID, g.Incarnation), g.From)
	}
	if len(f.Marks) > 0 || f.MarksEnd {
		var marks []string
		for _, m := range f.Marks {
			marks = append(marks, fmt.Sprintf("%s#%d", of(m.NodeID, m.Incarnation), m.Seq))
		}
		section("Marks", "%s%s", strings.Join(marks, " "), ifTrue(!f.MarksEnd, " ..."))
	}
	if p := f.Ping; p != nil {
		kind, to := "", s.nodes[s.conns[link].ends[1-side].node].core
		switch {
		case p.Ask:
			kind = "asks"
		case p.ID != 0:
			kind = "answers" + ifTrue(p.Same, " same")
		case to != nil && p.Digest != to.Digest():
			kind = "differs"
		}
		section("Ping", "%s", kind)
	}
	if b := f.Bye; b != nil {
		section("Bye", "%s%s", refusalNames[b.Reason], members(" try", b.Alternates))
	}
	return strings.Join(all, ", ")
}

func (s *stage) hello(node uint64, h *wire.Hello) string {
	text := reasonNames[h.Reason]
	switch h.Verdict {
	case wire.Admitted:
		text = "admitted"
	case wire.Redirected:
		text = "redirected" + members(" to", h.Alternates)
	case wire.Refused:
		text = "refused: " + refusalNames[h.Refusal]
	}
	if o := s.origin(node, h.Incarnation); strings.Contains(o, "'") {
		text += " as " + o
	}
	return text
}

func members(before string, ms []wire.Member) string {
	if len(ms) == 0 {
		return ""
	}
	for _, m := range ms {
		before += " " + strconv.FormatUint(m.NodeID, 10)
	}
	return before
}

func ifTrue(is bool, text string) string {
	if is {
		return text
	}
	return ""
}

// peerCommand executes "peer 10 <verb> ...", which controls a scripted peer.
func (s *stage) peerCommand(args []string) {
	s.t.Helper()
	id := uint64(s.number(args[0]))
	verb, rest := args[1], args[2:]
	p := s.peers[id]
	if p == nil && verb != "dials" {
		s.t.Fatalf("%s: peer %d has no link", s.at, id)
	}
	switch verb {
	case "dials":
		reason, ok := keyOf(reasonNames, rest[1])
		if !ok {
			s.t.Fatalf("%s: %s is no reason to dial", s.at, rest[1])
		}
		s.ends[len(s.conns)] = id
		s.input(func() {
			s.peers[id] = s.dialIn(s.t, id, s.id(rest[0]))
			s.peers[id].hello(wire.Hello{ClusterID: "test", Reason: reason})
		})
	case "sends":
		frame := s.sections(strings.Join(rest, " "))
		s.input(func() { p.send(frame) })
	case "pushes": // push all of an origin's writes up to the given one
		o, last := s.write(rest[0])
		for seq := s.pushed[o] + 1; seq <= last; seq++ {
			frame := s.sections(fmt.Sprintf("Info k=%d %d#%d (%d,%d] hops=1", seq, o.Node, seq, seq-1, seq))
			s.input(func() { p.send(frame) })
			s.pass(100 * ms)
		}
		s.pushed[o] = last
	case "closes":
		s.input(p.close)
		delete(s.peers, id)
	default:
		s.t.Fatalf("%s: a peer dials, sends, pushes or closes, and never %s", s.at, verb)
	}
	s.pass(0) // frames to scripted peers have no delay
}

// name returns the ID of the node or peer at one end of a link.
func (s *stage) name(link, side int) uint64 {
	if node := s.conns[link].ends[side].node; node != 0 {
		return uint64(node)
	}
	return s.ends[link]
}

// sections parses the notation that [stage.frame] produces, and returns the encoded frame. An entry's timestamp is
// derived from its sequence number.
func (s *stage) sections(text string) []byte {
	s.t.Helper()
	var b []byte
	for section := range strings.SplitSeq(text, ", ") {
		name, rest, _ := strings.Cut(section, " ")
		words := strings.Fields(rest)
		number := func(prefix string) uint64 { // parses a word such as hops=3, or returns 0 if it is absent
			for _, w := range words {
				if v, ok := strings.CutPrefix(w, prefix); ok {
					return uint64(s.number(v))
				}
			}
			return 0
		}
		has := func(word string) bool { return slices.Contains(words, word) }
		switch name {
		case "Info":
			key, value, _ := strings.Cut(words[0], "=")
			if id, ok := strings.CutPrefix(key, "node:"); ok {
				value = descriptor(uint64(s.number(id)))
			}
			state := wire.Live
			if has("(tombstone)") {
				state = wire.Tombstone
			}
			i := slices.IndexFunc(words, func(w string) bool { return strings.Contains(w, "#") })
			o, seq := s.write(words[i])
			body := wire.Body{Node: o.Node, Seq: seq, Stamp: wire.Stamp{Wall: epoch + int64(seq)}, State: state}.With(key, value)
			claims := uint64(0)
			if r, ok := s.span(words); ok {
				claims = r.To - r.From
			}
			b = wire.AppendClaimingInfo(b, &body, o.Incarnation, uint32(number("hops=")), 0, claims, has("repair"))
		case "Standin":
			o, seq := s.write(words[2])
			b = wire.AppendStandin(b, wire.Standin{Key: words[0], NodeID: o.Node, Incarnation: o.Incarnation, Seq: seq})
		case "Range":
			o := s.parseOrigin(words[0])
			r, _ := s.span(words)
			r.NodeID, r.Incarnation, r.Repair = o.Node, o.Incarnation, has("repair")
			b = wire.AppendRange(b, r)
		case "Advert":
			o := s.parseOrigin(words[0])
			b = wire.AppendAdverts(b, wire.Advert{
				NodeID: o.Node, Incarnation: o.Incarnation, To: number("to="), Hops: uint32(number("hops=")), Pull: has("pull"),
			})
		case "Prune":
			o := s.parseOrigin(words[0])
			mode, _ := keyOf(modeNames, words[1])
			b = wire.AppendPrune(b, wire.Prune{NodeID: o.Node, Incarnation: o.Incarnation, Mode: mode})
		case "Graft":
			o := s.parseOrigin(words[0])
			b = wire.AppendGraft(b, wire.Graft{NodeID: o.Node, Incarnation: o.Incarnation, From: number("from="), Mode: wire.Eager})
		case "Marks":
			for _, w := range words {
				o, seq := s.write(w)
				b = wire.AppendMark(b, wire.Mark{NodeID: o.Node, Incarnation: o.Incarnation, Seq: seq})
			}
			b = wire.AppendMarksEnd(b)
		case "Ping":
			b = wire.AppendPing(b, wire.Ping{Ask: has("asks"), ID: 1})
		case "Bye":
			b = wire.AppendBye(b, wire.Bye{})
		default:
			s.t.Fatalf("%s: a peer cannot send a section %q", s.at, name)
		}
	}
	return b
}

// parseOrigin parses an origin: 20 is the first incarnation of node 20, and 20' is the second.
func (s *stage) parseOrigin(text string) core.Origin {
	s.t.Helper()
	name := strings.TrimRight(text, "'")
	node, n := uint64(s.number(name)), 1+len(text)-len(name)
	for o, life := range s.incarnations {
		if o.Node == node && life == n {
			return o
		}
	}
	o := core.Origin{Node: node, Incarnation: 99 + uint64(n)}
	if p := s.peers[node]; p != nil {
		o.Incarnation = p.inc
	}
	s.incarnations[o] = n
	return o
}

// write parses an origin and a sequence number, such as 20#3.
func (s *stage) write(text string) (core.Origin, uint64) {
	s.t.Helper()
	o, seq, _ := strings.Cut(text, "#")
	return s.parseOrigin(o), uint64(s.number(seq))
}

// span finds and parses a range, such as (2,3], among words.
func (s *stage) span(words []string) (r wire.Range, ok bool) {
	for _, w := range words {
		if n, _ := fmt.Sscanf(w, "(%d,%d]", &r.From, &r.To); n == 2 {
			return r, true
		}
	}
	return r, false
}

// keyOf returns the key that names maps to name.
func keyOf[K comparable](names map[K]string, name string) (key K, ok bool) {
	for k, n := range names {
		if n == name {
			return k, true
		}
	}
	return key, false
}

// Parsing a frame in transcript notation and formatting it again must reproduce the text.
func TestTranscriptFrameNotationRoundTrips(t *testing.T) {
	s := newStage(t)
	s.command("nodes", []string{"1"})
	s.command("start", []string{"1"})
	s.command("peer", strings.Fields("10 dials 1 chord"))
	for _, text := range []string{
		"Info k=v 20#7 (5,7] hops=3",
		"Info k=v 20#7 (5,7] repair hops=1, Info node:20 20#8 hops=1",
		"Info k (tombstone) 20'#2 hops=1",
		"Standin k for 20#3, Range 20 (2,3] repair",
		"Advert 20 to=7 hops=2 pull, Prune 20 mute, Graft 20 from=6",
		"Marks 20#7 21#3",
		"Ping asks",
	} {
		f, err := decode(s.sections(text))
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got := s.frame(f, 0, 0); got != text {
			t.Errorf("a frame of %q is written as %q", text, got)
		}
	}
}
