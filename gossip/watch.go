package gossip

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
)

// A watch is one subscription to changes, created by Watch or RegisterCallback.
type watch struct {
	watchQueue
	patterns       []keymatch.Pattern // the watch receives keys that match any of these
	name           string             // identifies the watch in logs and goroutine names
	ticket         string             // orders watches with the same name in a simulation
	isUnregistered atomic.Bool

	// wantsOriginChanges makes the watch also report an entry whose value is unchanged but whose writer may have
	// changed, as when an entry restored from the Store is replaced by the cluster's copy.
	wantsOriginChanges bool

	wantsHidden bool // whether the watch also reports each change of a hidden, announced entry, as Expired

	unsettledAt int // 1 plus the index in subscriptions.unsettled, or 0; accessed only by the event loop

	// The remaining fields are used only for callbacks. A callback runs on a worker goroutine, which exits when the
	// queue is empty.
	isSystemConfig bool   // the callback receives the last valid system config, even if deleted or expired
	isBusy         bool   // a worker is running; accessed only by the event loop
	isCalling      bool   // the callback is executing; accessed only by the worker
	onWorkerExit   func() // called on the event loop each time a worker exits
}

// Watch returns an iterator over changes to the entries whose keys match pattern. It first replays the existing
// entries in key order, with [Event.Replay] set, and then yields changes as they happen. Changes to the same key
// arrive in timestamp order. The pattern is a regular expression that may match any part of the key, or a key prefix
// if [WatchOptions.Prefix] is set.
//
// The watch starts when Watch is called, not when iteration begins, so it misses no change made after the call; the
// earliest changes may be folded into the replay. It stops when ctx is done, when the caller breaks out of the
// loop, or when the node begins to stop. Events still queued at that point are discarded. The iterator can be used
// only once; a second iteration yields nothing. If it is never used, its queue holds memory until ctx is done.
//
// A slow consumer does not delay the node or other watches. Instead, queued changes to the same key are coalesced
// into one event, relative to the last event delivered for that key. An entry that was added and then removed is
// not reported at all, and an entry that was removed and then added again is reported as [Updated]. The queue
// therefore holds at most one event for each key that is live or that the consumer believes to be live.
//
// With [WatchOptions.Every], changes are not coalesced, and up to [WatchOptions.Buffer] of them are queued. When
// the buffer overflows, the oldest changes are dropped. The next event that is not part of the replay reports their
// number in [Event.Dropped], which may include changes that the replay already reflected. The consumer can then
// resynchronize with [Gossip.Infos].
//
// Watch itself never blocks. The iterator blocks until there is an event, and yields nothing before Run is called.
// The error wraps [ErrConfig] if the pattern or an option is invalid, [ErrStopped] if the node has stopped, or
// [ErrLimit] if the command queue is full.
func (g *Gossip) Watch(ctx context.Context, pattern string, opts *WatchOptions) (iter.Seq[Event], error) {
	w, err := g.watch(pattern, opts)
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", quoted(pattern), err)
	}
	return iterate(ctx, w, w.tryNext), nil
}

// WatchBatches is like [Gossip.Watch], but yields all queued events as one slice. The first batch is the replay,
// and is empty if no entries matched. Every later batch has at least one event. The caller owns each batch.
// [WatchOptions.Mark] is ignored.
//
// WatchBatches is an advanced call for consumers with a high cost per update. Most programs use Watch.
func (g *Gossip) WatchBatches(
	ctx context.Context, pattern string, opts *WatchOptions,
) (iter.Seq[[]Event], error) {
	w, err := g.watch(pattern, opts)
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", quoted(pattern), err)
	}
	w.opts.Mark = true // the Replayed event marks the end of the first batch
	return iterate(ctx, w, w.tryBatch), nil
}

func (g *Gossip) watch(text string, options *WatchOptions) (*watch, error) {
	opts, err := options.check()
	if err != nil {
		return nil, err
	}
	p := keymatch.Prefix(text)
	if opts.Prefix {
		g.warnIfPattern("WatchOptions.Prefix", text)
	} else if p, err = keymatch.Parse(text); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return g.watchPattern(p, text, opts)
}

// watchPattern creates and registers a watch for the keys that match p.
func (g *Gossip) watchPattern(p keymatch.Pattern, text string, opts WatchOptions) (*watch, error) {
	w := newWatch(g, text, opts, p)
	if err := g.register(w, text); err != nil {
		return nil, err
	}
	return w, nil
}

// newWatch returns a new watch. It receives no events until it is passed to register.
func newWatch(g *Gossip, text string, opts WatchOptions, p ...keymatch.Pattern) *watch {
	return &watch{patterns: p, name: "watch " + quoted(text), ticket: g.ticket(),
		watchQueue: watchQueue{env: &g.env, opts: opts, wake: make(chan struct{}, 1)}}
}

// register queues a command that adds w to the event loop's subscriptions. The second argument is the watched key
// or pattern, which is used only to label the command in a simulation.
func (g *Gossip) register(w *watch, what string) error {
	q := &g.commands
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return ErrStopped
	case q.count >= g.cfg.Limits.Commands:
		return fmt.Errorf("%w: %d calls are queued (Limits.Commands)", ErrLimit, q.count)
	}
	q.count++
	g.post("register"+w.ticket, what, "", func() { g.inbox.put(message{kind: inRegister, body: w}) })
	return nil
}

