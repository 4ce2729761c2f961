package overlay

import "github.com/grapevine-go/grapevine/internal/wire"

// Start is called when the node may dial.
func (o *Overlay) Start() {
	if len(o.seeds) == 0 && o.resolveAt == 0 {
		o.resolveAt = max(o.now, 1)
	}
}

// Stop has the node dial nobody any more.
func (o *Overlay) Stop() { o.stopped = true }

// Next returns when Due has something to do.
func (o *Overlay) Next() int64 {
	at := int64(Never)
	if o.resolveAt != 0 && !o.resolving {
		at = o.resolveAt
	}
	if o.joinAt != 0 {
		at = min(at, o.joinAt)
	}
	if o.maintainAt != 0 {
		at = min(at, o.maintainAt)
	}
	return at
}

// Due does what is due, and reports whether the resolvers are to be asked. It returns the peers of
// which one is to go, see [Overlay.Shed]; none has to if all are busy.
func (o *Overlay) Due() (resolve bool, spare []*Peer) {
	if o.resolveAt != 0 && o.now >= o.resolveAt && !o.resolving {
		o.resolveAt, o.resolving, resolve = 0, true, true
	}
	if o.joinAt != 0 && o.now >= o.joinAt || o.waitsForSeed() {
		o.joinAt = 0
		o.join()
	}
	if o.maintainAt != 0 && o.now >= o.maintainAt {
		o.maintainAt = 0
		spare = o.maintain()
	}
	return resolve, spare
}

// maintain dials the links that are missing: the successor in the ring first, then half of the
// chords, since other nodes dial the rest. It returns the peers of which one may go, if there are
// too many.
func (o *Overlay) maintain() (spare []*Peer) {
	latency, has := o.Latency(), o.Degree()
	if has == 0 && o.joinAt == 0 {
		o.join()
	}
	if o.self == 0 || o.members.n == 0 {
		if o.members.n == 0 && o.joined {
			o.probeSeeds() // leaves may have linked to each other only
		}
		o.maintainIn(o.idleInterval())
		return nil
	}
	if quiet := o.lastNew + o.quietPeriod(); o.now < quiet && o.now < o.firstNew+20*latency {
		o.maintainIn(quiet - o.now)
		return nil
	}
	o.firstNew = o.now
	o.dialSuccessor()
	o.probeSeeds()
	o.dialLost()
	o.dialChords(has)
	o.probeDistance()
	o.maintainIn(o.idleInterval())
	return o.tooMany()
}

// idlePause returns after how long the overlay is looked over if nothing happens: about a tick, or a ping
// period if that is longer.
func (o *Overlay) idleInterval() int64 { return max(tick, o.cfg.Ping) + o.rng.Int64N(tick/2) }

// ringSearch is among how many members after the first one that can be dialled a linked one still counts
// as the successor.
const ringSearch = 8

// dialSuccessor dials the first member after this node in the ring that can be reached, unless it
// is linked.
func (o *Overlay) dialSuccessor() {
	var better *member
	passed := 0
	for m := range o.members.from(o.members.after(o.self)) {
		if p := o.Linked(m.Node); p != nil {
			isRing := p.IsDialed && p.Reason == wire.Ring
			if better != nil && (!isRing || o.now-better.since >= settleTime) {
				o.Dial(better.dial(wire.Ring))
			}
			return
		}
		if m.IsLost {
			continue
		}
		if o.IsDialing(m.Addr) {
			return
		}
		if better == nil && o.mayDial(m.Addr) && !o.isReplaced(m) {
			better = m
		}
		if passed++; better != nil && passed > ringSearch {
			break
		}
	}
	if better != nil {
		o.Dial(better.dial(wire.Ring))
	}
}

// dialChords dials half of the chords that a node lacks, given how many links it has.
func (o *Overlay) dialChords(has int) {
	want := min(degreeOf(o.Size()), o.Size()-1)
	_, hopeful := o.countDials()
	need := want - has - hopeful
	if need > 1 {
		need = (need + 1) / 2
		o.maintainIn(3*o.Latency() + o.rng.Int64N(o.Latency()))
	}
	if n, _ := o.farLinks(); n >= farKept && o.rng.IntN(2) == 0 {
		need -= o.dialNear(need)
	}
	for tries := 8 * want; need > 0 && tries > 0; tries-- {
		m := o.members.at(o.rng.IntN(o.members.n))
		if !o.mayDialChord(m) {
			continue
		}
		if !o.Dial(m.dial(wire.Chord)) {
			break
		}
		need--
	}
}

// How many lost members all nodes together dial in a tick, and for how long.
const (
	minLostDials    = 12
	maxLostDials    = 96
	lostFullRateFor = 300e9  // for how long they are dialled that often
	lostDialFor     = 3600e9 // for how long they are dialled at all, unless the resolvers name them
)

// dialLost dials a lost member now and then: the network may have been in two parts, and may be one
// again. All nodes together dial as many in a tick as there are, within bounds. Where many are
// gone, they are likely to be together, and the first one found brings the others. After lostSoon,
// nodes dial them less and less often. An address that the resolvers have dropped may be a
// stranger's by now, and at that of a linked peer, only this peer would answer.
func (o *Overlay) dialLost() {
	if o.lost == 0 || o.rng.IntN(o.Size()) >= min(max(o.lost, minLostDials), maxLostDials) {
		return
	}
	var taken map[wire.Addr]bool // by live members; made once, since any number of the lost may be replaced
	for m := range o.members.from(o.rng.IntN(o.members.n)) {
		age := o.now - m.lostChangedAt
		if !m.IsLost || age > lostDialFor || o.Linked(m.Node) != nil || o.IsDialing(m.Addr) || !o.mayDial(m.Addr) || o.isDropped(m.Addr) || o.isLinked(m.Addr) {
			continue
		}
		if age > lostFullRateFor && o.rng.Int64N(age) > lostFullRateFor {
			return
		}
		if taken == nil {
			taken = make(map[wire.Addr]bool, o.Size())
			for x := range o.members.all() {
				if !x.IsLost {
					taken[x.Addr] = true
				}
			}
		}
		if !taken[m.Addr] {
			o.Dial(m.dial(wire.Heal))
			return
		}
	}
}

// Admitted is called when a link has come up.
func (o *Overlay) Admitted() {
	o.redirects = 0
	o.maintainIn(o.quietPeriod())
}

// Lost is called when a link that was up has ended; isSpare says that one end could do without it.
func (o *Overlay) Lost(p *Peer, isSpare bool) {
	if o.stopped {
		return
	}
	if o.Degree() == 0 {
		o.LookUpSoon()
	}
	if o.Degree() == 0 || o.bootstrapping && p.Node == o.contact && !isSpare {
		o.joined = false
		if o.joinAt == 0 {
			o.joinAt = max(o.now+o.rng.Int64N(o.Latency()), 1)
		}
	}
	o.maintainIn(o.Latency() + o.rng.Int64N(o.Latency()))
}
