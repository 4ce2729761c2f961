package liveness

import (
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// leaverTime is the time for which a member counts as departing after it has begun to drain or has left.
	leaverTime = time.Minute

	// maxLeavers is the maximum number of members that a Tracker remembers after they have left.
	maxLeavers = 1024
)

// A leaver is a member that has left.
type leaver struct {
	key string // the key of its descriptor
	at  int64  // monotonic time
}

// NoteLeft records that the descriptor under key has been deleted. The event loop calls it when it publishes the deletion.
func (t *Tracker) NoteLeft(key string) {
	now := t.now().Mono
	t.mu.Lock()
	defer t.mu.Unlock()

	for len(t.left) > 0 && (len(t.left) == maxLeavers || now-t.left[0].at > int64(leaverTime)) {
		t.left = t.left[1:]
	}

	// Copy the key, which would otherwise keep its whole record in memory.
	t.left = append(t.left, leaver{key: strings.Clone(key), at: now})
}

// IsDeparting reports whether the given node has begun to drain, or has left, within the last minute. The time is limited
// because a node may drain for hours, and is expected to stay reachable meanwhile.
func (t *Tracker) IsDeparting(id uint64) bool {
	key := syskeys.Descriptor(id)
	now := t.now().Mono
	if rec := t.record(key); rec != nil {
		return SaysDeparting(rec) && now-rec.Born <= int64(leaverTime)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.left, func(l leaver) bool {
		return l.key == key && now-l.at <= int64(leaverTime)
	})
}

// SaysDeparting reports whether the descriptor rec, which may be nil, says that its node is draining or has left.
func SaysDeparting(rec *core.Record) bool {
	return rec == nil || rec.State != wire.Live || syskeys.DecodeDescriptor([]byte(rec.Value())).GetDraining()
}
