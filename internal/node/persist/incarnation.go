package persist

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/storage"
)

// incarnationKey is the Store key of the node's incarnation, which is stored as a decimal number.
const incarnationKey = "gossip.incarnation"

// readNumber returns the positive decimal number stored under key, or 0 if the key is absent. A damaged or
// malformed value is logged and treated as absent.
func (s *Incarnation) readNumber(ctx context.Context, key string) (n uint64, err error) {
	err = infodb.ReadValue(ctx, s.store, key, func(value []byte) error {
		if n, err = strconv.ParseUint(string(value), 10, 64); err != nil || n == 0 {
			return fmt.Errorf("%w: %.40q is not a positive integer", storage.ErrDamaged, value)
		}
		return nil
	})
	if errors.Is(err, storage.ErrDamaged) {
		s.cfg.Report(nodelog.Event{Level: slog.LevelWarn, Text: "ignored a damaged value in the store", Err: err})
		return 0, nil
	}
	return n, err
}

func (s *Incarnation) putNumber(ctx context.Context, key string, n uint64) error {
	return s.store.Put(ctx, key, strconv.AppendUint(nil, n, 10))
}

// incarnationRecord is the state that a node must persist before it sends anything to a peer.
type incarnationRecord struct {
	incarnation uint64
	node        uint64 // 0 unless Config.KeepNodeID is set
}

// Incarnation persists the node's incarnation and, with Config.KeepNodeID, its ID. The core opens no links
// until the write has succeeded, so that a restarted node never reuses an incarnation that peers have seen. If the
// incarnation changes during a write, only the latest value is written next.
type Incarnation struct {
	writer
	latest  incarnationRecord // from the last call of Persist
	writing incarnationRecord // passed to the most recent write
	stored  incarnationRecord // known to be in the Store; while it differs from latest, a write is due or in flight

	hasLeftovers bool // whether the leftovers of an interrupted write may explain a failure of the first write
}

// Persist writes incarnation n, and the node ID if Config.KeepNodeID is set, and then calls Config.Persisted.
// Without a Store, it makes that call right after the current step.
func (s *Incarnation) Persist(n uint64) {
	s.latest = incarnationRecord{incarnation: n}
	if s.cfg.KeepNodeID {
		s.latest.node = s.cfg.NodeID.Load()
	}
	if s.cfg.Store == nil {
		s.cfg.Jobs.Post(func() { s.cfg.Persisted(n) })
	} else {
		s.schedule(0)
	}
}

func (s *Incarnation) prepare() func(context.Context) error {
	latest, stored := s.latest, s.stored
	s.writing = latest
	return func(ctx context.Context) error {
		if latest.node != stored.node {
			if err := s.putNodeID(ctx, latest.node); err != nil {
				return err
			}
		}
		return s.putNumber(ctx, incarnationKey, latest.incarnation)
	}
}

// writeFinal persists the node ID at shutdown if it is not stored yet, because the application may already have
// used it. The ID is not persisted if the node is stopping because another process has the same ID.
func (s *Incarnation) writeFinal(isDuplicate bool) {
	if s.latest.node != s.stored.node && !isDuplicate {
		s.failure.Text = "failed to persist the node ID; the node will have a different ID after a restart"
		s.startFinal(s.prepare())
	}
}

func (s *Incarnation) noteWritten(failed error) {
	defer s.cfg.Attempted()
	if failed != nil && s.hasLeftovers {
		s.cfg.Log.Report(unsettledEvent(failed))
	}
	s.hasLeftovers = false
	if failed != nil {
		return
	}
	if s.stored = s.writing; s.stored != s.latest {
		s.schedule(0)
		return
	}
	s.cfg.Persisted(s.stored.incarnation)
}

// ReplaceNodeID persists id for the next start. The node must stop right after the call.
func (s *Incarnation) ReplaceNodeID(id uint64) {
	s.cfg.Jobs.AtShutdown("put a new node ID into the store", func(ctx context.Context) error {
		if callout.Guard(func() error { return s.putNodeID(ctx, id) }) != nil {
			s.cfg.Errors.Add(1) // the old ID stays in the Store, so the next start detects the duplicate again
		}
		return nil
	})
}

func (s *Incarnation) putNodeID(ctx context.Context, id uint64) error {
	if err := s.putNumber(ctx, nodeIDKey, id); err != nil {
		return err
	}
	return s.putNumber(ctx, nodeIDCopy, id)
}

// With Config.KeepNodeID, the node ID is stored as a decimal number under both of these keys. It is stored twice
// because it cannot be recovered from anywhere else if one copy is damaged.
const (
	nodeIDKey  = "gossip.node"
	nodeIDCopy = nodeIDKey + ".copy"
)

// readNodeID returns the persisted node ID, or 0 if the Store has no ID. If one copy is missing or the two differ, it
// repairs them.
func (s *Incarnation) readNodeID(ctx context.Context) (uint64, error) {
	id, err := s.readNumber(ctx, nodeIDKey)
	if err != nil {
		return 0, err
	}
	copied, err := s.readNumber(ctx, nodeIDCopy)
	if err != nil {
		return 0, err
	}
	if id == copied {
		return id, nil
	}
	id = cmp.Or(id, copied)
	_ = s.putNodeID(ctx, id) // if the repair fails, the next start tries again
	return id, nil
}
