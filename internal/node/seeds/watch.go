package seeds

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/resolver"
)

// maxWatchBackoff is the longest delay before a failed resolver.Watcher is restarted.
const maxWatchBackoff = time.Minute

const watchFailed = "resolver failed to watch its source"

// resolverWatch is the state of the watch on a resolver.Watcher. It is owned by the loop, except for queued.
type resolverWatch struct {
	ctx     context.Context    // done once the resolver is replaced or the node stops; nil until the watch starts
	stop    context.CancelFunc // cancels ctx
	backoff time.Duration      // the latest delay before a restart
	isKnown bool               // whether startWatch has looked for a Watcher
	stale   bool               // whether the source has changed since the latest call to Resolve started
	resting bool               // whether a change triggered a lookup less than Config.Rest ago

	// queued is set while a notification is in the inbox, so that a busy Watcher cannot flood the loop.
	queued atomic.Bool
}

// startWatch starts to watch the source of s, unless s is not a Watcher or is already being watched.
func (r *Finder) startWatch(s *resolverState) {
	if s.watch.isKnown {
		return
	}
	s.watch.isKnown = true
	var watcher resolver.Watcher
	if err := r.cfg.Ask("Resolver.Unwrap", func() { watcher, _ = plugin.As[resolver.Watcher](s.resolver) }); err != nil {
		r.cfg.Errors.Add(1)
		r.cfg.Log.Report(nodelog.Event{Level: slog.LevelWarn, Text: watchFailed, Variant: s.name, Args: []any{"resolver", s.name}, Err: err})
	} else if watcher != nil {
		s.watch.ctx, s.watch.stop = context.WithCancel(r.cfg.Jobs.Context)
		r.runWatch(s, watcher)
	}
}

// runWatch calls Watch in the background, and again with exponential backoff whenever it fails.
func (r *Finder) runWatch(s *resolverState, watcher resolver.Watcher) {
	w, began := &s.watch, r.cfg.Jobs.Now().Mono
	if w.ctx.Err() != nil {
		return
	}
	changed := func() {
		if !w.queued.Swap(true) {
			r.cfg.Jobs.Post(func() {
				w.queued.Store(false)
				w.stale = true
				r.refresh(s)
			})
		}
	}
	r.cfg.Jobs.Call("watch "+s.name, "Resolver.Watch", func() error { return watcher.Watch(w.ctx, changed) }, func(err error) {
		if err == nil || w.ctx.Err() != nil {
			return
		}
		if time.Duration(r.cfg.Jobs.Now().Mono-began) > maxWatchBackoff {
			w.backoff = 0
		}
		w.backoff = backoff.New(time.Second, maxWatchBackoff).After(w.backoff)
		r.cfg.Errors.Add(1)
		r.cfg.Log.Report(nodelog.Event{Level: slog.LevelWarn, Text: watchFailed, Variant: s.name,
			Args: []any{"resolver", s.name, "retry", w.backoff}, Err: redact.Error(err)})
		r.cfg.Jobs.After(w.backoff, func() { r.runWatch(s, watcher) })
	})
}

// refresh calls s if its source has changed. A call that is in progress may have read the source before the change,
// so refresh runs again when that call returns, and when the rest period is over.
func (r *Finder) refresh(s *resolverState) {
	w := &s.watch
	if !w.stale || w.resting || s.cancel != nil || w.ctx.Err() != nil {
		return
	}
	w.resting = true
	r.cfg.Jobs.After(r.cfg.Rest, func() {
		w.resting = false
		r.refresh(s)
	})
	r.call(s)
}
