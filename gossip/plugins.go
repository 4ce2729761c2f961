package gossip

import (
	"fmt"
	"log/slog"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// warnAboutWrappers logs the plugins that hide optional interfaces of the plugins that they embed, unless the node would
// behave the same with those.
func (l *loop) warnAboutWrappers() {
	warn := func(wrapper any, hidden string, matters bool) {
		if matters {
			kind := fmt.Sprintf("%T", wrapper)
			l.log.Report(nodelog.Event{Level: slog.LevelWarn, Variant: kind + hidden, Args: []any{"type", kind, "hides", hidden},
				Text: "plugin hides an optional interface of the plugin that it wraps; give it an Unwrap method"})
		}
	}
	t := l.cfg.Transport
	limiter, ok := plugin.Hidden[transport.FrameLimiter](t)
	warn(t, "transport.FrameLimiter", ok && limiter.MaxFrame() > 0 && limiter.MaxFrame() < l.cfg.Limits.Frame)
	allower, ok := plugin.Hidden[transport.PlaintextAllower](t)
	warn(t, "transport.PlaintextAllower", ok && allower.AllowsPlaintext())
	_, ok = plugin.Hidden[transport.Refuser](t)
	warn(t, "transport.Refuser", ok)
	_, ok = plugin.Hidden[clock.Manual](l.cfg.Clock)
	warn(l.cfg.Clock, "clock.Manual", ok)
	for _, r := range l.cfg.Resolvers {
		_, ok = plugin.Hidden[resolver.Watcher](r)
		warn(r, "resolver.Watcher", ok)
	}
}
