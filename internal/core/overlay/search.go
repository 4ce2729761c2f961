package overlay

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// A joining node dials only a few seeds at a time, because each join that succeeds costs the seed a connection slot. If
// most seeds drop packets, as the unused addresses of a subnet do, the node would conclude that it is alone long before it
// had dialed a live one. It therefore searches: it probes the seeds that it has not tried, and joins through one that
// answers.
//
// A silent seed looks the same as a slow one, and seeds are slowest when all nodes of a large cluster start together. Probes would then
// add to the load that causes the delay. So the search begins late, with few probes, and doubles their number in each
// round. It ends for good at the first sign of a seed that could admit this node.
//
// All seeds also look silent to a node whose own network comes a few seconds late. If the list is long, the search therefore
// makes further passes through it. Their number is limited, because the node may really be alone.

// search is the state of the search for a live seed.
type search struct {
	isOver bool
	at     int64       // time of the next round, or 0 if none is planned
	width  int         // number of probes in that round
	found  []wire.Addr // seeds that have answered a probe, and have not been dialed since

	passAt  int64 // time at which the current pass through the seeds began, or 0 before the first
	repeats int   // number of passes that have begun after the first
}

// end stops the search. Probes that are pending may still find seeds.
func (s *search) end() {
	s.isOver = true
	s.at = 0
}

// planSearch schedules the first round of a search, unless the search is under way or there is nothing to search for.
func (o *Overlay) planSearch() {
	if s := &o.search; !s.isOver && s.at == 0 && (o.mayRepeatSearch() || slices.ContainsFunc(o.seeds, o.isUntried)) {
		s.at = o.now + searchDelay
		s.passAt = cmp.Or(s.passAt, s.at)
		s.width = firstSearchWidth
	}
}

// isUntried reports whether the current pass of the search has yet to probe the given seed.
func (o *Overlay) isUntried(seed wire.Addr) bool {
	h := o.history[seed]
	isNew := h == nil || h.probedAt == 0 && h.fails == 0
	isDue := isNew || o.search.repeats > 0 && h.probedAt < o.search.passAt
	return isDue && o.mayJoin(seed) && !o.IsDialing(seed)
}

// mayRepeatSearch reports whether another pass may follow the current one. A pass helps only while a dial is waiting for a
// silent seed. If dials fail immediately, as on a machine without a route, the dials to join get through the list by
// themselves, so the passes are saved for later.
func (o *Overlay) mayRepeatSearch() bool {
	isWaiting := func(d *Dial) bool { return o.now-d.At >= seedTimeout }
	return o.search.repeats < maxSearchRepeats && o.hasManySeeds() && slices.ContainsFunc(o.dials, isWaiting)
}

// searchSeeds runs one round of the search. A node that is running late skips the round, because its dials are likely to
// be slow whether or not the seeds are alive.
func (o *Overlay) searchSeeds() {
	s := &o.search
	untried := slices.DeleteFunc(slices.Clone(o.seeds), func(a wire.Addr) bool { return !o.isUntried(a) })

	// A repeated pass has to wait for the seeds whose earlier probes are still pending.
	isEarly := o.now-s.passAt < searchPassInterval
	hasMore := len(untried) > 0 || s.repeats > 0 && isEarly || o.mayRepeatSearch()
	if !hasMore || o.stopped {
		s.at = 0
		return
	}

	s.at = o.now + searchInterval
	if o.runningLate {
		return
	}
	if len(untried) == 0 {
		if !isEarly {
			s.repeats++
			s.passAt = o.now
			s.width = firstSearchWidth
		}
		return
	}

	room := o.sweepRoom(maxSearchDials)
	o.rng.Shuffle(len(untried), func(i, j int) { untried[i], untried[j] = untried[j], untried[i] })
	for i, a := range untried[:max(0, min(len(untried), s.width, room))] {
		d := Dial{Addr: a, Reason: wire.Probe, IsSweep: true, MayMeetStranger: o.hasManySeeds()}
		if len(untried)-i > room {
			d.Timeout = searchTimeout // the other seeds need its place
		}
		o.start(d)

		h := o.historyOf(a)
		h.probedAt = max(o.now, 1)
		h.probes++
	}
	s.width = min(2*s.width, maxSearchDials)
}

// hasManySeeds reports whether the dials to join reach only a part of the seeds during a start.
func (o *Overlay) hasManySeeds() bool { return len(o.seeds) > shortSeedList }

// isSearch reports whether d is a probe of the search for a live seed.
func (d *Dial) isSearch() bool { return d.IsSweep && d.Node == 0 }

// seedFound handles the answer of a seed to a probe of the search.
func (o *Overlay) seedFound(d *Dial) {
	if !o.HasJoined() {
		o.search.found = append(o.search.found, d.Addr)
		o.joinFound()
	}
}

// joinFound joins through the seeds that the search has found, one at a time. It reports whether it has started a dial.
func (o *Overlay) joinFound() bool {
	s := &o.search
	if len(s.found) == 0 || slices.ContainsFunc(o.dials, func(d *Dial) bool { return d.isFound }) {
		return false
	}
	seed := s.found[0]
	s.found = s.found[1:]
	return o.Dial(Dial{Addr: seed, Reason: wire.Join, isFound: true})
}
