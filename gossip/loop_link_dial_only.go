package gossip

import (
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// evictions warns when nodes that cannot be dialed, but do not set Config.DialOnly, compete for the slots of the few
// nodes that can be. Each one that joins then evicts another, which has no other link and must join again. An
// eviction is otherwise harmless, because the evicted node has other links. Only the event loop may use evictions.
type evictions struct {
	loopEnv
	core *coreRef

	evicted map[NodeID]bool // the peers whose incoming links were closed as surplus in the current period
	count   int             // evictions in the current period that left a node without links
	since   int64           // monotonic time at which the current period began
}

const (
	evictionPeriod   = 5 * time.Minute // the warning is logged at most once per period
	evictionsToWarn  = 3
	maxEvictedMemory = 1024 // bounds evictions.evicted
)

// linkDown takes note of the LinkDown event e for the link k, which may be nil.
func (v *evictions) linkDown(k *link, peer Peer, e core.Event) {
	if e.Down != core.Shed || k == nil || peer.DialOnly || v.cfg.DialOnly {
		return
	}
	if now := v.clock.LastStep(); v.evicted == nil || now-v.since >= int64(evictionPeriod) {
		v.evicted = map[NodeID]bool{}
		v.count = 0
		v.since = now
	}
	if !k.dialed && len(v.evicted) < maxEvictedMemory {
		v.evicted[peer.NodeID] = true
	}
	for _, other := range v.core.Links() {
		if other.Admitted {
			return
		}
	}
	v.add(peer, "this node keeps losing its only link to other joining nodes; "+
		"if it cannot be dialed, set Config.DialOnly (for gossipd, --dial-only)")
}

// linkUp takes note of the established link k. A peer dials in order to join only if it has no other link.
func (v *evictions) linkUp(k *link, peer Peer) {
	if !k.dialed && k.reason == wire.Join && !peer.DialOnly && v.evicted[peer.NodeID] {
		delete(v.evicted, peer.NodeID)
		v.add(peer, "peers keep evicting each other from this node; "+
			"set Config.DialOnly (for gossipd, --dial-only) on the nodes that cannot be dialed")
	}
}

func (v *evictions) add(peer Peer, text string) {
	v.count++
	if v.count == evictionsToWarn {
		v.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: text, Peer: peer.logged(), Unlimited: true})
	}
}

// withRemoteAddrs gives each dial-only peer in all the remote address of its link, and returns all.
func (l *links) withRemoteAddrs(all []core.LinkInfo) []core.LinkInfo {
	for i := range all {
		if k := &all[i]; k.DialOnly && l.open[k.Link] != nil {
			k.Addr = remote.ToWire(l.open[k.Link].addr)
		}
	}
	return all
}
