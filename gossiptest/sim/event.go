package sim

import (
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// EventKind is the kind of an [Event].
type EventKind uint8

// The kinds of an [Event], and the fields they set besides At, Node and Kind.
const (
	NodeUp    EventKind = iota // the node has started
	NodeDown                   // the node has crashed or fallen silent: Text is "crash" or "silence"
	LinkUp                     // the node has admitted Link to Peer
	LinkDown                   // an admitted Link to Peer has ended, while the node keeps running
	FrameSent                  // to Peer over Link: Bytes
	// from Peer over Link: Bytes, Control, Parts, Writes; Text is "ping" if the frame contains nothing else
	FrameReceived
	FrameLost   // on the way to Peer over Link, for good: Bytes
	InfoWritten // Write, Key, Bytes; Text is "delete" for a deletion
	InfoLearned // Write, Key, Hops; Peer is the writer
	InfoExpired // Write, Key: the info's lifetime has ended at the node
	Remark      // the node reports something to its operator: Text, and the Key or Peer concerned, if any
)

// String returns the name of k, in lower case.
func (k EventKind) String() string { return nameOf("EventKind", uint8(k), eventKinds[:]) }

// nameOf returns the name of a constant, or its type and number if it has none.
func nameOf(kind string, k uint8, names []string) string {
	if int(k) < len(names) {
		return names[k]
	}
	return fmt.Sprintf("%s(%d)", kind, k)
}

var eventKinds = [...]string{
	NodeUp: "node up", NodeDown: "node down", LinkUp: "link up", LinkDown: "link down",
	FrameSent: "sent", FrameReceived: "received", FrameLost: "lost",
	InfoWritten: "written", InfoLearned: "learned", InfoExpired: "expired", Remark: "remark",
}

// Event is something that happened in a Swarm.
type Event struct {
	At      time.Duration // time since New
	Kind    EventKind     // what happened
	Node    int           // the node where it happened
	Peer    int           // the other node; -1: none
	Link    int           // number of the link in the Swarm, from 1; 0: none
	Bytes   int           // size of the frame, or of the info's key and value
	Control int           // control bytes of the frame, as in [Stats]
	Parts   Parts         // the contents of the frame
	Writes  []int         // numbers of the writes in the frame, 0 if unknown; valid only during the call
	Write   int           // number of the info's write in the Swarm, as in [Update]
	Hops    int           // number of links the info crossed
	Key     string        // of the info
	Text    string        // depends on Kind
}

func (s *Swarm) emit(e Event) {
	e.At = s.Now()
	s.opts.OnEvent(e)
}

func (s *Swarm) logLife(n *node, k EventKind, text string) {
	if s.opts.OnEvent != nil {
		s.emit(Event{Kind: k, Node: int(n.id), Peer: -1, Text: text})
	}
}

func (s *Swarm) logFrame(k EventKind, w simnet.Direction, bytes int) {
	if s.opts.OnEvent != nil {
		s.emit(Event{Kind: k, Node: w.From, Peer: w.To, Link: w.Link, Bytes: bytes})
	}
}

func (s *Swarm) logArrival(f *wire.Frame, host int, l simnet.ID, bytes int) {
	if s.opts.OnEvent == nil {
		return
	}
	s.eventWrites = s.eventWrites[:0]
	for i := range f.Infos {
		number := 0
		if w := s.writeLog.find(&f.Infos[i].Body); w != nil {
			number = w.N
		}
		s.eventWrites = append(s.eventWrites, number)
	}
	w, _ := s.net.Direction(host, l)
	e := Event{
		Kind: FrameReceived, Node: host, Peer: w.To, Link: w.Link,
		Bytes: bytes, Control: controlBytes(f, bytes), Parts: partsOf(f), Writes: s.eventWrites,
	}
	if isPing(f) {
		e.Text = "ping"
	}
	s.emit(e)
}

// logInfo reports that a node has written or received an info, or that it has expired there. u is
// nil if the write is unknown.
func (s *Swarm) logInfo(k EventKind, n *node, u *Update, r *core.Record) {
	if s.opts.OnEvent == nil {
		return
	}
	e := Event{Kind: k, Node: int(n.id), Peer: -1, Key: r.Key()}
	if u != nil {
		e.Write = u.N
	}
	switch k {
	case InfoWritten:
		e.Bytes = len(r.Key()) + len(r.Value())
		if u.Deleted {
			e.Text = "delete"
		}
	case InfoLearned:
		e.Peer, e.Hops = u.Node, int(r.Hops)
	}
	s.emit(e)
}

func (s *Swarm) logRemarks(n *node, events []core.Event) {
	if s.opts.OnEvent == nil {
		return
	}
	for i := range events {
		c := &events[i]
		e := Event{Node: int(n.id), Peer: -1}
		if w, ok := s.net.Direction(int(n.id), simnet.ID(c.Link)); ok {
			e.Link, e.Peer = w.Link, w.To
			if c.Kind == core.LinkUp {
				s.net.Flag(int(n.id), simnet.ID(c.Link))
			}
		}
		switch c.Kind {
		case core.LinkUp:
			e.Kind = LinkUp
		case core.LinkDown:
			continue // reported by LinkDown of the watcher
		default:
			e.Kind, e.Text = Remark, remark(c.Kind)
			if c.Kind == core.InfoRefused {
				e.Key = c.Text
			}
			if e.Peer < 0 && c.Node != 0 && c.Node <= uint64(len(s.nodes)) {
				e.Peer = int(c.Node) - 1
			}
		}
		s.emit(e)
	}
}

func remark(k core.EventKind) string {
	if int(k) < len(remarks) && remarks[k] != "" {
		return remarks[k]
	}
	return fmt.Sprintf("event %d", k)
}

var remarks = [...]string{
	core.DialFailed: "dial failed", core.PeerRefused: "refused", core.PeerRefusedUs: "was refused",
	core.PeerRedirected: "redirected", core.RedirectedUs: "was redirected", core.ClusterAdopted: "cluster adopted",
	core.InfoRefused: "info refused", core.IncarnationRaised: "incarnation raised", core.DuplicateID: "duplicate ID", core.ClockAhead: "clock ahead",
	core.ClockCorrected: "clock corrected", core.NoSeeds: "no seeds", core.LimitHit: "limit hit", core.Suspecting: "suspecting", core.Refuting: "refuting",
}

// ChangeKind is the kind of a [Change].
type ChangeKind uint8

// The kinds of a [Change].
const (
	Added     ChangeKind = iota // the node held no info under the key
	Updated                     // the value has changed
	Refreshed                   // the same value was written again
	Deleted                     // a node has deleted the info
	Expired                     // the info's lifetime has ended
)

// changeKinds are the names of the kinds. coreKinds has the kinds of the changes of a core; all others are
// Added.
var (
	changeKinds = [...]string{Added: "added", Updated: "updated", Refreshed: "refreshed", Deleted: "deleted", Expired: "expired"}
	coreKinds   = map[core.ChangeKind]ChangeKind{
		core.Updated: Updated, core.Refreshed: Refreshed, core.Deleted: Deleted, core.Expired: Expired,
	}
)

// String returns the name of k, in lower case.
func (k ChangeKind) String() string { return nameOf("ChangeKind", uint8(k), changeKinds[:]) }

// Change is a change of what a node holds under a key.
type Change struct {
	Node  int           // the node where it happened
	Kind  ChangeKind    // what happened
	Key   string        // of the info
	Value string        // empty if Deleted or Expired
	From  uint64        // NodeID of the writer of the current info or, if Deleted, of the deletion
	Stamp time.Time     // time of that write
	At    time.Duration // time since New
}

// reportChange queues a change for OnChange.
func (s *Swarm) reportChange(n *node, c *core.Change) {
	if s.opts.OnChange == nil || c.Kind == core.Moved {
		return
	}
	r := c.Record
	s.changes = append(s.changes, Change{
		Node: int(n.id), Kind: coreKinds[c.Kind], Key: r.Key(), Value: r.Value(), From: n.disk.original(r).Node,
		Stamp: time.Unix(0, r.Stamp.Wall), At: s.Now(),
	})
}
