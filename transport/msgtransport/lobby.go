package msgtransport

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/plugin"
)

// This file has the messages by which the nodes that dial the address "*" find each other. See "The lobby" in DESIGN.md.
const (
	// lobbyInbox is the inbox that those nodes share.
	lobbyInbox = "_any_"

	// A listener remembers the last maxRecent nodes that it has heard from, for recentFor, which exceeds the longest time between
	// two beacons.
	maxRecent = 16
	recentFor = 30 * time.Second

	// avoidFor is how long the lobby keeps avoiding the nodes that the latest dial was told to avoid.
	avoidFor = 30 * time.Second

	// Anyone can guess the name of the lobby, so a listener responds to one message in each replyInterval, after a burst of replyBurst.
	replyInterval = 50 * time.Millisecond
	replyBurst    = 200

	// heardInterval is the least time between two calls of plugin.Search.Heard.
	heardInterval = 50 * time.Millisecond
)

// A lobby is a node's use of the shared inbox. It exists from the first dial of "*". The endpoint's mutex guards the fields that
// change, and the callers of all methods hold it unless a comment says otherwise.
type lobby struct {
	e  *endpoint
	id end // has the serial zero, which no stream has

	node       plugin.Search // of the latest dial
	avoidUntil instant       // when node.Avoid expires

	searches []*search // the dials that are waiting for an answer
	last     string    // the node that the previous search has found
	isAlone  bool      // whether a search has found no other node, and the listener has not heard one since

	schedule
	listener *listener // nil unless this node listens, or is connecting in order to
	attempts listenAttempts

	recent  []sighting // oldest first
	replyAt instant    // when the listener's responses so far would have ended at one in each replyInterval
	heardAt instant    // when the next call of node.Heard is allowed
}

// A sighting is a node that has sent a beacon or an answer.
type sighting struct {
	name string
	id   end
	at   instant
}

func newLobby(e *endpoint, now instant) *lobby {
	l := &lobby{e: e, id: end{run: e.run}}
	l.beaconAt, l.surveyAt, l.callAt = now+l.beaconPause(), never, never
	l.timer = time.AfterFunc(l.beaconAt-now, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		l.update(e.now())
	})
	return l
}

// announce publishes a beacon to the lobby. A call is a beacon that asks the listeners to answer.
func (l *lobby) announce(isCall bool) {
	m := message{kind: kindPing, isUrgent: isCall, isHidden: l.node.IsHidden, from: l.id, name: l.e.name}
	if s := l.e.session; len(s.queue) < maxQueued {
		s.push(outgoing{inbox: lobbyInbox, data: m.encode(), kind: m.kind, isLobby: true})
	}
}

// hear handles a beacon that has arrived in the lobby. It may be old or forged, so it never ends a search.
func (l *lobby) hear(m *message, now instant) {
	li, isOwn := l.listener, m.from.run == l.e.run
	li.heardAt, li.unheard, l.unanswered, l.isInDoubt = now, 0, 0, false
	if isOwn {
		li.hasEcho, l.attempts.failures, l.attempts.err = true, 0, nil
		return
	}

	sender := sighting{name: string(m.name), id: end{run: m.from.run}, at: now}
	if sender.name == l.e.addr.String() {
		return // from an earlier process of this node, or from one that uses its name by mistake
	}
	if m.isUrgent && l.mayReply(now) {
		if !l.node.IsHidden {
			l.answer(sender, true)
		}
		// The caller may have been refused by this node. In a flood, the recent nodes are probably made up.
		other, ok := l.pick(now, func(name string) bool { return name != sender.name })
		if ok && l.replyAt-now < replyBurst*replyInterval/2 {
			l.check(other, sender)
		}
	}
	if m.isHidden {
		return
	}
	l.remember(sender)
	if len(l.searches) > 0 && l.mayReply(now) {
		l.check(sender, l.self())
	}
	if !m.isUrgent && now >= l.heardAt { // the sender of a call is about to dial anyway
		l.heardAt = now + heardInterval
		l.node.Heard(sender.name)
	}
}

// receive handles a check or an answer that has arrived in the node's own inbox. Only a subscriber of the lobby knows its run.
func (l *lobby) receive(m *message, now instant) {
	sender := sighting{name: string(m.name), id: end{run: m.from.run}, at: now}
	switch {
	case m.kind == kindAck && !l.node.IsHidden:
		l.answer(sender, false)
	case m.kind == kindReset:
		l.remember(sender)
		for _, s := range l.searches {
			s.offer(sender.name)
		}
		if li := l.listener; m.isListening && li != nil && li.trial.isDeciding() {
			li.trial.hasRival = true
		}
		if m.isListening && !l.avoids(sender.name, now) {
			l.listenerAnswered(sender)
		}
	}
}

// listenerAnswered records that another node listens. Of two listeners, the one with the lower run stays. Once this one has
// connected, it gives way only after it has heard itself, because its connection may have displaced the other one since that answer.
func (l *lobby) listenerAnswered(other sighting) {
	l.unanswered, l.isInDoubt, l.attempts.failures = 0, false, 0
	if len(l.searches) == 0 && (l.listener != nil || l.node.IsRoutine) {
		l.node.Heard(other.name)
	}
	li, isOutranked := l.listener, other.id.run < l.id.run || l.node.IsHidden
	if li != nil && (!li.hasDialed || isOutranked && li.hasEcho && !li.trial.isDeciding()) {
		l.stopListening()
	}
}

// answer tells a node that this one is there.
func (l *lobby) answer(to sighting, isListening bool) {
	l.reply(to.name, &message{kind: kindReset, isListening: isListening, to: to.id, from: l.id, name: l.e.name})
}

// check asks a node to answer to asker, which is this node or the sender of a call.
func (l *lobby) check(node, asker sighting) {
	l.reply(node.name, &message{kind: kindAck, to: node.id, from: asker.id, name: []byte(asker.name)})
}

func (l *lobby) reply(inbox string, m *message) {
	l.e.session.pushReply(outgoing{inbox: inbox, data: m.encode(), kind: m.kind, isLobby: true})
}

// mayReply reports whether the listener may respond to another message, and if so counts that.
func (l *lobby) mayReply(now instant) bool {
	if l.replyAt-now >= replyBurst*replyInterval {
		return false
	}
	l.replyAt = max(l.replyAt, now) + replyInterval
	return true
}

func (l *lobby) self() sighting { return sighting{name: l.e.addr.String(), id: l.id} }

func (l *lobby) avoids(name string, now instant) bool {
	return now < l.avoidUntil && slices.Contains(l.node.Avoid, name)
}

func (l *lobby) remember(node sighting) {
	l.isAlone = false
	l.recent = slices.DeleteFunc(l.recent, func(s sighting) bool { return s.name == node.name })
	if len(l.recent) == maxRecent {
		l.recent = slices.Delete(l.recent, 0, 1)
	}
	l.recent = append(l.recent, node)
}

// pick returns a random recent node whose name is wanted.
func (l *lobby) pick(now instant, isWanted func(name string) bool) (picked sighting, ok bool) {
	n := 0
	for _, s := range l.recent {
		if now-s.at >= recentFor || !isWanted(s.name) {
			continue
		}
		n++
		if l.e.random.N(n) == 0 {
			picked = s
		}
	}
	return picked, n > 0
}
