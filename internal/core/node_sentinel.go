package core

import (
	"math/bits"

	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// DefaultSentinel is the value of a sentinel that is kept because nobody chose to.
const DefaultSentinel = "by default"

// sentinel is what a node knows of the sentinel, a key by which nodes notice that they are cut off.
//
// If nobody has chosen to keep one, the live node with the lowest ID does, and renews the cluster
// ID with it. Nodes cannot know who is alive: each takes its turn some time after those with lower
// IDs, unless one of them has written it. A sentinel that a node was told to keep is left to that
// node: once it has expired, it is missing.
type sentinel struct {
	*env
	trees *trees

	seen       bool // a live one has been here, or what is left of one
	configured bool // the last one was somebody's choice
	alive      bool // it is here now
	writer     uint64
	since      int64 // Mono at which it came to be as it is, as far as turns go
	at         int64 // Mono of the next look at whose turn it is; 0: it is not for this node to keep one
}

// Parts of the lifetime of a sentinel.
const (
	graceParts = 10     // so long nobody takes anything over: whoever chose to keep one comes first
	delayParts = 20     // so much later each next node does, the second, the fourth, the eighth
	maxDelay   = 3600e9 // an hour, at most: so the delays of all nodes do not overflow
)

// changed handles a change of the sentinel.
func (s *sentinel) changed(kind ChangeKind, rec *Record) {
	s.seen = true
	switch kind {
	case Deleted, Expired:
		s.alive, s.since = false, s.now.Mono
		if kind == Expired {
			s.overlay.LookUpSoon() // there may be somebody who still sees it
		}
	case Added, Updated, Refreshed:
		chosen := rec.Value() != DefaultSentinel
		if !s.alive || s.writer != rec.Node || s.configured != chosen {
			s.since = s.now.Mono
		}
		s.alive, s.writer, s.configured = true, rec.Node, chosen
	}
	s.schedule()
}

// buried notes that a peer has sent an expired or deleted sentinel, and this node has never had a
// live one. It counts as chosen, since nobody can tell any more.
func (s *sentinel) foundDead() { s.configured, s.seen = s.configured || !s.seen, true }

// keepsByDefault reports whether this node may have to keep the sentinel by default.
func (s *sentinel) mayWriteDefault() bool {
	return s.cfg.Sentinel != 0 && s.trees.self != nil && !s.state.hasLeft() && !s.configured && (!s.overlay.HasResolvers() || s.overlay.Degree() > 0)
}

// turn returns when this node writes the sentinel if no node has a lower ID.
func (s *sentinel) turn() int64 {
	life := s.cfg.Sentinel
	switch {
	case s.alive && s.writer == s.node:
		return s.store.Record(syskeys.Sentinel).Expires() - life/2
	case s.alive && s.writer < s.node:
		return s.store.Record(syskeys.Sentinel).Expires() - life/4
	}
	return s.since + life/graceParts
}

// look sets the time at which due checks whose turn it is.
func (s *sentinel) schedule() {
	s.at = 0
	if s.mayWriteDefault() {
		s.at = max(s.turn(), s.now.Mono, 1)
	}
}

// wake starts to look after the sentinel, if this node may have to keep it now.
func (s *sentinel) wake() {
	if s.at == 0 {
		if !s.alive {
			s.since = s.now.Mono
		}
		s.schedule()
	}
}

// stagger returns how much later a node takes its turn if so many have lower IDs.
func stagger(before int, step int64) int64 {
	n := uint64(before) + 1
	log := bits.Len64(n) - 1
	return int64(log)*step + int64((n-1<<log)*uint64(step)>>log)
}

// due yields the sentinel to be written if it is this node's turn, and the cluster ID if half of
// its life is over.
func (s *sentinel) due(yield func(OwnInfo) bool) {
	if s.now.Mono < s.next() {
		return
	}
	if !s.mayWriteDefault() {
		s.at = 0
		return
	}
	at := s.turn()
	if !s.alive || s.writer != s.node {
		at += stagger(s.overlay.Below(s.node), min(s.cfg.Sentinel/delayParts, maxDelay))
	}
	if at > s.now.Mono {
		s.at = at
		return
	}
	s.at = s.now.Mono + s.cfg.Sentinel/2 // changed sets it anew, unless a hostile peer wrote the last stamp
	if yield(OwnInfo{Key: syskeys.Sentinel, Value: DefaultSentinel, TTL: s.cfg.Sentinel}) && s.cluster != "" && s.remaining(syskeys.ClusterID) <= s.cfg.ClusterLife/2 {
		yield(OwnInfo{Key: syskeys.ClusterID, Value: s.cluster, TTL: s.cfg.ClusterLife})
	}
}

// next returns when due has something to do.
func (s *sentinel) next() int64 {
	if s.at == 0 {
		return never
	}
	return s.at
}
