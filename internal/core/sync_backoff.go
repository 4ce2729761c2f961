package core

import (
	"cmp"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// exchangeBackoffs delays the full exchanges that change nothing, and reports them (rule G8). Two nodes can differ in a way that no
// exchange repairs, for example if one rejects an import as too large, and each attempt sends a whole origin in both directions.
type exchangeBackoffs struct {
	*env
	// byPeer is keyed by peerKey, and then by the origin's Index. It does not belong to a link, because links come and go. An
	// element is deleted when the two nodes agree, when the origin is collected, or when it has been unused for the longest pause.
	byPeer map[uint64]map[int32]exchangeBackoff
}

// An exchangeBackoff describes the full exchanges of one origin that this node has started with one peer since they last agreed.
type exchangeBackoff struct {
	cause     uint64 // identifies the difference that the last exchange was to repair
	peerInc   uint64 // the peer's incarnation at that time
	fruitless int    // how many exchanges have left their cause unchanged
	nextAt    int64  // monotonic time before which no exchange starts for the same cause and incarnation
}

// peerKey identifies the peer of l across its links and, unless it is a leaf node, which has no ID, across its restarts.
func peerKey(l *link) uint64 { return cmp.Or(l.Node, l.hs.inc) }

// allow reports whether a full exchange of o may start on l now, and if so counts it. difference is that of the two hashes of o.
//
// A new difference gets an exchange immediately, and so does a peer that has restarted, perhaps with higher limits. Neither
// shortens the pause that follows.
func (b *exchangeBackoffs) allow(l *link, o *origin, difference uint64) bool {
	// The hashes are equal if only short-lived or dead records differ. Any new write may then be a new cause.
	cause := cmp.Or(difference, wire.Hash(o.Covered))
	peer := peerKey(l)
	x := b.byPeer[peer][o.Index]
	if x.cause == cause {
		if x.peerInc == l.hs.inc && b.now.Mono < x.nextAt {
			return false
		}
		x.fruitless++
		if x.fruitless >= fruitlessExchanges && difference != 0 {
			b.event(Event{Kind: ExchangesFruitless, Link: l.id, Node: l.Node, Writer: o.ID.Node, Count: x.fruitless})
		}
	}
	x.cause, x.peerInc = cause, l.hs.inc
	x.nextAt = b.now.Mono + backoff.New(b.cfg.Timers.Ping, maxExchangePings*b.cfg.Timers.Ping).At(x.fruitless)

	if b.byPeer == nil {
		b.byPeer = map[uint64]map[int32]exchangeBackoff{}
	}
	if b.byPeer[peer] == nil {
		b.forgetUnlinked()
		b.byPeer[peer] = map[int32]exchangeBackoff{}
	}
	b.byPeer[peer][o.Index] = x
	return true
}

// forgetUnlinked forgets the peers that have no link, if there are many peers. A client that keeps returning under a new identity would
// otherwise leave an element for every origin each time.
func (b *exchangeBackoffs) forgetUnlinked() {
	if len(b.byPeer) < maxBackoffPeers+len(b.links.all) {
		return
	}
	maps.DeleteFunc(b.byPeer, func(peer uint64, _ map[int32]exchangeBackoff) bool { // order: irrelevant, because every element is visited
		return !slices.ContainsFunc(b.links.all, func(l *link) bool { return peerKey(l) == peer })
	})
}

// forget records that the two ends of l agree on o.
func (b *exchangeBackoffs) forget(l *link, o *origin) { delete(b.byPeer[peerKey(l)], o.Index) }

// forgetPeer records that the two ends of l agree on every origin.
func (b *exchangeBackoffs) forgetPeer(l *link) { delete(b.byPeer, peerKey(l)) }

// dropOrigin forgets o, which is being garbage-collected.
func (b *exchangeBackoffs) dropOrigin(o *origin) {
	for _, origins := range b.byPeer { // order: irrelevant, because every element is visited
		delete(origins, o.Index)
	}
}

// freeUnused forgets the exchanges that have long been allowed to repeat and have not, for example because the peer is gone.
func (b *exchangeBackoffs) freeUnused() {
	unusedSince := b.now.Mono - maxExchangePings*b.cfg.Timers.Ping
	for peer, origins := range b.byPeer { // order: irrelevant, because every element is visited
		maps.DeleteFunc(origins, func(_ int32, x exchangeBackoff) bool { return x.nextAt < unusedSince })
		if len(origins) == 0 {
			delete(b.byPeer, peer)
		}
	}
	if len(b.byPeer) == 0 {
		b.byPeer = nil
	}
}
