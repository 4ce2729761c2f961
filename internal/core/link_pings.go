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
	catchUp *catchUp
	last    uint64 // ID of the last ping that wanted an answer
}

// ping returns a ping for l, which says what this node holds.
func (p *pings) ping(l *link) wire.Ping {
	return wire.Ping{Digest: p.store.Digest(), Wall: p.now.Wall / 1e6, HopsBehind: p.catchUp.report(l)}
}

// request x
func (p *pings) request(l *link) wire.Ping {
	p.last++
	l.ping.askID, l.ping.askAt = 0, p.now.Mono // x
	request := p.ping(l)
	request.Ask, request.ID = true, p.last
	return request
}

// ask x
func (p *pings) ask(l *link) uint64 {
	l.out.queuePing(p.request(l))
	return p.last
}

// sent x
func (p *pings) sent(l *link, ping *wire.Ping) {
	if ping.Ask && ping.Holds.NodeID == 0 {
		l.ping.askID, l.ping.askAt = ping.ID, p.now.Mono
	}
}

// answer queues the answer to a ping. same says that both ends hold the same.
func (p *pings) answer(l *link, request *wire.Ping, same bool) {
	answer := p.ping(l)
	answer.ID, answer.Same = request.ID, same
	l.out.queuePing(answer)
	p.links.wake(l)
}

// fullPings is how many signs of life a link sends for each full ping, as long as nothing changes.
const fullPings = 4

// check queues a sign of life. It is a ping if the peer may not know what this node holds, else mostly
// an empty frame. If l has to be measured, the ping asks for an answer.
func (p *pings) heartbeat(l *link) {
	if digest := p.store.Digest(); l.ping.digest != digest {
		l.ping.digest, l.ping.heartbeats = digest, 0
	}
	l.ping.heartbeats++
	switch {
	case p.needsMeasuring(l):
		request := p.request(l)
		l.ping.toldFar = p.overlay.IsFar(l.Peer)
		request.Measure, request.Far = true, l.ping.toldFar
		l.out.queuePing(request)
	case p.catchUp.done && l.ping.heartbeats > 2 && l.ping.heartbeats%fullPings != 0: // it takes two to find a difference, see compareIdle
		l.out.queueKeepalive()
	default:
		l.out.queuePing(p.ping(l))
	}
}

// checkAt returns when to check l: after a ping period without a frame, or to measure it, in any
// case.
func (p *pings) heartbeatAt(l *link) int64 {
	if !p.needsMeasuring(l) {
		return l.out.lastSent + p.cfg.Timers.Ping
	}
	return min(l.out.lastSent, max(l.UpAt, l.ping.askAt)) + p.cfg.Timers.Ping
}

// farLasts is after how many ping periods a far peer is measured again: it may only have been slow.
const remeasurePings = 30

// unsure reports whether l has to be measured: its distance matters and is not certain, or its peer
// does not know it.
func (p *pings) needsMeasuring(l *link) bool {
	if !p.overlay.MayBeApart() {
		return false
	}
	return !l.IsSure() || p.overlay.IsFar(l.Peer) != l.ping.toldFar || l.ping.toldFar && p.now.Mono-l.ping.askAt >= remeasurePings*p.cfg.Timers.Ping
}

// heard handles what a ping of the peer says of distances: it may be a question or an answer. If it
// answers the last question, heard returns the Mono at which that was sent, else 0.
func (p *pings) heard(l *link, ping *wire.Ping, same bool) (asked int64) {
	if !same {
		l.ping.heartbeats = 0 // x
	}
	if ping.Measure {
		l.SaysFar = ping.Far
		if !p.overlay.IsMeasured() {
			p.overlay.SetMeasured()
			p.links.wakeAll()
		}
	}
	if ping.Ask || ping.ID == 0 || ping.ID != l.ping.askID {
		return 0
	}
	l.ping.askID = 0
	l.Trips++
	l.Longest = max(l.Longest, (p.now.Mono-l.ping.askAt)/2)
	p.measured(l, p.now.Mono-l.ping.askAt)
	return l.ping.askAt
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
type pingState struct {
	askID      uint64 // ID of the last ping that wants an answer; 0: it has been answered, or is still to be sent
	askAt      int64  // Mono at which that ping was sent
	toldFar    bool   // this node has told the peer that it is far
	digest     uint64 // digest of this node at the last sign of life
	heartbeats int    // signs of life since the digest last changed
}

// maxPings is how many pings may wait for a link to be free. A node needs two at most.
const maxPings = 16

func (c *Core) pingIn(l *link, p *wire.Ping) {
	same := p.Digest == c.store.Digest()
	c.clock.record(l, p.Wall, c.pings.heard(l, p, same))
	c.catchUp.pingIn(l, p, same)
	if p.Ask && len(l.out.pings) >= maxPings {
		c.refuse(l, wire.Misbehaved) // x
		return
	}
	c.sync.pingIn(l, p, same)
	if p.Ask {
		c.pings.answer(l, p, same)
	} else if p.ID != 0 && p.ID == l.drain.pingID {
		c.departure.confirmed(l)
	}
}
