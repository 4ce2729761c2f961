package core

import "github.com/grapevine-go/grapevine/internal/wire"

// pings asks peers whether they are alive and how far they are, and tells them what this node
// holds.
//
// It measures how far peers are by the round trip of each Hello that this node dials with and, if
// some peers seem to be much farther than others, of pings. Then overlay and trees prefer near
// peers. If all are about equally far, this costs nothing, not even a ping.
type pings struct {
	*env
	last uint64 // ID of the last ping that wanted an answer
}

// ping returns a ping for l, which says what this node holds.
func (p *pings) ping(l *link) wire.Ping {
	l.toldBehind = p.hopsBehind()
	return wire.Ping{Digest: p.store.Digest(), Wall: p.now.Wall / 1e6, HopsBehind: l.toldBehind}
}

// ask queues a ping that wants an answer, and returns its ID.
func (p *pings) ask(l *link) uint64 {
	p.last++
	l.askID, l.askAt = 0, p.now.Mono // until the question is sent: an answer to an earlier one is none to this
	question := p.ping(l)
	question.Ask, question.ID = true, p.last
	l.pings = append(l.pings, question)
	return p.last
}

// answer queues the answer to a ping. same says that both ends hold the same.
func (p *pings) answer(l *link, question *wire.Ping, same bool) {
	answer := p.ping(l)
	answer.ID, answer.Same = question.ID, same
	l.pings = append(l.pings, answer)
	p.links.wake(l)
}

// fullPings is how many signs of life a link sends for each full ping, as long as nothing changes.
const fullPings = 4

// check queues a sign of life. It is a ping if the peer may not know what this node holds, else mostly
// an empty frame. If l has to be measured, the ping asks for an answer.
func (p *pings) check(l *link) {
	if digest := p.store.Digest(); l.shown != digest {
		l.shown, l.shows = digest, 0
	}
	l.shows++
	switch {
	case p.unsure(l):
		p.ask(l)
		question := &l.pings[len(l.pings)-1]
		l.toldFar = p.overlay.IsFar(l.Peer)
		question.Measure, question.Far = true, l.toldFar
	case p.caughtUp && l.shows > 2 && l.shows%fullPings != 0: // it takes two to find a difference, see compareIdle
		l.keepalive = true
	default:
		l.pings = append(l.pings, p.ping(l))
	}
}

// checkAt returns when to check l: after a ping period without a frame, or to measure it, in any
// case.
func (p *pings) checkAt(l *link) int64 {
	if !p.unsure(l) {
		return l.lastSent + p.cfg.Timers.Ping
	}
	return min(l.lastSent, max(l.UpAt, l.askAt)) + p.cfg.Timers.Ping
}

// farLasts is after how many ping periods a far peer is measured again: it may only have been slow.
const farLasts = 30

// unsure reports whether l has to be measured: its distance matters and is not certain, or its peer
// does not know it.
func (p *pings) unsure(l *link) bool {
	if !p.overlay.MayBeApart() {
		return false
	}
	return !l.IsSure() || p.overlay.IsFar(l.Peer) != l.toldFar || l.toldFar && p.now.Mono-l.askAt >= farLasts*p.cfg.Timers.Ping
}

// heard handles what a ping of the peer says of distances: it may be a question or an answer. If it
// answers the last question, heard returns the Mono at which that was sent, else 0.
func (p *pings) heard(l *link, ping *wire.Ping) (asked int64) {
	if ping.Measure {
		l.SaysFar = ping.Far
		if !p.overlay.IsMeasured() {
			p.overlay.SetMeasured()
			p.links.wakeAll()
		}
	}
	if ping.Ask || ping.ID == 0 || ping.ID != l.askID {
		return 0
	}
	l.askID = 0
	l.Trips++
	l.Longest = max(l.Longest, (p.now.Mono-l.askAt)/2)
	p.measured(l, p.now.Mono-l.askAt)
	return l.askAt
}

// measured notes a round trip over l.
func (p *pings) measured(l *link, trip int64) {
	l.Measured(trip)
	p.rescale()
}

// rescale finds out whether some peers are far.
func (p *pings) rescale() {
	p.links.wakeAll() // it changes when links are pinged
	p.overlay.Rescale()
}

// measuring is what a link knows of the way to its peer.
type measuring struct {
	askID   uint64 // ID of the last ping that wants an answer; 0: it has been answered, or is still to be sent
	askAt   int64  // Mono at which that ping was sent
	toldFar bool   // this node has told the peer that it is far
	shown   uint64 // digest of this node at the last sign of life
	shows   int    // signs of life since the digest last changed
}

// maxPings is how many pings may wait for a link to be free. A node needs two at most.
const maxPings = 16

func (c *Core) pingIn(l *link, p *wire.Ping) {
	c.clock.record(l, p.Wall, c.pings.heard(l, p))
	same := p.Digest == c.store.Digest()
	if same {
		l.sameAs = p.Digest
	} else {
		l.shows = 0 // the peer has to see twice what this node holds
	}
	c.catchUp.pingIn(l, p, same)
	switch {
	case p.Ask && len(l.pings) >= maxPings:
		c.refuse(l, wire.Misbehaved) // the peer asks and asks, and takes no answer
	case p.Ask:
		if !p.Measure {
			l.askedAt = c.now.Mono
		}
		if same {
			c.sync.equal(l)
		}
		c.pings.answer(l, p, same)
	case p.ID == 0:
		c.sync.compareIdle(l, p, same)
	case p.ID == l.drainPing:
		c.departure.confirmed(l)
	case p.ID == l.compareID:
		c.sync.answered(l, p.Same)
	}
}
