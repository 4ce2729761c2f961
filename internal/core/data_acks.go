package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// replicas answers OpReplicate. It asks each peer how far it holds the origin of the awaited record. Marks and
// adverts would not do, because a full node covers writes that it has not kept. One answer confirms all
// earlier writes of the origin, so concurrent writers share a question.
type replicas struct {
	*env
	waits []*replication
	at    int64 // Mono of the next question, while there are waits
}

// replication is one OpReplicate.
type replication struct {
	cmd     *Command
	target  wire.Mark // the write to be held; zero while no origin stands for the record
	holders []uint64  // IDs of the peers that have confirmed it
}

// await begins to wait for cmd.
func (r *replicas) await(cmd *Command) {
	r.waits = append(r.waits, &replication{cmd: cmd})
	for _, l := range r.links.all {
		if !l.acks.asked {
			l.acks.askAt, l.acks.backoff = 0, 0
		}
	}
}

// cancel ends the wait of the command n, if it still waits.
func (r *replicas) cancel(n uint64) {
	if i := slices.IndexFunc(r.waits, func(w *replication) bool { return w.cmd.N == n }); i >= 0 {
		r.out.Replies = append(r.out.Replies, Reply{N: n, Err: TooFewPeers, Peers: len(r.waits[i].holders)})
		r.waits = slices.Delete(r.waits, i, i+1)
	}
}

// next returns when due has something to do.
func (r *replicas) next() int64 {
	if len(r.waits) == 0 {
		return never
	}
	return r.at
}

// due asks the peers that have yet to confirm a write, and ends the waits that are decided.
func (r *replicas) due() {
	if len(r.waits) > 0 {
		r.at = never
		r.waits = slices.DeleteFunc(r.waits, r.advance)
	}
}

// advance does so for one wait, and reports whether it has ended.
func (r *replicas) advance(w *replication) bool {
	if w.target.NodeID == 0 {
		if rec := r.store.Record(w.cmd.Key); rec != nil {
			w.target = wire.Mark{NodeID: rec.Node, Incarnation: rec.Incarnation, Seq: rec.Seq}
		} else if o := r.store.Origin(r.node, r.inc); o != nil { // the record is already evicted
			w.target = wire.Mark{NodeID: r.node, Incarnation: r.inc, Seq: o.Covered}
		}
	}
	var open []*link // to peers that may still confirm it
	for _, l := range r.links.all {
		h, t := l.acks.confirmed, w.target
		switch {
		case l.phase != linked || l.Node == 0 || !l.hs.retains || slices.Contains(w.holders, l.Node):
		case t.NodeID != 0 && h.NodeID == t.NodeID && h.Incarnation == t.Incarnation && h.Seq >= t.Seq:
			w.holders = append(w.holders, l.Node)
		default:
			open = append(open, l)
		}
	}
	reply := Reply{N: w.cmd.N, Peers: len(w.holders)}
	switch {
	case reply.Peers >= w.cmd.Replicas:
	case reply.Peers+len(open) < w.cmd.Replicas:
		reply.Err, reply.Peers = TooFewPeers, reply.Peers+len(open)
	default:
		for _, l := range open {
			r.ask(l, w.target)
		}
		return false
	}
	r.out.Replies = append(r.out.Replies, reply)
	return true
}

// ask asks the peer of l about the origin of target, unless it was asked too recently.
func (r *replicas) ask(l *link, target wire.Mark) {
	if target.NodeID == 0 {
		return
	}
	if r.now.Mono >= l.acks.askAt {
		l.acks.asked, l.acks.askAt = true, r.now.Mono+r.cfg.Timers.Ping // the question or the answer may be lost
		if !slices.ContainsFunc(l.out.pings, func(p wire.Ping) bool { return p.Ask && p.Holds.NodeID != 0 }) {
			l.out.queuePing(wire.Ping{Ask: true, Holds: target})
			r.links.wake(l)
		}
	}
	r.at = min(r.at, l.acks.askAt)
}

// pingIn handles a question or an answer. A node that is short of room confirms nothing.
func (r *replicas) pingIn(l *link, p *wire.Ping) {
	if !p.Ask {
		l.acks.backoff = min(max(2*l.acks.backoff, r.cfg.Timers.Graft), r.cfg.Timers.Ping)
		if p.Holds != l.acks.confirmed && p.Holds.Seq > 0 {
			l.acks.backoff = 0
		}
		l.acks.confirmed, l.acks.asked, l.acks.askAt = p.Holds, false, r.now.Mono+l.acks.backoff
		return
	}
	answer := wire.Mark{NodeID: p.Holds.NodeID, Incarnation: p.Holds.Incarnation}
	if o := r.store.Origin(answer.NodeID, answer.Incarnation); o != nil && !o.Lacks(0) && r.store.PassingBytes == 0 {
		answer.Seq = o.Covered
	}
	l.out.queuePing(wire.Ping{Holds: answer})
	r.links.wake(l)
}

// receipt is what a peer has said of the writes that it holds: see replicas.
type ackState struct {
	confirmed wire.Mark // its last answer
	asked     bool      // a question is unanswered
	askAt     int64     // Mono from which it may be asked again
	backoff   int64     // between an answer and the next question; it doubles while answers stay the same
}
