package gossip

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// slowStoreTimeout is how long Start waits for the Store to load, and how long the node waits before it logs that
// the Store is slow.
const slowStoreTimeout = 5 * time.Second

// lastRun is the state that the node's previous run left in the Store.
type lastRun struct {
	incarnation uint64
	node        NodeID         // the persisted node ID, or 0 if the Store has no ID
	infos       []*core.Record // the application's entries, for core.Config.Stored
	// members holds the descriptors of the members that the previous run knew, indexed by descriptor key.
	members map[string]*core.Record
	infodb.Contents
	owner    infodb.Owner // the node that persisted the entries
	hadInfos bool         // whether the previous run persisted entries, even if none remain
}

// readLastRun loads the persisted state. It runs on a background goroutine, before the core is created. The entries
// are returned in a random order, with the argument instance as the random seed.
func (s *storedInfos) readLastRun(ctx context.Context, instance uint64) (r *lastRun, err error) {
	g, store := s.g, s.store
	r = new(lastRun)
	if r.incarnation, err = g.readNumber(ctx, incarnationKey); err != nil {
		return nil, err
	}
	if g.cfg.KeepNodeID {
		if r.node, err = g.readNodeID(ctx); err != nil {
			return nil, err
		}
	}
	if store == nil {
		return r, nil
	}
	if err := store.Open(ctx); err != nil {
		return nil, err
	}
	r.Contents, r.members = store.Read(ctx, g.now()), make(map[string]*core.Record)
	r.owner, r.hadInfos = store.Previous()
	for _, rec := range r.Records {
		key := rec.Key()
		switch {
		case !syskeys.IsReserved(key):
			// Clear the writer's identity, so that the restored entry is not sent to peers as it is. Peers receive
			// it only if the core later republishes it as a write of this node.
			rec.Disown(uint64(cmp.Or(r.node, g.GetNodeID())))
			rec.From = core.FromBase
			r.infos = append(r.infos, rec)
		case isDescriptor(key) && rec.State == wire.Live:
			r.members[key] = rec
		}
	}
	// Shuffle the entries, so that nodes that restart together republish different entries first. Each node then
	// skips the entries that it has already received from the others. Shuffling blocks of 256 preserves memory
	// locality.
	parts := slices.Collect(slices.Chunk(r.infos, 256))
	rand.New(rand.NewPCG(instance, 0)).Shuffle(len(parts), func(i, j int) {
		parts[i], parts[j] = parts[j], parts[i]
	})
	r.infos, r.Records = slices.Concat(parts...), nil
	return r, nil
}

// restore returns the persisted entries that the core should start with, and logs any problems found while loading
// them.
func (s *storedInfos) restore(r *lastRun) []*core.Record {
	if s.store == nil {
		return nil
	}
	now := s.g.now()
	s.wallOffset, s.missing = now.Wall-now.Mono, r.members
	delete(r.members, MakeNodeIDKey(s.g.GetNodeID()))
	r.infos = slices.DeleteFunc(r.infos, func(rec *core.Record) bool { return s.g.barsSelf(rec.Key()) })
	live := 0
	s.formerKeys = make(map[string]bool)
	for _, rec := range r.infos {
		if !s.persists(rec.Key()) {
			s.formerKeys[rec.Key()] = true
		}
		if readindex.IsLive(rec, now.Mono) {
			live++
		} else {
			s.deadStored++
		}
	}
	s.partial = r.Incomplete
	if len(r.infos) > 0 {
		s.report(logEvent{level: slog.LevelInfo, text: "loaded persisted entries", args: []any{"infos", len(r.infos)}})
	}
	for _, err := range r.Damaged {
		s.g.stats.storeErrors.Add(1)
		s.report(logEvent{level: slog.LevelError, text: "skipped unreadable persisted entries", err: err})
	}
	at, retention := r.WrittenAt, core.Retention(int64(s.g.cfg.Timers.TombstoneTTL))
	if live > 0 && at >= core.FirstTime && now.Wall-at > retention {
		s.g.stats.retentionExceeded.Add(1)
		s.report(logEvent{level: slog.LevelWarn, args: []any{"for", time.Duration(now.Wall - at)},
			text: "deleted entries may reappear: this node was down for longer than tombstones are retained"})
	}
	// Rewrite the Store if parts of it are damaged or use the format of an earlier release, so that the next start
	// finds neither.
	if len(r.Damaged) > 0 || r.HasLegacy {
		s.scheduleRewrite()
	}
	return r.infos
}

// checkCluster stops the node if the cluster ID that it has just adopted differs from the one in its Store.
func (s *storedInfos) checkCluster() {
	if s.store != nil {
		if err := s.store.CheckCluster(s.state.cluster); err != nil {
			s.fail(err)
		}
	}
}

const (
	// missingAfter is how long the members of the previous run have to rejoin before they count as missing. It
	// starts when this node has joined the cluster or found no peers, and allows for a restart of the whole
	// cluster.
	missingAfter = 30 * time.Second

	// missingFor is how long the Store keeps the descriptors of missing members. It matches how long a members.View
	// lists them by default.
	missingFor = 3 * time.Hour
)

// awaitMissing starts the timeout, missingAfter, within which the members of the previous run are expected to
// rejoin. It does nothing until this node has caught up with the cluster or has found no peers.
func (s *storedInfos) awaitMissing() {
	if s.awaitingMissing || !s.core.Restored() || !s.core.CaughtUp() && !s.core.Alone() {
		return
	}
	s.awaitingMissing = true
	if len(s.missing) == 0 {
		close(s.g.missingKnown)
	} else {
		s.after(missingAfter, s.countMissing)
	}
}

// countMissing publishes and logs the members of the previous run that have not rejoined, which unblocks
// WaitMissing.
func (s *storedInfos) countMissing() {
	var names []string
	for _, key := range slices.Sorted(maps.Keys(s.missing)) {
		d := syskeys.DecodeDescriptor([]byte(s.missing[key].Value()))
		if d == nil || MakeNodeIDKey(NodeID(d.GetNodeId())) != key {
			delete(s.missing, key) // the descriptor is damaged, or was not written by a node
			continue
		}
		s.g.missing = append(s.g.missing, d)
		names = append(names, Peer{NodeID: NodeID(d.GetNodeId()), Name: d.GetName()}.String())
	}
	close(s.g.missingKnown)
	if len(names) == 0 {
		return
	}
	s.report(logEvent{level: slog.LevelWarn, text: "members of the previous run have not rejoined",
		args: []any{"count", len(names), "nodes", names[:min(len(names), 10)]}})
	s.after(missingFor, func() {
		clear(s.missing)
		s.scheduleRewrite()
	})
}
