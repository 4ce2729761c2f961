package gossip

import (
	"fmt"
	"log/slog"
	"reflect"
	"strings"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// setMember tells the wrappers of conn which node is at the other end; see transport.MemberOf.
func setMember(conn transport.Link, id uint64, name string) {
	_ = tasks.Guard(func() error { // an Unwrap method that panics only leaves the member unknown
		for layer := range plugin.Layers(conn) {
			if r, ok := layer.(plugin.MemberRecorder); ok {
				r.SetMember(plugin.Member{NodeID: id, Name: sanitizeName(name)})
			}
		}
		return nil
	})
}

// warnAboutWrappers logs the plugins that hide optional interfaces of the plugins that they embed.
func (l *loop) warnAboutWrappers() {
	warn := func(wrapper any, hidden ...string) {
		if names := strings.Join(strings.Fields(strings.Join(hidden, " ")), ", "); names != "" {
			kind := fmt.Sprintf("%T", wrapper)
			l.log.Report(nodelog.Event{Level: slog.LevelWarn, Variant: kind, Args: []any{"type", kind, "hides", names},
				Text: "plugin hides optional interfaces of the plugin that it wraps; give it an Unwrap method"})
		}
	}
	t := l.cfg.Transport
	warn(t, ifHidden[transport.FrameLimiter](t), ifHidden[transport.PlaintextAllower](t), ifHidden[transport.Refuser](t))
	warn(l.cfg.Clock, ifHidden[clock.Manual](l.cfg.Clock))
	for _, r := range l.cfg.Resolvers {
		warn(r, ifHidden[resolver.Watcher](r))
	}
}

// ifHidden returns the name of the interface I if p hides it, and otherwise "".
func ifHidden[I, P any](p P) string {
	if !plugin.Hides[I](p) {
		return ""
	}
	return reflect.TypeFor[I]().String()
}
