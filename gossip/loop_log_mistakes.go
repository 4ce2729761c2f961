package gossip

import (
	"fmt"
	"log/slog"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// warnIfReserved logs a warning if the write or deletion c interferes with a reserved key.
func (l *loop) warnIfReserved(c *command) {
	var text string
	switch {
	case c.Op == core.OpDelete && !c.isUnbar && syskeys.IsBan(c.Key) && l.g.records.Get(c.Key) != nil:
		text = "the application deleted a reserved key, which lifts a ban; if that was a mistake, call Bar again"
	case !syskeys.IsReserved(c.Key) || l.isConventional(c):
		return
	case c.isProtected:
		text = "the application deleted a reserved key, which stays while it is in use; skip the reserved keys"
	case c.Op == core.OpDelete:
		text = "the application deleted a reserved key, which may disrupt membership"
	default:
		text = "the application wrote a reserved key, which may disrupt membership; use another key"
	}
	l.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: text, Key: c.Key})
}

// isConventional reports whether c uses a reserved key as intended. Programs that are ported from CockroachDB
// publish the cluster ID, the sentinel and descriptors themselves, and members.View.Forget deletes the descriptor
// of a failed node.
func (l *loop) isConventional(c *command) bool {
	id, isNode := descriptorNode(c.Key)
	switch {
	case c.Op == core.OpDelete && isNode:
		rec := l.g.descriptorRecord(id)
		return rec == nil || l.g.records.Get(syskeys.Suspicion(uint64(id), rec.Stamp().Wall)) != nil
	case c.Op == core.OpDelete:
		return false
	case isNode:
		return describes(c.Value, id)
	case c.Key == KeySentinel: // a sentinel that never expires cannot reveal a partition
		return c.TTL > 0 && (c.Value == l.state.cluster || l.state.cluster == "")
	}
	return c.Key == KeyClusterID // a wrong cluster ID is refused with an error
}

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
