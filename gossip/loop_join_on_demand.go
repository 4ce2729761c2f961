package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	// maxJoinDials is the number of dials that may be pending for all Join calls together. Further calls wait,
	// because these dials count against the connection slots that the node needs for its own links.
	maxJoinDials = 4

	// maxJoinRounds is how often a Join call starts with a probe, and maxJoinLinks is how many nodes it asks for a
	// link in one round. The pause before another round is joinPause times the number of rounds so far.
	maxJoinRounds = 5
	maxJoinLinks  = 12
	joinPause     = 100 * time.Millisecond
)

// A joinCall is the attempt of a Join call to reach one address. It is owned by the loop until the loop has replied.
//
// The call first probes the address, which identifies the node there and disturbs no link. If that node is not a
// member yet, the call dials it again for a link, or one of its redirect targets, and then waits for the node's
// descriptor. A race with other dials, or a link that closes early, starts another round.
type joinCall struct {
	command *command
	addr    transport.Addr
	rounds  int // number of rounds that have failed
	joinRound
}

// joinRound is the state of a joinCall that starts afresh with each probe.
type joinRound struct {
	pause *jobs.Timer // runs before the probe; nil once it has fired

	peer        Peer   // the node that responded to the probe
	incarnation uint64 // its incarnation, or 0 until it has responded

	dial    core.DialID   // the pending dial, or 0
	link    core.LinkID   // the link that the pending dial has opened, or 0
	targets []wire.Member // the nodes to ask for a link, in order; the pending dial goes to the first
	asked   []wire.Addr   // the targets that have been dialed
	via     *Peer         // the target to which this node has a link, once there is one

	err     error // why the latest dial has failed
	isFinal bool  // whether err ends the call, because another round would fail in the same way
}

// joinCalls runs the pending Join calls. It is owned by the loop.
type joinCalls struct {
	loopEnv
	step     func(core.Input)
	state    *statusDraft
	calls    pendingCalls
	liveness *liveness.Tracker
	links    *links
	dials    *dials

	all      []*joinCall
	starting *joinCall // the call whose dial the core is starting in the current step
}

// advance runs after the loop has handled a message. It moves each call forward, and replies to the finished ones.
func (j *joinCalls) advance() {
	if len(j.all) == 0 || j.state.incarnation == 0 { // the core sends no handshake until its incarnation is persisted
		return
	}
	for _, c := range slices.Clone(j.all) {
		if done, err := j.advanceOne(c); done {
			c.pause.Stop()
			j.all = slices.DeleteFunc(j.all, func(x *joinCall) bool { return x == c })
			j.calls.replyAll([]*command{c.command}, response{err: err})
		}
	}
}

func (j *joinCalls) advanceOne(c *joinCall) (done bool, err error) {
	for c.dial == 0 { // even an abandoned call stays until its dial has ended, so that the dial is counted
		switch {
		case c.command.abandoned.Load():
			return true, context.Canceled
		case c.isFinal:
			return true, c.err
		case c.pause != nil:
			return false, nil
		case c.incarnation == 0:
			if j.dialing(func(*joinCall) bool { return true }) >= maxJoinDials {
				return false, nil
			}
			j.start(c, core.InProbe, remote.ToWire(c.addr))
		case j.hasJoined(c):
			return true, nil
		case c.via != nil && j.isLinked(c.via.NodeID, c.link):
			return false, nil
		case c.via != nil:
			j.retry(c, fmt.Errorf("%w: the link to %v closed before its entries arrived", ErrUnreachable, c.via))
		case len(c.targets) == 0 || len(c.asked) == maxJoinLinks:
			j.retry(c, c.err)
		case j.isLinkedTo(c, c.targets[0]):
			c.via = &Peer{NodeID: NodeID(c.targets[0].NodeID), Addr: remote.FromWire(c.targets[0].Addr)}
		// Ask for one link at a time. Two links to the same node would replace each other, and the first link
		// usually makes the second unnecessary.
		case j.dialing(func(x *joinCall) bool { return x.incarnation != 0 }) > 0:
			return false, nil
		default:
			c.asked = append(c.asked, c.targets[0].Addr)
			j.start(c, core.InJoin, c.targets[0].Addr)
		}
	}
	return false, nil
}

