package core

import (
	"math"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A full node keeps its links. It passes on infos for whose keys it has no room, and names them in an event.
// It counts as one that has not caught up, see env.hopsBehind. Once there is room, it asks its peers for what
// it lacks.

const (
	maxRelayBytes  = 16 << 20 // of infos that pass at one time, at most
	refillPings    = 4        // ping periods between two questions: a link that is silent for so long has ended
	maxRefillPings = 32       // the longest pause between two rounds: it doubles while something lacks
)

// passage is what passes through a full node.
type relay struct {
	*env
	trees *trees
	infos []relayedKey // in the order in which their keys came

	askedAt int64           // Mono of the last question for what the node lacks
	relayed int             // keys that have passed since then
	backoff int64           // before the next round, in ping periods
	asked   map[LinkID]bool // links that were asked in this round; nil: there is none
}

// passing is a key whose infos pass.
type relayedKey struct {
	key *store.Key
	at  int64 // Mono at which it came
}

// due lets infos go that have had the time to pass, and asks a peer for what the node lacks if there is room.
func (p *relay) due() {
	gone := 0
	until := p.now.Mono - p.cfg.Timers.Ping
	for gone < len(p.infos) && (p.store.PassingBytes > maxRelayBytes || p.infos[gone].at <= until) {
		if k := p.infos[gone].key; p.store.Passing(k.Name()) == k { // else there was room for a later write
			p.store.DropPassing(k)
		}
		gone++
	}
	if gone > 0 {
		clear(p.infos[:gone])
		p.infos = p.infos[gone:]
	}
	if !p.store.LacksAny() {
		if len(p.infos) == 0 {
			p.backoff, p.asked = 0, nil
		}
		return
	}
	room := p.cfg.Limits.capacity() - p.store.Filled()
	if room <= 0 {
		p.asked = nil
		return
	}
	pause := int64(refillPings)
	if p.asked == nil && room < p.relayed { // the answer would bring what there is no room for, once more
		pause = max(pause, p.backoff)
	}
	if p.askedAt == 0 || p.now.Mono-p.askedAt >= pause*p.cfg.Timers.Ping {
		p.refill()
	}
}

// refill asks the next peer for what the node lacks. Once all were asked in vain, nobody has it any more.
func (p *relay) refill() {
	var to *link
	peers := 0
	for _, l := range p.links.all {
		if l.phase == linked && !l.IsLeaf {
			if peers++; !p.asked[l.id] {
				to = l
			}
		}
	}
	if peers == 0 {
		return
	}
	for o := range p.trees.allOrigins() {
		switch _, lacks := o.LacksFrom(); {
		case !lacks:
		case to == nil:
			p.store.FillLack(o.Origin, 0, math.MaxUint64)
		default:
			to.queueRequest(o)
		}
	}
	if to == nil {
		p.asked = nil
		return
	}
	if p.asked == nil {
		p.asked = map[LinkID]bool{}
		p.backoff = min(max(2*p.backoff, refillPings), maxRefillPings)
	}
	p.asked[to.id], p.askedAt, p.relayed = true, p.now.Mono, 0
	p.links.wake(to)
}

// pass holds an info for which there is no room until the peers have it: see passing.go.
func (c *Core) relayInfo(in *wire.Info, rec *Record, o *origin, l *link) {
	if in.Seq > o.Covered { // else it has come again, since there was room for others
		c.event(Event{Kind: InfoRefused, Link: l.id, Node: in.Node, Refusal: wire.Busy, Text: in.Key()})
	}
	p := &c.relay
	if k, isNew := c.store.PutPassing(rec, o.Origin); isNew {
		p.infos = append(p.infos, relayedKey{k, c.now.Mono})
		p.relayed++
	}
}

// restartRound x
func (p *relay) restartRound() { p.asked = nil }
