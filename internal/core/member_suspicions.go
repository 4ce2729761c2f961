package core

import (
	"slices"
	"strconv"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Patience is how many ping periods a suspected node has to answer before it counts as failed. That
// is longer than its neighbours need to notice a silent link, so that trees which the same fault
// has broken are mended before. It is the value of a suspicion.
const Patience = 5

// suspicions finds out whether members that links were lost to are alive.
type suspicions struct {
	*env
	trees  *trees
	probes []pendingProbe
}

// pendingProbe is a member to which a link was lost, and which has to be dialled to find out
// whether it is alive.
type pendingProbe struct {
	node       uint64
	stamp      int64 // wall time of its descriptor
	at         int64 // Mono of the next look
	tries      int   // times there was no room to dial
	dialed     bool  // its address was dialled, and it has until at to say something
	lagRetries int   // times that nobody had answered, and this node was late: it may be the reason
}

// maxBusyTries is how often a probe waits for room to dial before it is left to other nodes.
const maxBusyTries = 3

// descriptorRecord returns the live descriptor of a node, nil if there is none.
func (s *suspicions) descriptorRecord(node uint64) *Record {
	rec := s.liveInfo(syskeys.Descriptor(node))
	if rec == nil || descriptorOf(rec) == nil {
		return nil
	}
	return rec
}

// probeLater plans to probe the peer of a lost link, unless it has left, has begun another life, or
// is linked. Of all nodes that have lost a link to it, one or two probe first, and spare the others
// the trouble.
func (s *suspicions) probeLater(l *link) {
	if s.trees.self == nil || s.state.hasLeft() || l.Node == 0 || l.Node == s.node || s.overlay.Linked(l.Node) != nil {
		return
	}
	rec := s.descriptorRecord(l.Node)
	if rec == nil || rec.Incarnation > l.hs.inc {
		return
	}
	s.probes = append(s.probes, pendingProbe{node: l.Node, stamp: rec.Stamp.Wall, at: s.probeTime()})
}

// probeTime returns when to probe a peer: at random, since other nodes have lost it as well.
func (s *suspicions) probeTime() int64 { return s.now.Mono + s.rng.Int64N(s.cfg.Timers.Ping/2+1) }

// due runs the probes whose time has come, and yields the suspicions to be written.
func (s *suspicions) due(yield func(OwnInfo) bool) {
	for i := 0; i < len(s.probes); {
		d := &s.probes[i]
		if s.now.Mono < d.at {
			i++
			continue
		}
		goesOn, suspicion := s.probe(d)
		if goesOn {
			i++
			continue
		}
		s.probes = slices.Delete(s.probes, i, i+1)
		if suspicion.Key != "" && !yield(suspicion) {
			return
		}
	}
}

// probe dials the node once, and suspects it if nobody answers. It reports whether the probe goes
// on.
func (s *suspicions) probe(d *pendingProbe) (goesOn bool, suspicion OwnInfo) {
	rec := s.descriptorRecord(d.node)
	m, _ := s.overlay.Member(d.node)
	isDialing := s.overlay.IsDialing(m.Addr)
	switch {
	case s.state.hasLeft() || rec == nil || rec.Stamp.Wall != d.stamp || s.suspected(rec):
		return false, OwnInfo{}
	case d.dialed && s.lagging() && (isDialing || d.lagRetries < busyPings):
		if !isDialing {
			d.lagRetries++
		}
		d.at = s.now.Mono + s.cfg.Timers.Ping // its answer may be late, or wait here
		return true, OwnInfo{}
	case d.dialed:
		return false, s.suspect(rec)
	}
	if at := s.overlay.RestsUntil(m.Addr); at > s.now.Mono {
		d.at = at // it answers, but ends each link at once
		return true, OwnInfo{}
	}
	d.at = s.now.Mono + max(s.cfg.Timers.Ping, 8*s.overlay.Latency()) // four round trips, where dials take long
	d.dialed = isDialing || s.overlay.Dial(overlay.Dial{
		Addr: m.Addr, Node: m.Node, Incarnation: m.Incarnation, Reason: wire.Chord,
	})
	if !d.dialed && !s.lagging() { // else there is room for one dial at a time
		d.tries++
	}
	return d.tries < maxBusyTries, OwnInfo{}
}

// suspected reports whether somebody suspects a descriptor.
func (s *suspicions) suspected(rec *Record) bool {
	return s.liveInfo(syskeys.Suspicion(rec.Node, rec.Stamp.Wall)) != nil
}

// suspect returns a suspicion of a descriptor, which lives a little longer than that; a zero one if
// there is no room.
func (s *suspicions) suspect(rec *Record) OwnInfo {
	if !s.mayWriteNewKey(syskeys.Suspicion(rec.Node, rec.Stamp.Wall)) {
		s.event(Event{Kind: LimitHit, Node: rec.Node, Text: "infos"})
		return OwnInfo{}
	}
	time, ttl := Patience*s.cfg.Timers.Ping, int64(0)
	if rec.Expires() != never {
		ttl = rec.Expires() - s.now.Mono + time
	}
	m, _ := s.overlay.Member(rec.Node)
	s.event(Event{Kind: Suspecting, Node: rec.Node, Addr: m.Addr})
	return OwnInfo{Key: syskeys.Suspicion(rec.Node, rec.Stamp.Wall), Value: strconv.FormatInt(time, 10), TTL: ttl}
}

// unreached notes that nobody answers a dial of a member, and suspects it soon. That holds even if this
// node has lost no link to it, since all nodes that had one may have failed with it. But a member that was
// suspected before in this life is left alone, since perhaps nobody can dial it. And a node without links
// suspects nobody.
//
// A dial that took long, while this node was late, says nothing: the node dials again. Nor does a dial of an
// earlier life of the member.
func (s *suspicions) dialFailed(x *overlay.Dial) {
	m, is := s.overlay.Member(x.Node)
	if x.Addr != m.Addr || x.Incarnation != 0 && x.Incarnation != m.Incarnation {
		return
	}
	isLate := s.lateAt >= x.At && s.now.Mono-x.At >= s.cfg.Timers.Ping
	for i := range s.probes {
		d := &s.probes[i]
		if d.node != x.Node {
			continue
		}
		if d.dialed, d.at = true, s.now.Mono; isLate && d.lagRetries < busyPings {
			d.lagRetries++
			d.dialed, d.at = false, s.now.Mono+s.cfg.Timers.Ping
		}
		return
	}
	rec := s.descriptorRecord(x.Node)
	if s.trees.self == nil || s.state.hasLeft() || s.overlay.Degree() == 0 ||
		!is || m.IsSuspected || rec == nil || s.overlay.Linked(x.Node) != nil {
		return
	}
	s.probes = append(s.probes, pendingProbe{
		node: x.Node, stamp: rec.Stamp.Wall, at: s.probeTime(), dialed: !isLate,
	})
}

// postpone delays the probe of a node, since this one was not able to dial.
func (s *suspicions) postpone(node uint64) {
	for i := range s.probes {
		if d := &s.probes[i]; d.node == node {
			d.dialed, d.at = false, s.now.Mono+s.cfg.Timers.Ping
			d.tries++
		}
	}
}

// heardFrom notes a sign of life of a node, and drops its probe.
func (s *suspicions) heardFrom(node uint64) {
	s.probes = slices.DeleteFunc(s.probes, func(d pendingProbe) bool { return d.node == node })
}

// changed handles a change of a suspicion. It reports whether to refute it: whether it is about
// this node's own descriptor.
func (s *suspicions) changed(rec *Record) (refute bool) {
	node, _, ok := syskeys.ParseSuspicion(rec.Key())
	if !ok {
		return false
	}
	about := s.descriptorRecord(node)
	if _, is := s.overlay.Member(node); is {
		s.overlay.SetSuspected(node, rec.State == wire.Live, about != nil && s.suspected(about))
		return false
	}
	return node == s.node && about != nil && rec.State == wire.Live && rec.Key() == syskeys.Suspicion(about.Node, about.Stamp.Wall)
}

// next returns when due has something to do.
func (s *suspicions) next() int64 {
	at := int64(never)
	for _, d := range s.probes {
		at = min(at, d.at)
	}
	return at
}