// release unregisters w and frees its queue. It is idempotent.
func (w *watch) release() {
	if w.isUnregistered.Swap(true) {
		return
	}
	w.mu.Lock()
	w.isReleased = true
	w.replay, w.live = eventQueue{}, eventQueue{}
	w.unlock()
	w.inbox.put(message{kind: inUnregister, body: w})
}

// iterate returns a single-use iterator that gets its values by calling the non-blocking function "try". It
// releases w when the iteration stops or ctx is done.
func iterate[E any](ctx context.Context, w *watch, try func() (E, bool)) iter.Seq[E] {
	stop := context.AfterFunc(ctx, w.release)
	var begun atomic.Bool
	return func(yield func(E) bool) {
		if begun.Swap(true) {
			return
		}
		defer func() {
			stop()
			w.release()
		}()
		for {
			e, ok := next(ctx, w, try)
			if !ok || !yield(e) {
				return
			}
		}
	}
}

// next calls the non-blocking function "try" each time w is woken, until that function returns a value. It returns
// false if ctx is done or the node is stopping.
func next[E any](ctx context.Context, w *watch, try func() (E, bool)) (e E, ok bool) {
	for {
		if ctx.Err() != nil || w.stopping.Load() {
			return e, false
		}
		if e, ok = try(); ok {
			return e, true
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
		case <-w.stopped:
		}
		w.gate(w.name + w.ticket)
	}
}

// WaitFor blocks until key has an entry that satisfies predicate, and returns that entry. A nil predicate accepts
// any entry.
//
// The predicate runs on the caller's goroutine. It is called immediately if the key exists, and then for each new
// write. If several writes arrive while it is running, it sees only the latest. It may be called twice for the
// first entry.
//
// The error wraps context.Cause(ctx) if ctx is done first, [ErrStopped] if the node stops or has stopped,
// [ErrBadKey] if the key is invalid, or [ErrLimit] if the command queue is full.
func (g *Gossip) WaitFor(ctx context.Context, key string, predicate func(Info) bool) (Info, error) {
	fail := func(err error) (Info, error) {
		return Info{}, fmt.Errorf("wait for info %s: %w", quoted(key), err)
	}
	if err := g.checkInfo(key, 0); err != nil {
		return fail(err)
	}
	if predicate == nil {
		predicate = func(Info) bool { return true }
	}
	if info, ok := g.info(key); ok && predicate(info) {
		return info, nil
	}
	w, err := g.watchPattern(keymatch.Exact(key), key, WatchOptions{Redundant: true})
	if err != nil {
		return fail(err)
	}
	for e := range iterate(ctx, w, w.tryNext) {
		if !e.Kind.gone() && predicate(e.Info) {
			return e.Info, nil
		}
	}
	if ctx.Err() != nil {
		return fail(context.Cause(ctx))
	}
	return fail(ErrStopped)
}

func (g *Gossip) registerCallback(pattern string, method func(*core.Record)) (unregister func(), err error) {
	if method == nil {
		return nil, fmt.Errorf("register callback %s: %w: nil function", quoted(pattern), ErrConfig)
	}
	p, err := keymatch.Parse(pattern)
	if err != nil {
		return nil, fmt.Errorf("register callback: %w: %w", ErrConfig, err)
	}
	w := newCallback(g, p, "callback "+quoted(pattern), method)
	if err := g.register(w, pattern); err != nil {
		return nil, fmt.Errorf("register callback %s: %w", quoted(pattern), err)
	}
	return w.release, nil
}

func newCallback(g *Gossip, p keymatch.Pattern, name string, method func(*core.Record)) *watch {
	w := newWatch(g, "", WatchOptions{Sync: true}, p)
	w.name, w.callback = name, method
	return w
}

// A CallbackStatus reports how far a callback or watch lags behind the node.
type CallbackStatus struct {
	Name string // the name used in logs, such as `callback "^load:"` or `watch "load:"`

	// Behind is the age of the oldest change that has not been handled, or 0 if all have been. A change is handled
	// when the callback returns or the watch's consumer receives it. Behind stays near 0 for a consumer that keeps
	// up. If it stays high or keeps growing, the consumer is too slow or stuck.
	Behind time.Duration
}

// Callbacks returns the status of all registered callbacks and watches, longest lag first. It returns nil once the
// node has begun to stop. It does not wait for the node or for any callback.
func (g *Gossip) Callbacks() (all []CallbackStatus) {
	if g.stopping.Load() {
		return nil
	}
	all = []CallbackStatus{}
	now := g.now().Mono
	for w := range g.watches.Range {
		s := CallbackStatus{Name: w.(*watch).name}
		if since := w.(*watch).waitingSince(); since != 0 {
			s.Behind = max(0, time.Duration(now-since))
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b CallbackStatus) int {
		return cmp.Or(cmp.Compare(b.Behind, a.Behind), cmp.Compare(a.Name, b.Name))
	})
	return all
}
