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

// watch is a call of Watch or RegisterCallback.
type watch struct {
	watchQueue
	patterns           []keymatch.Pattern // it gets the keys that one of them matches
	name               string             // of its goroutines
	isUnregistered     atomic.Bool
	wantsOriginChanges bool // it also gets what has only another writer: a stored info that the network has, too

	// A callback has a worker, which calls it as long as there are events.
	isSystemConfig bool   // it gets system configs: also the last one if that has ended
	isBusy         bool   // a worker runs; belongs to the loop
	isCalling      bool   // a call has begun and not returned; belongs to the worker
	onWorkerExit   func() // the loop calls it after each worker
}

// Watch yields the changes of all infos whose key matches pattern: first the infos that are known,
// in key order, marked as Replay, then each change. The changes of one key come in the order of
// their stamps. pattern is a regular expression as in [Gossip.RegisterCallback] or, with
// WatchOptions.Prefix, a prefix of the keys.
//
// The watch begins at the call, not at the first iteration: it misses no change after the call,
// though the first ones may come as part of the replay. The watch and the iteration end when ctx
// ends, when the loop over it is left, or when the node stops, before Run has returned. Events that
// are queued then are not delivered. A watch can be iterated once: a second iteration yields
// nothing. If it is never iterated, its queue takes memory until ctx ends.
//
// A slow consumer delays nobody. Changes of one key that are queued for it are merged into one
// event, compared with the last event of that key: an info that was added and is gone again is left
// out, one that is gone and back is Updated. So the queue is bounded by the number of live keys and
// of keys that the consumer still takes for live.
//
// With WatchOptions.Every, the consumer gets each change, and up to Buffer of them are queued. If there are
// more, the oldest are dropped. The next event outside the replay says how many, including those that the
// replay covers. The consumer may then read with [Gossip.Infos] what it must not miss.
//
// The error wraps ErrConfig for a bad pattern or option, ErrStopped if the node has stopped, or
// ErrLimit as that of AddInfo does. Watch never blocks. The iteration blocks until there is an
// event: before Run, there is none.
func (g *Gossip) Watch(ctx context.Context, pattern string, opts *WatchOptions) (iter.Seq[Event], error) {
	w, err := g.watch(pattern, opts)
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", quoted(pattern), err)
	}
	return iterate(ctx, w, w.tryNext), nil
}

// WatchBatches is like [Gossip.Watch] for a consumer that handles many changes at once as easily as one: it
// yields all events that are queued. The first batch is the replay, and is empty if no info was known. The
// others have one event or more. A batch belongs to the caller. WatchOptions.Mark has no effect.
func (g *Gossip) WatchBatches(
	ctx context.Context, pattern string, opts *WatchOptions,
) (iter.Seq[[]Event], error) {
	w, err := g.watch(pattern, opts)
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", quoted(pattern), err)
	}
	w.opts.Mark = true // it ends the first batch
	return iterate(ctx, w, w.tryBatch), nil
}

func (g *Gossip) watch(text string, options *WatchOptions) (*watch, error) {
	opts, err := options.check()
	if err != nil {
		return nil, err
	}
	p := keymatch.Prefix(text)
	if !opts.Prefix {
		if p, err = keymatch.Parse(text); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	return g.watchPattern(p, text, opts)
}

// watchPattern registers a watch for the keys that p matches.
func (g *Gossip) watchPattern(p keymatch.Pattern, text string, opts WatchOptions) (*watch, error) {
	w := newWatch(g, text, opts, p)
	if err := g.register(w, text); err != nil {
		return nil, err
	}
	return w, nil
}

// newWatch returns a watch that is not registered yet.
func newWatch(g *Gossip, text string, opts WatchOptions, p ...keymatch.Pattern) *watch {
	return &watch{patterns: p, name: "watch " + quoted(text),
		watchQueue: watchQueue{g: g, opts: opts, wake: make(chan struct{}, 1)}}
}

// register queues w for the loop. what describes it.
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
	g.post("register", what, "", func() { g.inbox.put(message{kind: inRegister, body: w}) })
	return nil
}

