package gossip

import (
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

// slowStoreTimeout is for how long Start waits for the Store, and after how long the log says that the node
// waits for it.
const slowStoreTimeout = 5 * time.Second

// lastRun is what the Store has of the last run of the node.
type lastRun struct {
	incarnation uint64
	node        NodeID         // 0: none was kept
	infos       []*core.Record // of no origin, for core.Config.Stored
	members     map[string]*core.Record
	infodb.Contents
	owner    infodb.Owner // of the stored infos
	hadInfos bool         // the Store had an index of infos
}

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
			// No origin stands for a stored info, and no peer gets its bytes.
			rec.Node, rec.Seq, rec.Incarnation = 0, 0, 0
			rec.From = core.FromBase
			r.infos = append(r.infos, rec)
		case isDescriptor(key) && rec.State == wire.Live:
			r.members[key] = rec
		}
	}
	// Shuffle the infos, so that nodes which start at once write different ones first. Each node skips
	// those that it has received from the others by then. Parts stay together, since their infos are close
	// in memory.
	parts := slices.Collect(slices.Chunk(r.infos, 256))
	rand.New(rand.NewPCG(instance, 0)).Shuffle(len(parts), func(i, j int) {
		parts[i], parts[j] = parts[j], parts[i]
	})
	r.infos, r.Records = slices.Concat(parts...), nil
	return r, nil
}

// restore prepares what the Store has for the core, which has these limits.
func (s *storedInfos) restore(r *lastRun, limits core.Limits) []*core.Record {
	if s.store == nil {
		return nil
	}
	now := s.g.now()
	s.wallOffset, s.missing = now.Wall-now.Mono, r.members
	delete(r.members, MakeNodeIDKey(s.g.GetNodeID()))
	r.infos = slices.DeleteFunc(r.infos, func(rec *core.Record) bool { return s.g.barsSelf(rec.Key()) })
	live := 0 // deletions take no room in the core
	s.formerKeys = make(map[string]bool)
	for _, rec := range r.infos {
		if !s.persists(rec.Key()) {
			s.formerKeys[rec.Key()] = true
		}
		if readindex.IsLive(rec, now.Mono) {
			live++
		}
	}
	s.partial = r.Incomplete || live >= limits.Infos+limits.Spare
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
	if len(r.Damaged) > 0 || r.HasLegacy { // the next start does without these chunks
		s.scheduleRewrite()
	}
	return r.infos
}

// checkCluster ends a node that has adopted a cluster, if its Store has infos of another one.
func (s *storedInfos) checkCluster() {
	if s.store != nil {
		if err := s.store.CheckCluster(s.state.cluster); err != nil {
			s.fail(err)
		}
	}
}

const (
	// missingAfter is how long nodes may take to come back after this one has joined its network, or has
	// found nobody. All of them may have been restarted.
	missingAfter = 30 * time.Second

	// missingFor is for how long after that the Store remembers the nodes that are missing. It is as long as
	// a members.View lists them by default.
	missingFor = 3 * time.Hour
)

// awaitMissing gives the nodes of the last run time to come back, once this one is where they would be.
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

// countMissing answers the calls of WaitMissing.
func (s *storedInfos) countMissing() {
	var names []string
	for _, key := range slices.Sorted(maps.Keys(s.missing)) {
		d := syskeys.DecodeDescriptor([]byte(s.missing[key].Value()))
		if d == nil || MakeNodeIDKey(NodeID(d.GetNodeId())) != key {
			delete(s.missing, key) // the Store is damaged, or somebody else has written it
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