// withServerName returns the address a with the host name that a pending call has given it, or the zero value.
func (j *joinCalls) withServerName(a wire.Addr) transport.Addr {
	for _, c := range j.all {
		if remote.ToWire(c.addr) == a && c.addr.ServerName() != "" {
			return c.addr
		}
	}
	return transport.Addr{}
}

// dialing returns the number of calls that have a pending dial and satisfy the function counts.
func (j *joinCalls) dialing(counts func(*joinCall) bool) (n int) {
	for _, c := range j.all {
		if c.dial != 0 && counts(c) {
			n++
		}
	}
	return n
}

// start makes the core dial addr for c.
func (j *joinCalls) start(c *joinCall, kind core.Kind, addr wire.Addr) {
	c.link = 0
	j.starting = c
	j.step(core.Input{Kind: kind, Addrs: []wire.Addr{addr}})
	j.starting = nil
	if c.dial == 0 {
		c.fail(fmt.Errorf("%w: the node has left the cluster", ErrStopped))
	}
}

// retry ends the current round of c, which has failed with err. It schedules the next round, if there is one.
func (j *joinCalls) retry(c *joinCall, err error) {
	c.rounds++
	if c.rounds == maxJoinRounds {
		c.fail(err)
		return
	}
	c.joinRound = joinRound{pause: j.jobs.After(time.Duration(c.rounds)*joinPause, func() { c.pause = nil })}
}

// fail ends the call with err.
func (c *joinCall) fail(err error) {
	c.dial = 0
	c.err = err
	c.isFinal = true
}

// hasJoined reports whether the node that responded to the probe of c is in this node's cluster. The descriptor of
// an earlier incarnation does not show that, because the node may have restarted without seeds. Nor does any
// descriptor while this node has no link.
func (j *joinCalls) hasJoined(c *joinCall) bool {
	id := c.peer.NodeID
	if id == 0 {
		return c.via != nil
	}
	incarnation, _ := j.liveness.LiveIncarnation(uint64(id), j.now())
	return incarnation >= c.incarnation && j.liveness.IsAlive(uint64(id)) && j.state.hasLink()
}

// isLinked reports whether the given link, or another one to the given node, is established.
func (j *joinCalls) isLinked(id NodeID, link core.LinkID) bool {
	return slices.ContainsFunc(j.state.links, func(k core.LinkInfo) bool {
		return k.Admitted && !k.Caller && (k.Link == link || id != 0 && NodeID(k.Node) == id)
	})
}

// isLinkedTo reports whether this node already has a link to a target of c. A link to an earlier incarnation of the
// probed node does not count, because it is dead even if it has not timed out yet.
func (j *joinCalls) isLinkedTo(c *joinCall, target wire.Member) bool {
	return target.NodeID != 0 && slices.ContainsFunc(j.state.links, func(k core.LinkInfo) bool {
		isOld := NodeID(k.Node) == c.peer.NodeID && k.Incarnation < c.incarnation
		return k.Admitted && !k.Caller && k.Node == target.NodeID && !isOld
	})
}

// observe runs in each step of the core, after its events have been handled. It records the progress of the pending
// dials. It must not step the core itself, because the outputs of the current step are still in use.
func (j *joinCalls) observe(in *core.Input, out *core.Outputs) {
	for _, c := range j.all {
		switch {
		case c == j.starting:
			if i := slices.IndexFunc(out.Dials, func(d core.Dial) bool { return d.Addr == in.Addrs[0] }); i >= 0 {
				c.dial = out.Dials[i].ID
			}
		case c.dial == 0:
		case in.Kind == core.InDialed && in.Dial == c.dial:
			c.link = in.Link
		case in.Kind == core.InDialFailed && in.Dial == c.dial:
			c.dialFailed(dialError(j.dials.err))
		case c.link == 0 || in.Link != c.link:
		case in.Kind == core.InFrame && in.Frame.Hello != nil:
			j.responded(c, j.links.open[c.link], in.Frame, in.Reason)
		case in.Kind == core.InDown:
			c.dialFailed(handshakeError(j.links.open[c.link]))
		}
	}
}

