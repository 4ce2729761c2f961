package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/storage"
)

// A storeWriter persists one kind of data in the background. It runs one write at a time, and retries a failed
// write with exponential backoff. It is embedded in storedIncarnation, storedPeers and storedInfos.
//
// A storeWriter is always in one of three states: idle (w.busy is false), scheduled (w.due is not nil) or writing.
// It is owned by the event loop; the writing goroutine uses only w.lock and *w.finalErr.
type storeWriter struct {
	*loop
	name       string        // name of the writing goroutine
	failure    logEvent      // template of the event that is logged when a write fails
	minBackoff time.Duration // delay before the first retry; it doubles up to maxBackoff
	maxBackoff time.Duration

	// The function prepare runs on the event loop and returns another function, which does the I/O in the
	// background. It returns nil if there is nothing to write.
	prepare func() func(context.Context) error
	// The function written is called on the event loop with the result of each write.
	written func(error)

	busy     bool          // whether a write is scheduled or in flight
	due      *loopTimer    // starts the scheduled write; nil if no write is scheduled
	backoff  time.Duration // current retry delay, or 0 if the last write succeeded
	err      error         // error of the last write, or nil if it succeeded
	lock     chan struct{} // held during I/O, so that the final write waits for a write in flight
	finalErr *error        // result of the final write at shutdown; nil until startFinal is called
}

// schedule starts a write after the given delay. It does nothing if a write is already scheduled or in flight.
func (w *storeWriter) schedule(pause time.Duration) {
	switch {
	case w.busy:
		return
	case pause == 0:
		w.begin()
	default:
		w.busy, w.due = true, w.after(pause, w.begin)
	}
}

// begin starts a write immediately, unless there is nothing to write.
func (w *storeWriter) begin() {
	w.due = nil
	write := w.prepare()
	if w.busy = write != nil; w.busy {
		w.background(w.name, func() error { return w.serialize(w.ctx, write) }, w.finish)
	}
}

// startFinal starts the last write at shutdown. It runs after any write that is still in flight.
func (w *storeWriter) startFinal(write func(context.Context) error) {
	w.finalErr = w.runAtShutdown(w.name, func(ctx context.Context) error { return w.serialize(ctx, write) })
}

// reportFinal logs and returns the error of the final write, if it failed. It must only be called after the
// goroutine of that write has finished.
func (w *storeWriter) reportFinal() error {
	if w.finalErr == nil || *w.finalErr == nil {
		return nil
	}
	w.g.stats.storeErrors.Add(1)
	e := w.failure
	e.err = *w.finalErr
	w.queueEvent(e)
	return e.err
}

