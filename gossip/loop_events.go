package gossip

import (
	"cmp"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A coreEvent is an event of the core together with what the loop knows about its subject.
type coreEvent struct {
	core.Event
	link *link // nil unless the event is about an open link
	peer Peer

	// The field cause is set by noteEvent. It says why a link has closed, or why it was refused unless the refusal is routine.
	cause error
}

// handleEvent records, logs and acts on an event of the core. In this order, a log line follows the change of status that
// it describes, and precedes the lines about its consequences.
func (l *loop) handleEvent(event core.Event) {
	e := coreEvent{Event: event, link: l.links.open[event.Link]}
	e.peer = Peer{NodeID: NodeID(e.Node), Name: l.g.peerName(e.link, NodeID(e.Node)), Addr: remote.FromWire(e.Addr)}
	if k := e.link; k != nil && (e.Kind == core.ClockAhead || e.Kind == core.InfoRefused) && k.node != e.peer.NodeID {
		// The event is about the writer of an entry, and the peer of the link has only forwarded that entry.
		e.peer.Name = l.g.peerName(nil, e.peer.NodeID)
		e.peer.Addr = l.g.advertisedAddr(e.peer.NodeID)
	}
	if k := e.link; k != nil {
		k.reported = true
		e.peer.Dialed = k.dialed
		e.peer.DialOnly = k.isDialOnly
		if e.peer.Addr.IsZero() || k.dialed && isAnyNode(e.peer.Addr) {
			e.peer.Addr = k.addr
		}
	} else if e.Kind == core.DialFailed && l.dials.err != nil && isAnyNode(e.peer.Addr) {
		e.peer.Addr = l.dials.failedAddr
	}

	l.noteEvent(&e)
	l.logEvent(e)
	l.reactTo(e)
}

// noteEvent updates the node's status, and sets e.cause.
func (l *loop) noteEvent(e *coreEvent) {
	if e.Kind == core.LinkDown && (e.Down == core.Lost || e.Down == core.Silent) {
		l.pauses.LinkLost()
	}
	l.lag.noteEvent(e)

	switch k := e.link; e.Kind {
	case core.LinkDown:
		e.cause = l.closeCause(e)
		if k != nil && k.dialed {
			l.attempts.record(k.addr, e.cause)
		}
	case core.PeerRefused, core.PeerRefusedUs:
		e.cause = l.refusalCause(e)
		if k == nil {
			break
		}
		k.refusal = cmp.Or(e.cause, routineReason(e.Refusal))
		if k.dialed {
			l.attempts.recordDial(k.addr, k.refusal, k.mayMeetStranger)
		} else if e.cause != nil && !e.peer.Addr.IsZero() && e.Origins == 0 {
			// Record the refusal of an incoming link too, because it may explain why the node is isolated.
			l.attempts.record(e.peer.Addr, k.refusal)
		}
	case core.ClusterAdopted:
		l.state.cluster = e.Text
		l.fail(l.store.Entries.CheckCluster(e.Text))
		l.publishStatus()
	case core.ClockCorrected:
		l.state.clockOffset = time.Duration(e.Offset)
		l.publishStatus()
	}
}

// reactTo does what an event requires. It may start dials, close call connections or stop the node.
func (l *loop) reactTo(e coreEvent) {
	switch k := e.link; e.Kind {
	case core.LinkUp:
		l.discovery.setAlone(false)
		if e.peer.Dialed {
			l.g.unreachable.Delete(e.peer.NodeID)
		}
		if k != nil {
			l.addressCheck.linkUp(k)
		}
	case core.LinkDown:
		// Silence alone proves nothing, because the link may have been quiet.
		if k != nil && e.Offset >= int64(l.cfg.Timers.Ping) {
			l.g.callPort.LinkDown(uint64(k.node), k.heardAt)
		}
	case core.DialFailed:
		if wrongAddress(l.dials.err) {
			l.resolvers.ForgetName(e.Addr)
		}
		// The fault may be this node's own if it was late, or has no link at all.
		if l.recentPause() == 0 && l.links.hasPeer() {
			l.reachability.check(e.peer, l.resolvers.WithServerName(e.Addr))
		}
	case core.PeerRefusedUs:
		if e.Refusal == wire.Barred {
			l.fail(fmt.Errorf("%w, according to %v", ErrBarred, e.peer))
		}
	case core.RedirectedUs:
		if k != nil {
			l.attempts.record(k.addr, errAtCapacity)
		}
	case core.WithdrawalsMissed:
		l.announcements.NoteMissed()
	case core.InfoRefused, core.EntryWithheld:
		l.announcements.NoteDropped(e.Text, uint64(e.peer.NodeID), l.g.liveness.IsAlive(uint64(e.peer.NodeID)))
	case core.Refuting:
		l.addressCheck.schedule(checkDelay) // a member that fails to dial this node suspects it
	}
}

// closeCause returns why an admitted link has closed. It prefers a refusal sent by either end, then the peer's departure,
// then the transport's error, and then the core's own reason for closing the link.
func (l *loop) closeCause(e *coreEvent) error {
	k := e.link
	if k == nil {
		return closeReasons[e.Down]
	}
	err := cmp.Or(k.closeErr, closeReasons[e.Down])
	if l.core.HasLeft(e.Node, k.peerRun) {
		// A process that exits right after Leave may not get to send its Bye. The transport's error is then the
		// same as after a crash.
		err = routineRefusals[wire.Leaving]
	}
	return cmp.Or(k.refusal, err)
}

// refusalCause returns the reason for a refusal that needs an operator's attention, or nil for a routine one.
func (l *loop) refusalCause(e *coreEvent) error {
	reason := refusalErrors[e.Refusal]
	byPeer := e.Kind == core.PeerRefusedUs
	if e.Refusal == wire.OtherCluster && e.Cluster != "" {
		reason = fmt.Errorf("%w: the peer has %q, this node has %q", reason, e.Cluster, l.state.cluster)
	}
	if e.Refusal == wire.Misbehaved && e.Text != "" {
		reason = fmt.Errorf("%w: %s", reason, e.Text)
	}

	switch {
	case e.Refusal != wire.Busy || e.Origins == 0:
	case byPeer:
		reason = originsError("the peer", e.Origins)
	default:
		reason = originsError("this node", e.Origins)
	}

	if k := e.link; k != nil && !byPeer {
		if e.Refusal == wire.NotMember || e.Refusal == wire.WrongNodeID {
			reason = k.admissionError(reason, e.peer.NodeID)
		}
		if reason != nil && k.badFrame != nil {
			reason = fmt.Errorf("%w: %v", reason, k.badFrame)
		}
	}
	return reason
}
