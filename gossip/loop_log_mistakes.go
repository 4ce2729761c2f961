package gossip

import (
	"fmt"
	"log/slog"
	"strings"
	"time"
	"unicode"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// This file detects calls and settings that are valid but almost certainly mistakes. They only cause a warning, because
// a working program may depend on them.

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

// warnIfPattern logs a warning if prefix, which is matched literally, looks like a regular expression or a glob and
// therefore probably matches no key. The argument "use" names the setting or method that received the prefix.
func (g *Gossip) warnIfPattern(use, prefix string) {
	if strings.HasPrefix(prefix, "^") || strings.HasSuffix(prefix, "*") {
		g.warnOnce(use, nodelog.Event{
			Key:  prefix,
			Args: []any{"what", use},
			Text: `key prefix looks like a pattern but is matched literally; use a plain prefix such as "load:"`,
		})
	}
}

// warnOnce logs e as a warning, unless the node has already logged one of this kind. The kind must be a constant.
func (g *Gossip) warnOnce(kind string, e nodelog.Event) {
	if _, warned := g.warned.LoadOrStore(kind, nil); !warned {
		e.Level = slog.LevelWarn
		e.Locate(g.cfg.Logger)
		g.report(e)
	}
}

// leastTTL is the TTL below which a write is assumed to be missing its unit. A day, given in seconds, is still below it.
const leastTTL = 100 * time.Microsecond

// warnAboutMistakes logs a warning for each setting that is valid but almost certainly a mistake. The argument c is
// the Config as the application passed it. The thresholds are far below the values that tests use to reach a limit
// or to run quickly.
func (g *Gossip) warnAboutMistakes(c *Config) {
	warn := func(text, setting string, value any) {
		g.report(nodelog.Event{Level: slog.LevelWarn, Text: text, Variant: setting, Args: []any{"setting", setting, "value", value}})
	}

	l := &c.Limits
	t := &c.Timers
	for _, s := range []struct {
		name        string
		value, most int64
	}{
		{"Limits.Bytes", l.Bytes, 1024}, // the reserved keys of a single node take about 700 bytes
		{"Limits.WriterBytes", l.WriterBytes, 512},
		{"Limits.Key", int64(l.Key), 16}, // the key of a descriptor is usually longer
		{"Limits.Value", int64(l.Value), 64},
	} {
		if 0 < s.value && s.value <= s.most {
			warn("size limit allows almost no writes; it is in bytes, so write 50 << 20 for 50 MiB", s.name, s.value)
		}
	}
	if 0 < l.Infos && l.Infos <= 3 { // a descriptor, the sentinel and the cluster ID
		warn("entry limit allows only the reserved keys; raise it", "Limits.Infos", l.Infos)
	}

	for _, s := range []struct {
		name         string
		value, least time.Duration
	}{
		{"Interval", c.Interval, 100 * time.Microsecond},
		{"Timers.Ping", t.Ping, time.Millisecond},
		{"Timers.Advert", t.Advert, time.Microsecond},
		{"Timers.Graft", t.Graft, time.Microsecond},
		{"Timers.Quiet", t.Quiet, time.Millisecond},
		{"Timers.Pace", t.Pace, time.Microsecond},
		{"Timers.Resolve", t.Resolve, 100 * time.Microsecond},
		{"Timers.TombstoneTTL", t.TombstoneTTL, time.Millisecond},
		{"Timers.MaxTTL", t.MaxTTL, time.Millisecond},
		{"Timers.MaxSkew", t.MaxSkew, 100 * time.Microsecond},
		{"Timers.Sentinel", t.Sentinel, time.Millisecond},
		{"Timers.ClusterID", t.ClusterID, time.Millisecond},
		{"Timers.Dial", t.Dial, time.Millisecond},
		{"Timers.Shutdown", t.Shutdown, time.Millisecond},
	} {
		if 0 < s.value && s.value < s.least {
			warn("duration is too short to be intended; it is in nanoseconds, so write 5 * time.Second for 5 s", s.name, s.value)
		}
	}

	for _, s := range [][2]string{{"ClusterID", c.ClusterID}, {"Name", c.Name}, {"Zone", c.Zone}} {
		if looksMistyped(s[1]) {
			warn("name has stray punctuation, whitespace or a typographic dash, so it differs from the name without it", s[0], s[1])
		}
	}
}

// looksMistyped reports whether name has characters that usually come from copying it out of a text or a file. It
// allows other punctuation at the start, because a node may be named after its address, such as "./node.sock".
func looksMistyped(name string) bool {
	const around = " \t\r\n'\"`“”„‘’"
	isTypographicDash := func(r rune) bool { return r != '-' && unicode.Is(unicode.Pd, r) || r == '\u2212' }
	return strings.TrimRight(strings.TrimLeft(name, around), around+".,;:-") != name || strings.ContainsFunc(name, isTypographicDash)
}

// warnIfFleeting logs a warning if the write c expires before any other node can read it.
func (g *Gossip) warnIfFleeting(c *command) {
	if ttl := time.Duration(c.TTL); 0 < ttl && ttl < leastTTL {
		g.warnOnce("TTL", nodelog.Event{
			Text: "TTL is too short to be intended; it is in nanoseconds, so write 5 * time.Second for 5 s",
			Key:  c.Key,
			Args: []any{"ttl", ttl},
		})
	}
}

// warnAboutWrappers logs the plugins that hide optional interfaces of the plugins that they embed, unless the node would
// behave the same with those.
func (l *loop) warnAboutWrappers() {
	warn := func(wrapper any, hidden string, matters bool) {
		if matters {
			kind := fmt.Sprintf("%T", wrapper)
			l.log.Report(nodelog.Event{
				Level:   slog.LevelWarn,
				Text:    "plugin hides an optional interface of the plugin that it wraps; give it an Unwrap method",
				Variant: kind + hidden,
				Args:    []any{"type", kind, "hides", hidden},
			})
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