// dialFailed records that the pending dial has ended without a link. A failed probe ends the call. Otherwise the
// call goes on with the next target.
func (c *joinCall) dialFailed(err error) {
	if c.incarnation == 0 {
		c.fail(err)
		return
	}
	c.dial = 0
	c.err = err
	c.targets = c.targets[1:]
}

// responded handles the Hello in f, which has arrived on k in response to the pending dial of c. If rejection is
// not 0, it is the reason why this node does not admit the sender.
func (j *joinCalls) responded(c *joinCall, k *link, f *wire.Frame, rejection wire.Refusal) {
	h := f.Hello
	peer := Peer{NodeID: NodeID(f.NodeID), Name: k.name, Addr: k.addr, Dialed: true, DialOnly: h.DialOnly}
	if f.Addr.Address != "" {
		peer.Addr = remote.FromWire(f.Addr)
	}
	refused := func(reason error) error {
		return &RefusedError{Peer: peer, Reason: reason, ByPeer: h.Verdict == wire.Refused || h.Verdict == wire.Redirected}
	}

	isProbe := c.incarnation == 0
	isProbed := isProbe && h.Verdict == wire.Refused && h.Refusal == wire.Busy // the regular response to a probe
	switch why := h.Refusal; {
	case rejection != 0:
		c.fail(&RefusedError{Peer: peer, Reason: refusalErrors[rejection]})
	case isProbed && peer.NodeID != 0 && peer.NodeID == j.self():
		c.fail(&RefusedError{Peer: peer, Reason: ErrDuplicateNodeID})
	case isProbed:
		c.dial = 0
		c.peer = peer
		c.incarnation = max(h.Incarnation, 1)
		c.targets = []wire.Member{{NodeID: f.NodeID, Addr: remote.ToWire(c.addr)}}
	case !isProbe && h.Verdict == wire.Admitted && k.refusal == nil:
		c.dial = 0
		c.via = &peer
		if len(c.asked) == 1 && c.targets[0].Addr == remote.ToWire(c.addr) {
			// A load balancer may have chosen another node than the one that responded to the probe.
			c.peer = peer
			c.incarnation = max(h.Incarnation, 1)
		}
	case !isProbe && h.Verdict == wire.Redirected:
		c.dialFailed(refused(errNoSlot))
		c.targets = slices.DeleteFunc(slices.Concat(h.Alternates, c.targets), func(m wire.Member) bool {
			return m.Addr.Address == "" || NodeID(m.NodeID) == j.self() || slices.Contains(c.asked, m.Addr)
		})
	case why == wire.Busy && h.DialOnly:
		c.fail(refused(ErrDialOnly))
	case why == wire.Busy && h.MaxOrigins > 0:
		c.fail(refused(originsError("the peer", h.MaxOrigins)))
	case why == wire.HubFull:
		c.dialFailed(refused(errHubFull))
	case why == wire.Busy, why == wire.DuplicateLink:
		c.dialFailed(refused(errNoSlot))
	case why == wire.Leaving:
		c.dialFailed(refused(fmt.Errorf("%w: the node is leaving", ErrUnreachable)))
	case why == wire.DuplicateNode:
		// The peer knows a newer incarnation of this node's ID. The core has raised its own in response, so the next
		// round succeeds unless another process holds the ID.
		j.retry(c, refused(ErrDuplicateNodeID))
	default:
		c.fail(refused(cmp.Or(k.refusal, ErrMisbehaved)))
	}
}

var errNoSlot = fmt.Errorf("%w: the node has no free connection slot", ErrLimit)

// dialError classifies the error of a failed dial for the caller of Join.
func dialError(err error) error {
	switch {
	case endpoint.IsMismatch(err):
		return fmt.Errorf("%.0w%w: %w", ErrUnauthorized, transport.ErrUnauthorized, err)
	case errors.Is(err, transport.ErrUnauthorized):
		return fmt.Errorf("%.0w%w", ErrUnauthorized, err) // %.0w wraps without printing; err says the same
	case errors.Is(err, ErrLimit):
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnreachable, err)
}

// handshakeError returns the error for the link k, which has closed without a response to this node's Hello.
func handshakeError(k *link) error {
	switch {
	case k.refusal != nil:
		return k.refusal
	case k.closing:
		return dialError(errNoHello)
	}
	return dialError(cmp.Or(k.closeErr, errNoHello))
}
