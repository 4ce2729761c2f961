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
	check := func(method string, wrapper any, findHidden func() []string) {
		var hidden []string
		if err := l.askPlugin(method, func() { hidden = findHidden() }); err != nil {
			l.log.Report(nodelog.Event{Level: slog.LevelError, Text: "plugin violated its contract", Err: err, Variant: method})
			return
		}
		kind := fmt.Sprintf("%T", wrapper)
		for _, name := range hidden {
			l.log.Report(nodelog.Event{
				Level:   slog.LevelWarn,
				Text:    "plugin hides an optional interface of the plugin that it wraps; give it an Unwrap method",
				Variant: kind + name,
				Args:    []any{"type", kind, "hides", name},
			})
		}
	}

	t := l.cfg.Transport
	check("Transport.Unwrap, MaxFrame or AllowsPlaintext", t, func() (hidden []string) {
		if limiter, ok := plugin.Hidden[transport.FrameLimiter](t); ok && limiter.MaxFrame() > 0 && limiter.MaxFrame() < l.cfg.Limits.Frame {
			hidden = append(hidden, "transport.FrameLimiter")
		}
		if allower, ok := plugin.Hidden[transport.PlaintextAllower](t); ok && allower.AllowsPlaintext() {
			hidden = append(hidden, "transport.PlaintextAllower")
		}
		return append(hidden, nameIfHidden[transport.Refuser](t, "transport.Refuser")...)
	})
	check("Clock.Unwrap", l.cfg.Clock, func() []string { return nameIfHidden[clock.Manual](l.cfg.Clock, "clock.Manual") })
	for _, r := range l.cfg.Resolvers {
		check("Resolver.Unwrap", r, func() []string { return nameIfHidden[resolver.Watcher](r, "resolver.Watcher") })
	}
}

// nameIfHidden returns a list of name if p hides the interface I, and otherwise nil.
func nameIfHidden[I, P any](p P, name string) []string {
	if _, ok := plugin.Hidden[I](p); ok {
		return []string{name}
	}
	return nil
}
