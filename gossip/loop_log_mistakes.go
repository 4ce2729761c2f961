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
	var warnings []nodelog.Event
	if err := l.askPlugin("a method of a wrapped plugin", func() { warnings = wrapperWarnings(&l.cfg) }); err != nil {
		l.log.Report(nodelog.Event{Level: slog.LevelError, Text: "plugin violated its contract", Err: err})
		return
	}
	for _, e := range warnings {
		l.log.Report(e)
	}
}

func wrapperWarnings(cfg *Config) (warnings []nodelog.Event) {
	warn := func(wrapper any, hidden string, matters bool) {
		if matters {
			kind := fmt.Sprintf("%T", wrapper)
			warnings = append(warnings, nodelog.Event{
				Level:   slog.LevelWarn,
				Text:    "plugin hides an optional interface of the plugin that it wraps; give it an Unwrap method",
				Variant: kind + hidden,
				Args:    []any{"type", kind, "hides", hidden},
			})
		}
	}

	t := cfg.Transport
	limiter, ok := plugin.Hidden[transport.FrameLimiter](t)
	warn(t, "transport.FrameLimiter", ok && limiter.MaxFrame() > 0 && limiter.MaxFrame() < cfg.Limits.Frame)
	allower, ok := plugin.Hidden[transport.PlaintextAllower](t)
	warn(t, "transport.PlaintextAllower", ok && allower.AllowsPlaintext())
	_, ok = plugin.Hidden[transport.Refuser](t)
	warn(t, "transport.Refuser", ok)
	_, ok = plugin.Hidden[clock.Manual](cfg.Clock)
	warn(cfg.Clock, "clock.Manual", ok)

	for _, r := range cfg.Resolvers {
		_, ok = plugin.Hidden[resolver.Watcher](r)
		warn(r, "resolver.Watcher", ok)
	}
	return warnings
}
