package gossip

import (
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// memberLog logs one line when another member joins, restarts, fails, recovers, leaves or is removed. It follows
// the same entries as package members, so the log agrees with the member list. Only the event loop may use it.
//
// The lines are not rate-limited, because each is about one change of one member, and an operator who reads the log
// of a deploy needs all of them.
type memberLog struct {
	loopEnv
	liveness     *liveness.Tracker
	attempts     *attempts
	descriptorOf func(NodeID) (*NodeDescriptor, error)

	all map[NodeID]*loggedMember // the other members that have a live descriptor; empty without a Logger
}

// A loggedMember is what memberLog remembers about a member until its descriptor is deleted or expires.
type loggedMember struct {
	descriptor *core.Record // the latest one, which the store no longer has when the member's last line is logged
	failTimer  *jobs.Timer  // fires when a suspicion of the descriptor times out; may be nil
	suspected  bool         // this node has published such a suspicion
	failed     bool         // such a suspicion has timed out
}

func (m *loggedMember) peer() Peer {
	d := syskeys.DecodeDescriptor([]byte(m.descriptor.Value()))
	return Peer{
		NodeID:   NodeID(d.GetNodeId()),
		Name:     remote.SanitizeName(d.GetName()),
		Addr:     remote.FromWire(remote.DescriptorAddr(d)),
		DialOnly: d.GetDialOnly(),
	}
}

func (m *memberLog) logChange(level slog.Level, text string, member *loggedMember) {
	m.log.Report(nodelog.Event{Level: level, Text: text, Peer: member.peer().logged(), Unlimited: true})
}

// isNews reports whether rec describes a change that happened while this node was running, as opposed to the state
// that the node found when it joined. A record that arrives after that is news however old it is, as after a partition.
func (m *memberLog) isNews(rec *core.Record) bool {
	return rec.Born >= m.startedAt.Load() || rec.Taken > m.joinedAt.Load()
}

// descriptorChanged handles a change to the descriptor of the member id.
func (m *memberLog) descriptorChanged(id NodeID, c core.Change) {
	if m.cfg.Logger == nil {
		return
	}
	if c.Kind == core.Deleted || c.Kind == core.Expired {
		m.remove(id, c)
		return
	}

	rec := c.Record
	d := syskeys.DecodeDescriptor([]byte(rec.Value()))
	if id == 0 || id == m.self() || NodeID(rec.Node) != id || NodeID(d.GetNodeId()) != id {
		return
	}

	member := &loggedMember{descriptor: rec}
	switch old := m.all[id]; {
	case old == nil:
		if m.isNews(rec) {
			m.logChange(slog.LevelInfo, "member joined", member)
		}
	case old.descriptor.Stamp().Wall == rec.Stamp().Wall && old.descriptor.Incarnation == rec.Incarnation:
		return
	default:
		old.failTimer.Stop()
		if old.descriptor.Incarnation != rec.Incarnation && m.isNews(rec) {
			m.logChange(slog.LevelInfo, "member restarted", member)
		}
		if old.suspected || old.failed {
			m.logChange(slog.LevelInfo, "member recovered", member)
		}
	}

	m.all[id] = member
	m.checkFailed(member) // a suspicion can arrive before the descriptor that it refers to
}

// remove logs that the descriptor of the member id has been deleted or has expired, and forgets the member.
func (m *memberLog) remove(id NodeID, c core.Change) {
	member := m.all[id]
	if member == nil {
		return
	}
	member.failTimer.Stop()
	delete(m.all, id)

	switch {
	case c.Kind == core.Expired:
		if !member.failed {
			m.logChange(slog.LevelWarn, "member failed", member)
		}
		m.logChange(slog.LevelInfo, "member removed: its descriptor expired", member)
	case !m.isNews(c.Record):
	case NodeID(c.Record.Node) == id:
		m.logChange(slog.LevelInfo, "member left", member)
	default:
		m.logChange(slog.LevelInfo, "member removed: another node deleted its descriptor", member)
	}
}

// suspicionChanged handles a change to the suspicion under key. It must be called after
// liveness.Tracker.SuspicionChanged.
func (m *memberLog) suspicionChanged(key string) {
	if id, _, ok := syskeys.ParseSuspicion(key); ok && m.all[NodeID(id)] != nil {
		m.checkFailed(m.all[NodeID(id)])
	}
}

// checkFailed logs the member's failure if a suspicion of its descriptor has timed out since this node started, or sets
// a timer if the timeout is still to come.
func (m *memberLog) checkFailed(member *loggedMember) {
	member.failTimer.Stop()
	at, isSuspected := m.liveness.FailsAt(member.descriptor)
	if !isSuspected || member.failed {
		return
	}

	now := m.now().Mono
	if now < at {
		member.failTimer = m.jobs.After(time.Duration(at-now), func() { m.checkFailed(member) })
		return
	}

	member.failed = true
	if at >= m.startedAt.Load() {
		m.logChange(slog.LevelWarn, "member failed", member)
	}
}

// suspected logs that this node has published a suspicion of a member. Other nodes do not log the suspicion, because
// only this node knows why the member could not be reached.
func (m *memberLog) suspected(peer Peer) {
	text := "member suspected: the link was lost and its address does not respond"
	err := m.attempts.last(peer.Addr)
	if d, _ := m.descriptorOf(peer.NodeID); d.GetDialOnly() {
		text = "member suspected: it is dial-only and has not reconnected to a hub"
		err = nil
		peer.DialOnly = true
	} else if err != nil && !unreachable(err) {
		text = "member suspected: the link was lost and reconnecting failed"
	}
	m.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: text, Peer: peer.logged(), Err: err, Unlimited: true})
	if member := m.all[peer.NodeID]; member != nil {
		member.suspected = true
	}
}
