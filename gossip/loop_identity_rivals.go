package gossip

import (
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// This file reports that two other processes have one ID. They normally settle that between themselves. But if neither has
// seeds, and only dial-only nodes connect them, they never hear of each other. A dial-only node takes them for one member, and
// links to only one, so the cluster stays split. Its probes of the other seed are the only evidence.

// rivalTimeout is how long a rival is remembered in preference to another one. Without it, several rivals would displace each
// other before any of them was confirmed.
const rivalTimeout = 10 * time.Minute

// A rival is a process that has responded to a dial with the ID of a peer, although it is not that peer. The zero value
// means that no rival is known.
type rival struct {
	instance uint64      // identifies the process
	peer     core.LinkID // the link to the peer
	seenAt   int64       // monotonic time of the first response
}

// checkRival is called when a process of this cluster has responded on the dialed link k. It warns if a peer has the same ID.
//
// A restart of that peer looks the same at first. So the warning requires a second response, and that the peer was still heard
// from long after the first.
func (l *loop) checkRival(k *link) {
	var peer *link
	for _, x := range l.links.open {
		if x.node == k.node && x.instance != k.instance && (peer == nil || x.id < peer.id) {
			peer = x
		}
	}
	if peer == nil {
		return
	}

	r := &l.rival
	now := l.now().Mono
	if r.peer != peer.id || r.instance != k.instance {
		if l.links.open[r.peer] == nil || now-r.seenAt > int64(rivalTimeout) {
			*r = rival{instance: k.instance, peer: peer.id, seenAt: now}
		}
		return
	}
	if peer.heardAt-r.seenAt > renameWindowPings*int64(l.cfg.Timers.Ping) {
		l.log.Report(nodelog.Event{
			Level: slog.LevelWarn,
			Text:  "duplicate node ID: two other processes use it",
			Peer:  nodelog.Peer{NodeID: uint64(peer.node), Name: peer.name, Addr: peer.addr},
			Args: []any{
				"other", nodelog.Shown(k.addr),
				"hint", "the cluster may be split between them; give each its own ID, and give hubs each other as seeds",
			},
		})
	}
}
