package gossip

import (
	"log/slog"
	"strings"
	"time"
	"unicode"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// This file and loop_log_mistakes.go detect calls and settings that are valid but almost certainly mistakes. They only
// cause a warning, because a working program may depend on them.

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

// warnIfCodecIsFaulty logs a warning if err, the result of decoding the entry under key, shows a mistake in the codec. It is for
// readers that skip such an entry, so that no caller sees the error.
func (g *Gossip) warnIfCodecIsFaulty(key string, err error) {
	if callout.IsMistake(err) {
		g.warnOnce("Codec.Decode", nodelog.Event{Text: "skipped an entry because its codec is faulty", Key: key, Err: err})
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
		{"Timers.MaxSkew", t.MaxSkew, 100 * time.Microsecond},
		{"Timers.Sentinel", t.Sentinel, time.Millisecond},
		{"Timers.ClusterID", t.ClusterID, time.Millisecond},
		{"Timers.Dial", t.Dial, time.Millisecond},
		{"Timers.Shutdown", t.Shutdown, time.Millisecond},
		{"Timers.Counter", t.Counter, time.Millisecond},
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