// release ends w and frees its queue. It may be called any number of times.
func (w *watch) release() {
	if w.isUnregistered.Swap(true) {
		return
	}
	w.mu.Lock()
	w.isReleased = true
	w.replay, w.live = eventQueue{}, eventQueue{}
	w.mu.Unlock()
	w.g.inbox.put(message{kind: inUnregister, body: w})
}

// iterate returns the iteration over what try returns, until the watch ends.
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

// next blocks until try returns something. It returns false if there will be nothing.
func next[E any](ctx context.Context, w *watch, try func() (E, bool)) (e E, ok bool) {
	for {
		if ctx.Err() != nil || w.g.stopping.Load() {
			return e, false
		}
		if e, ok = try(); ok {
			return e, true
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
		case <-w.g.stopped:
		}
		w.g.gate(w.name)
	}
}

// WaitFor returns the info under key as soon as predicate accepts it; a nil predicate accepts any. It calls
// predicate on the goroutine of the caller: at once if there is an info, and then for each new one. Of the
// infos that arrive during a call of predicate, it gets the latest only. It may get the first info twice.
//
// The error wraps context.Cause(ctx) if ctx ends first, ErrStopped if Run does, or has, ErrBadKey,
// or ErrLimit as that of AddInfo does.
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

// Callback is called with the key of an info and its new value. It owns content.
type Callback func(key string, content []byte)

// RegisterCallback calls method for the infos whose key matches pattern: first for those that are
// known, in key order, then for each new one. pattern is a regular expression that has to match a
// part of the key. It is cheapest if it is a literal anchored at its beginning, as those of
// [MakePrefixPattern] are, or at both ends.
//
// The calls of one registration are made one after the other, on a goroutine of their own. method may be
// slow, or block for ever, without delaying the node or other callbacks. It may call any method of the Gossip
// except Sync and WaitJoined, and must not call the stop that Start returned: these would wait for method
// itself.
//
// For each key, method sees newer and newer infos, but not all of them: of the infos that arrive during a
// call, it gets the latest of each key. It is not called when an info is refreshed with the same bytes,
// deleted, or expires. A call that panics is logged and counted, and the next one is made.
//
// unregister ends the registration. It may be called any number of times and from anywhere, method
// included. After it has returned, no further call begins. It does not wait for a call that is
// under way, or beginning, at that moment: what method uses has to outlive that call. The
// registration also ends when the node notices that the context of Run has ended.
//
// The error wraps ErrConfig for a bad pattern or a nil method, ErrStopped if the node has stopped, or
// ErrLimit as that of AddInfo does. RegisterCallback never blocks. Before Run, method is not called.
//
// method is also called for what this node writes. [Gossip.RegisterInfoCallback] tells which infos those are.
func (g *Gossip) RegisterCallback(pattern string, method Callback) (unregister func(), err error) {
	var call func(*core.Record)
	if method != nil {
		call = func(rec *core.Record) { method(rec.Key(), []byte(rec.Value())) }
	}
	return g.registerCallback(pattern, call)
}

// RegisterInfoCallback is like [Gossip.RegisterCallback] for a method that gets the whole Info, for
// example to pass over what this node has written:
//
//	func(key string, info gossip.Info) {
//		if info.Own {
//			return
//		}
//		...
//	}
//
// method owns info.Value.
func (g *Gossip) RegisterInfoCallback(
	pattern string, method func(key string, info Info),
) (unregister func(), err error) {
	var call func(*core.Record)
	if method != nil {
		call = func(rec *core.Record) { method(rec.Key(), g.makeInfo(rec, g.now())) }
	}
	return g.registerCallback(pattern, call)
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

// CallbackStatus says whether a callback or a watch keeps up with the changes.
type CallbackStatus struct {
	Name string // `callback "^load:"` or `watch "load:"`, as in logs

	// Behind is how long the oldest change waits that a callback has not returned from, or that the
	// consumer of a watch has not taken. 0: none does. Behind is never far over 0 if the consumer is
	// quick; if it stays high or grows, the consumer is too slow, or hangs.
	Behind time.Duration
}

// Callbacks returns the registered callbacks and watches, those that are most behind first. It
// returns none once the node stops. It does not wait for the node or for any callback.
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