// serialize calls write while holding w.lock. It gives up if ctx is done before the lock is free.
func (w *storeWriter) serialize(ctx context.Context, write func(context.Context) error) error {
	select {
	case w.lock <- struct{}{}:
		defer func() { <-w.lock }()
		return write(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// finish handles the result of a write on the loop, and schedules a retry if the write failed.
func (w *storeWriter) finish(err error) {
	w.busy = false
	failedBefore := w.err != nil
	w.err = err
	if err != nil || failedBefore {
		w.publishStatus()
	}
	if err == nil {
		w.backoff = 0
		if failedBefore && w.g.snapshot.Load().storeError == nil {
			w.report(logEvent{level: slog.LevelInfo, text: "store recovered"})
		}
		w.written(nil)
		return
	}
	w.backoff = min(max(2*w.backoff, w.minBackoff), w.maxBackoff)
	w.g.stats.storeErrors.Add(1)
	e := w.failure
	e.err, e.args = err, []any{"retry", w.backoff}
	w.report(e)
	w.written(err)
	w.schedule(w.backoff)
}

// incarnationKey is the Store key of the node's incarnation, which is stored as a decimal number.
const incarnationKey = "gossip.incarnation"

// readNumber returns the positive decimal number stored under key, or 0 if the key is absent. A damaged or
// malformed value is logged and treated as absent.
func (g *Gossip) readNumber(ctx context.Context, key string) (n uint64, err error) {
	err = infodb.ReadValue(ctx, g.cfg.Store, key, func(value []byte) error {
		if n, err = strconv.ParseUint(string(value), 10, 64); err != nil || n == 0 {
			return fmt.Errorf("%w: %.40q is not a positive integer", storage.ErrDamaged, value)
		}
		return nil
	})
	if errors.Is(err, storage.ErrDamaged) {
		g.report(logEvent{level: slog.LevelWarn, text: "ignored a damaged value in the store", err: err})
		return 0, nil
	}
	return n, err
}

func (g *Gossip) putNumber(ctx context.Context, key string, n uint64) error {
	return g.cfg.Store.Put(ctx, key, strconv.AppendUint(nil, n, 10))
}

// incarnationRecord is the state that a node must persist before it sends anything to a peer.
type incarnationRecord struct {
	incarnation uint64
	node        NodeID // 0 unless Config.KeepNodeID is set
}

// storedIncarnation persists the node's incarnation and, with Config.KeepNodeID, its ID. The core opens no links
// until the write has succeeded, so that a restarted node never reuses an incarnation that peers have seen. If the
// incarnation changes during a write, only the latest value is written next. It is owned by the loop.
type storedIncarnation struct {
	storeWriter
	latest  incarnationRecord
	writing incarnationRecord
	stored  incarnationRecord
}

func newStoredIncarnation(l *loop) *storedIncarnation {
	s := new(storedIncarnation)
	s.storeWriter = storeWriter{loop: l, name: "put into the store", lock: make(chan struct{}, 1),
		failure:    logEvent{level: slog.LevelError, text: "failed to persist the incarnation; the node cannot join until the store works"},
		minBackoff: 100 * time.Millisecond, maxBackoff: 10 * time.Second,
		prepare: s.write, written: s.noteWritten,
	}
	return s
}

// persist writes incarnation n, and the node ID if Config.KeepNodeID is set, and then notifies the core. Without a
// Store, the core is notified right after the current step.
func (s *storedIncarnation) persist(n uint64) {
	s.latest = incarnationRecord{incarnation: n}
	if s.g.cfg.KeepNodeID {
		s.latest.node = s.g.GetNodeID()
	}
	if s.g.cfg.Store == nil {
		s.g.inbox.call(func() { s.persisted(n) })
	} else {
		s.schedule(0)
	}
}

func (s *storedIncarnation) write() func(context.Context) error {
	latest, stored := s.latest, s.stored
	s.writing = latest
	return func(ctx context.Context) error {
		if latest.node != stored.node {
			if err := s.g.putNodeID(ctx, latest.node); err != nil {
				return err
			}
		}
		return s.g.putNumber(ctx, incarnationKey, latest.incarnation)
	}
}

// writeFinal persists the node ID at shutdown if it is not stored yet, because the application may already have
// used it. The ID is not persisted if the node is stopping because another process has the same ID.
func (s *storedIncarnation) writeFinal() {
	if s.latest.node != s.stored.node && !errors.Is(s.fatal, ErrDuplicateNodeID) {
		s.failure.text = "failed to persist the node ID; the node will have a different ID after a restart"
		s.startFinal(s.write())
	}
}

func (s *storedIncarnation) noteWritten(failed error) {
	defer s.links.releaseHeld()
	if failed != nil {
		return
	}
	if s.stored = s.writing; s.stored != s.latest {
		s.schedule(0)
		return
	}
	s.persisted(s.stored.incarnation)
}

// persisted tells the core that incarnation n is durable.
func (s *storedIncarnation) persisted(n uint64) {
	s.state.incarnation = n
	s.publishStatus()
	s.step(core.Input{Kind: core.InPersisted, Incarnation: n})
}

func (g *Gossip) putNodeID(ctx context.Context, id NodeID) error {
	if err := g.putNumber(ctx, nodeIDKey, uint64(id)); err != nil {
		return err
	}
	return g.putNumber(ctx, nodeIDCopy, uint64(id))
}

// With Config.KeepNodeID, the node ID is stored as a decimal number under both of these keys. It is stored twice
// because it cannot be recovered from anywhere else if one copy is damaged.
const (
	nodeIDKey  = "gossip.node"
	nodeIDCopy = nodeIDKey + ".copy"
)

// readNodeID returns the persisted node ID, or 0 if the Store has no ID. If one copy is missing or the two differ, it
// repairs them.
func (g *Gossip) readNodeID(ctx context.Context) (NodeID, error) {
	id, err := g.readNumber(ctx, nodeIDKey)
	if err != nil {
		return 0, err
	}
	copied, err := g.readNumber(ctx, nodeIDCopy)
	if err != nil {
		return 0, err
	}
	if id == copied {
		return NodeID(id), nil
	}
	id = cmp.Or(id, copied)
	_ = g.putNodeID(ctx, NodeID(id)) // if the repair fails, the next start tries again
	return NodeID(id), nil
}
