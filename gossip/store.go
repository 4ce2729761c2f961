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

// storeWriter writes one kind of data to the Store: one write at a time, and again after a pause if that
// fails. It belongs to the loop.
type storeWriter struct {
	*loop
	name       string        // of its goroutines
	failure    logEvent      // of a write that fails
	minBackoff time.Duration // pause after the first failure; pauses double
	maxBackoff time.Duration

	prepare func() func(context.Context) error // returns what writes the changes; nil: there are none
	written func(error)                        // gets the result

	busy     bool          // a write is under way, or due
	due      *loopTimer    // begins it; nil: it is under way
	backoff  time.Duration // pause after the last failure; 0: the last write has not failed
	err      error         // why the last write has failed; nil: it has not
	lock     chan struct{} // holds a token while somebody writes
	finalErr *error        // result of last; nil: it was not called
}

// schedule has changes written after a pause, unless that is due already.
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

func (w *storeWriter) begin() {
	w.due = nil
	write := w.prepare()
	if w.busy = write != nil; w.busy {
		w.background(w.name, func() error { return w.serialize(w.ctx, write) }, w.finish)
	}
}

// startFinal writes as the node stops, after the write under way.
func (w *storeWriter) startFinal(write func(context.Context) error) {
	w.finalErr = w.runAtShutdown(w.name, func(ctx context.Context) error { return w.serialize(ctx, write) })
}

// reportFinal returns why last has failed, if it has, and tells the log. Its goroutine has ended.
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

func (w *storeWriter) serialize(ctx context.Context, write func(context.Context) error) error {
	select {
	case w.lock <- struct{}{}:
		defer func() { <-w.lock }()
		return write(ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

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

// incarnationKey is the key in the Store for the incarnation, a decimal number.
const incarnationKey = "gossip.incarnation"

// readNumber returns the number that the Store has under key, 0 if there is none. A value that is no
// number, or that the Store says is damaged, counts as none: only the log has the error.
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

// incarnationRecord is what the Store has to know before a node sends anything.
type incarnationRecord struct {
	incarnation uint64
	node        NodeID // 0: the Store does not keep the ID
}

// storedIncarnation writes the life of the node to the Store. If several are waiting, only the latest is
// written. It belongs to the loop.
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

// persist writes incarnation n to the Store, and the ID of the node if it is kept there.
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

// writeFinal writes the ID of the node as it stops, if the Store does not have it yet: the application may
// have used the ID. A node that ends since another process has the same ID does not keep it.
func (s *storedIncarnation) writeFinal() {
	if s.latest.node != s.stored.node && !errors.Is(s.fatal, ErrDuplicateNodeID) {
		s.failure.text = "failed to persist the node ID; the node will have a different ID after a restart"
		s.startFinal(s.write())
	}
}

func (s *storedIncarnation) noteWritten(failed error) {
	if failed != nil {
		return
	}
	if s.stored = s.writing; s.stored != s.latest {
		s.schedule(0)
		return
	}
	s.persisted(s.stored.incarnation)
}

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

// nodeIDKey is the key in the Store for the ID of Config.KeepNodeID, a decimal number. It is also
// under nodeIDCopy, in case one is damaged: nobody else knows the ID.
const (
	nodeIDKey  = "gossip.node"
	nodeIDCopy = nodeIDKey + ".copy"
)

// readNodeID returns the ID in the Store, 0 if there is none. If one of its two places has no ID, or
// another one, readNodeID mends that.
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
	_ = g.putNodeID(ctx, NodeID(id)) // else the next start mends it
	return NodeID(id), nil
}
