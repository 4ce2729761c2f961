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
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// expectMember lets the wrappers of conn find the node at the other end in its first frame; see transport.MemberOf.
func (v *env) expectMember(conn transport.Link) {
	eachRecorder(conn, func(r plugin.MemberRecorder) {
		r.Expect(func(frame []byte) (plugin.Member, bool) {
			f, err := wire.Decode(frame, v.limits.peers)
			if err != nil || f.Hello == nil {
				return plugin.Member{}, false
			}
			return plugin.Member{NodeID: f.NodeID, Name: sanitizeName(f.Hello.Name)}, true
		})
	})
}

// setMember tells the wrappers of conn which node is at the other end, in case they could not decode its first frame.
func setMember(conn transport.Link, id uint64, name string) {
	eachRecorder(conn, func(r plugin.MemberRecorder) { r.SetMember(plugin.Member{NodeID: id, Name: sanitizeName(name)}) })
}

func eachRecorder(conn transport.Link, f func(plugin.MemberRecorder)) {
	_ = tasks.Guard(func() error { // an Unwrap method that panics only leaves the member unknown
		for layer := range plugin.Layers(conn) {
			if r, ok := layer.(plugin.MemberRecorder); ok {
				f(r)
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
