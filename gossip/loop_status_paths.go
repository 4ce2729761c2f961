package gossip

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

const (
	// promptHandshake is the time within which a peer that has CPU time completes a handshake, even on another continent.
	promptHandshake = time.Second

	// pathMemory is how long pathEvidence remembers a link. It exceeds the longest backoff between dials.
	pathMemory = time.Minute

	maxPathLinks = 32 // maximum length of pathEvidence.links
)

// pathEvidence tells a path that drops large packets from a peer that is slow or paused. In both cases, data does not
// arrive and links time out. But behind such a path, the peer answers every handshake promptly, because a handshake is
// small, and each new link then falls silent. A slow or paused peer is just as slow to answer a handshake. It is owned by the loop.
type pathEvidence struct {
	links []pathLink // oldest first
}

// A pathLink is a link that has fallen silent soon after it opened or, if isSlow is set, whose handshake was slow or failed.
type pathLink struct {
	peer   Peer
	at     int64 // monotonic time of the observation
	isSlow bool
}

// note records e, which is about a dial or a link and happened at the monotonic time now.
func (p *pathEvidence) note(e *coreEvent, now int64, ping time.Duration) {
	k := e.link
	isSlow := false
	switch {
	case e.Kind == core.DialFailed, e.Kind == core.Suspecting:
		isSlow = true
	case k == nil:
		return
	case e.Kind != core.LinkDown: // the handshake has ended, with or without a link
		isSlow = now-k.openedAt >= int64(promptHandshake)
		if !isSlow {
			return
		}
	case e.Down != core.Silent && e.Down != core.Lost:
		return
	case now-k.openedAt < int64(ping): // too short for a timeout
		return
	case k.heardAt-k.openedAt >= 6*int64(ping):
		// The link has worked. If only this node's frames were blocked, it would have heard the peer for one link timeout.
		return
	}

	p.links = slices.DeleteFunc(p.links, func(old pathLink) bool {
		return now-old.at >= int64(pathMemory) || isSlow && old.isAbout(e.peer)
	})
	if len(p.links) == maxPathLinks {
		p.links = slices.Delete(p.links, 0, 1)
	}
	p.links = append(p.links, pathLink{e.peer, now, isSlow})
}

func (k pathLink) isAbout(peer Peer) bool {
	return peer.NodeID != 0 && k.peer.NodeID == peer.NodeID || !peer.Addr.IsZero() && k.peer.Addr == peer.Addr
}

// dropsLargePackets reports whether several links have recently fallen silent whose peers were never slow to answer.
//
// A peer that runs only in short bursts opens its own links promptly too. Such links therefore do not suffice, unless they
// come from different peers, or from a peer that cannot be dialed.
func (p *pathEvidence) dropsLargePackets(now int64) bool {
	var silent []Peer
	for _, k := range p.links {
		isSlowPeer := slices.ContainsFunc(p.links, func(o pathLink) bool { return o.isSlow && o.isAbout(k.peer) })
		if !isSlowPeer && now-k.at < int64(pathMemory) {
			silent = append(silent, k.peer)
		}
	}
	return len(silent) >= 2 && slices.ContainsFunc(silent, func(peer Peer) bool {
		return peer.Dialed || peer.DialOnly || peer.NodeID != silent[0].NodeID
	})
}
