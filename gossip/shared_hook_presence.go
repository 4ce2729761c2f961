package gossip

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/node/announce"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// This file has the methods of host that only package presence uses.

func (h host) Announcement(key string) (hook.Announcement, bool) {
	rec := h.g.records.Get(key)
	if !readindex.IsLive(rec, h.g.now().Mono) {
		return hook.Announcement{}, false
	}
	return hook.Announcement{Value: rec.Value(), Writer: rec.Node, Incarnation: rec.Incarnation, At: time.Duration(announce.At(rec))}, true
}

func (h host) HasLinks() bool { return h.g.snapshot.Load().hasLink() }

func (h host) HasOtherMembers(since time.Duration) bool {
	for _, rec := range h.g.records.Within(h.g.now().Mono, syskeys.DescriptorPrefix, syskeys.DescriptorPrefix) {
		id, ok := descriptorNode(rec.Key())
		if !ok || id == h.g.GetNodeID() {
			continue
		}
		failsAt, isSuspected := h.g.liveness.FailsAt(rec)
		if !isSuspected || failsAt > int64(since) {
			return true
		}
	}
	return false
}

func (h host) WasFoundFailed(id uint64) bool {
	rec := h.g.records.Get(MakeNodeIDKey(NodeID(id)))
	if rec == nil {
		return false
	}
	failsAt, isSuspected := h.g.liveness.FailsAt(rec)
	return isSuspected && failsAt <= rec.Taken
}
