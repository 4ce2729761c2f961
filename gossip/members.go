package gossip

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// isAlive reports whether a node has a descriptor, and nobody suspects it.
func (g *Gossip) isAlive(id NodeID) bool {
	incarnation, until := g.liveIncarnation(id, g.now())
	return incarnation != 0 && until == math.MaxInt64
}

// liveIncarnation returns the incarnation of a node as long as that has neither left nor failed, else 0.
// until is the Mono from which it counts as failed, math.MaxInt64 if nobody suspects it.
func (g *Gossip) liveIncarnation(id NodeID, now core.Now) (incarnation uint64, until int64) {
	rec := g.records.Get(MakeNodeIDKey(id))
	if !readindex.IsLive(rec, now.Mono) {
		return 0, math.MaxInt64
	}
	at, isSuspected := g.failsAt.Load(syskeys.Suspicion(rec.Node, rec.Stamp.Wall))
	switch {
	case !isSuspected:
		return rec.Incarnation, math.MaxInt64
	case at.(int64) <= now.Mono:
		return 0, math.MaxInt64
	}
	return rec.Incarnation, at.(int64)
}

// suspicionChanged notes when the suspected node counts as failed. A later suspicion of the same descriptor,
// as that of another part of the network, gives it no more time: package members has the same rule.
func (g *Gossip) suspicionChanged(c core.Change) {
	rec := c.Record
	timeout, ok := syskeys.RefutationTimeout(rec.Value())
	switch {
	case rec.State != wire.Live:
		g.failsAt.Delete(rec.Key())
	case !ok:
	case rec.Taken > g.joinedAt.Load():
		g.failsAt.LoadOrStore(rec.Key(), rec.Taken+timeout)
	default: // it came while this node joined
		g.failsAt.LoadOrStore(rec.Key(), rec.Born+timeout)
	}
}

// markReachable notes that a node answers, or has another address.
func (g *Gossip) markReachable(id NodeID) { g.unreachable.Delete(id) }

// unreachableMembers lists the live members that cannot be dialled, by ID.
func (g *Gossip) unreachableMembers() (all []Attempt) {
	for _, a := range g.unreachable.Range {
		if a := a.(Attempt); g.isAlive(a.Node) {
			all = append(all, a)
		}
	}
	slices.SortFunc(all, func(a, b Attempt) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

// Nobody can dial a member whose port is blocked, or whose address or certificate is wrong. It still has the
// links that it dials itself, so all looks well until too many members are like that. A node that cannot dial
// a live member therefore tries again, and then lists the member in Status.Unreachable.

// reachDelay is the time until the second try: by then, a member that has failed is suspected. recheckDelay
// is the time between further tries.
const reachDelay, recheckDelay = 10 * time.Second, time.Minute

// reachability finds live members that cannot be dialled at their address. It belongs to the loop.
type reachability struct {
	*loop
	checking map[NodeID]bool // members that dial will dial
}

// advertises reports whether a peer is a live member, and has not moved to another address.
func (r *reachability) advertises(peer Peer) bool {
	addr, err := r.g.GetNodeIDAddress(peer.NodeID)
	return err == nil && addr == peer.Addr && r.g.isAlive(peer.NodeID)
}

// check dials a peer again that could not be dialled. to is the address that it advertises, with the server
// name.
func (r *reachability) check(peer Peer, to transport.Addr) {
	if peer.NodeID != 0 && !r.checking[peer.NodeID] && r.advertises(peer) {
		r.checking[peer.NodeID] = true
		r.after(reachDelay, func() { r.dial(peer, to, false) })
	}
}

// dial dials a peer, and goes on with that for as long as it fails. listed says whether Status.Unreachable
// has the peer.
func (r *reachability) dial(peer Peer, to transport.Addr, listed bool) {
	g := r.g
	advertises := r.advertises(peer)
	if !advertises {
		g.markReachable(peer.NodeID)
	}
	if _, stillListed := g.unreachable.Load(peer.NodeID); stillListed != listed || !advertises { // linked, moved or gone
		delete(r.checking, peer.NodeID)
		return
	}
	ctx, cancel := g.withTimeout(r.ctx, g.cfg.Timers.Dial)
	expired := false
	r.background("dial "+peer.Addr.String(), func() error {
		defer cancel()
		conn, err := g.cfg.Transport.Dial(ctx, to)
		if err == nil {
			closeLink(conn)
		}
		expired = err != nil && ctx.Err() != nil
		return err
	}, func(err error) {
		text := "live member does not respond at its advertised address"
		switch {
		case !r.advertises(peer), !expired && !wrongAddress(err) && !unreachable(err):
			g.markReachable(peer.NodeID) // it has moved, or answers, or the error says nothing of it
			delete(r.checking, peer.NodeID)
			return
		case expired:
			err = fmt.Errorf("timed out after %v", g.cfg.Timers.Dial)
		case wrongAddress(err):
			text = "live member advertises an address that cannot be dialed"
		}
		g.unreachable.Store(peer.NodeID, Attempt{Node: peer.NodeID, Addr: peer.Addr,
			At: time.Unix(0, g.now().Wall), Why: reasonText(err), Err: err})
		if !listed {
			g.report(logEvent{level: slog.LevelWarn, text: text, peer: peer, err: err, unlimited: true})
		}
		r.after(recheckDelay, func() { r.dial(peer, to, true) })
	})
}

// suspects has the log tell what becomes of members that this node suspects of having failed. It belongs to
// the loop.
type suspects struct {
	*loop
	all map[NodeID]suspect
}

type suspect struct {
	peer      Peer
	failTimer *loopTimer // due when the member counts as failed
}

// add logs that this node suspects a member. If the member does not refute that in time, add logs that the
// member failed.
func (s *suspects) add(peer Peer) {
	text := "member suspected: the link was lost and its address does not respond"
	err := s.attempts.last(peer.Addr)
	if err != nil && !unreachable(err) {
		text = "member suspected: the link was lost and reconnecting failed"
	}
	s.report(logEvent{level: slog.LevelWarn, text: text, peer: peer, err: err, unlimited: true})
	if s.g.cfg.Logger == nil {
		return
	}
	s.all[peer.NodeID].failTimer.stop()
	now := s.g.now()
	_, until := s.g.liveIncarnation(peer.NodeID, now)
	s.all[peer.NodeID] = suspect{peer, s.after(time.Duration(until-now.Mono), func() {
		s.report(logEvent{level: slog.LevelWarn, text: "member failed", peer: peer, unlimited: true})
	})}
}

// note logs the end of a suspicion when the descriptor of a suspect changes.
func (s *suspects) note(id NodeID, c core.Change) {
	old, isSuspect := s.all[id]
	if !isSuspect {
		return
	}
	old.failTimer.stop()
	delete(s.all, id)
	e := logEvent{level: slog.LevelInfo, text: "member recovered", peer: old.peer, unlimited: true}
	switch {
	case c.Kind == core.Expired:
		e.text = "member removed: its descriptor expired"
	case c.Kind == core.Deleted && NodeID(c.Record.Node) == id:
		e.text = "member left"
	case c.Kind == core.Deleted:
		e.text = "member removed: another node deleted its descriptor"
	}
	s.report(e)
}

// memberAddresses knows the addresses that live members advertise, and finds members with the same one.
// Others can reach at most one of them there. It belongs to the loop.
type memberAddresses struct {
	*loop
	members   map[NodeID]struct{} // those with a live descriptor
	scheduled bool                // the check is due

	// shared has the addresses that were shared at the last check. The value says whether that was logged.
	shared map[wire.Addr]bool
}

// addressCheckDelay is the time from a change of descriptors to the check, and between two checks
// of a shared address. It is longer than it takes to suspect a node that has started again at its
// address with another ID.
const addressCheckDelay = 10 * time.Second

// maxLoggedNodes is how many members one log line names.
const maxLoggedNodes = 8

// note notes a change of the descriptor of a node.
func (m *memberAddresses) note(id NodeID, kind core.ChangeKind) {
	if kind == core.Deleted || kind == core.Expired {
		delete(m.members, id)
		return
	}
	m.members[id] = struct{}{}
	if kind != core.Refreshed && m.g.cfg.Logger != nil {
		m.schedule()
	}
}

func (m *memberAddresses) schedule() {
	if !m.scheduled {
		m.scheduled = true
		m.after(addressCheckDelay, m.check)
	}
}

// check logs each address that was also shared at the last check, once.
func (m *memberAddresses) check() {
	m.scheduled = false
	byAddr, previous := m.all(), m.shared
	m.shared = map[wire.Addr]bool{}
	var shared []wire.Addr
	for addr, ids := range byAddr {
		warned, wasShared := previous[addr]
		if len(ids) < 2 {
			if warned { // a suspect that answers may share it again
				m.shared[addr] = true
			}
			continue
		}
		m.shared[addr] = wasShared
		if !wasShared {
			m.schedule()
		} else if !warned {
			shared = append(shared, addr)
		}
	}
	slices.SortFunc(shared, compareAddrs)
	for _, addr := range shared {
		ids := byAddr[addr]
		slices.Sort(ids)
		logged := ids[:min(len(ids), maxLoggedNodes)]
		args := []any{"addr", addr.Address, "nodes", logged}
		if names := m.g.nodeNames(logged); names != nil {
			args = append(args, "names", names)
		}
		m.report(logEvent{level: slog.LevelWarn, text: "members advertise the same address",
			unlimited: true, args: append(args, "count", len(ids))})
	}
}

// all returns the addresses that live members advertise, with the IDs of these.
func (m *memberAddresses) all() map[wire.Addr][]NodeID {
	now := m.g.now().Mono
	byAddr := make(map[wire.Addr][]NodeID)
	for id := range m.members {
		rec := m.g.records.Get(MakeNodeIDKey(id))
		if !readindex.IsLive(rec, now) || NodeID(rec.Node) != id || !m.g.isAlive(id) {
			continue
		}
		d := syskeys.DecodeDescriptor([]byte(rec.Value()))
		if addr := descriptorAddr(d); addr.Address != "" && d.GetNodeId() == rec.Node {
			byAddr[addr] = append(byAddr[addr], id)
		}
	}
	return byAddr
}

// sorted returns the addresses of all members.
func (m *memberAddresses) sorted() []wire.Addr {
	return slices.SortedFunc(maps.Keys(m.all()), compareAddrs)
}
