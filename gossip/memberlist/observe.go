package memberlist

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"reflect"
	"sync"
	"time"

	armon "github.com/armon/go-metrics"
	"github.com/hashicorp/go-metrics"
)

// warnInterval is the minimum time between two warnings of the same kind, because peers can cause most of them.
const warnInterval = 10 * time.Second

// A logger writes to the application's log in memberlist's format, from which programs parse the level. It is safe for
// concurrent use.
type logger struct {
	out *log.Logger

	mu       sync.Mutex           // guards the fields below
	warnedAt map[string]time.Time // by format string
	isClosed bool
}

func newLogger(conf *Config) *logger {
	out := conf.Logger
	if out == nil {
		out = log.New(cmp.Or[io.Writer](conf.LogOutput, os.Stderr), "", log.LstdFlags)
	}
	return &logger{out: out, warnedAt: make(map[string]time.Time)}
}

func (l *logger) warn(format string, args ...any) {
	l.mu.Lock()
	isDue := time.Since(l.warnedAt[format]) >= warnInterval
	if isDue {
		l.warnedAt[format] = time.Now()
	}
	l.mu.Unlock()
	if isDue {
		fmt.Fprintf(l, format, args...)
	}
}

// Write logs one line as a warning, unless it only repeats what memberlist logs as information.
func (l *logger) Write(line []byte) (int, error) {
	l.mu.Lock()
	isClosed := l.isClosed
	l.mu.Unlock()
	level := "WARN"
	if bytes.HasPrefix(line, []byte(`msg="member suspected`)) || bytes.HasPrefix(line, []byte(`msg="member failed"`)) {
		level = "INFO" // this also follows a Shutdown without Leave
	}
	if !isClosed {
		l.out.Printf("[%s] memberlist: grapevine: %s", level, line)
	}
	return len(line), nil
}

// close discards later lines, because the application may close its log after Shutdown.
func (l *logger) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isClosed = true
}

// Level implements slog.Leveler for the default log of the Grapevine node. A member that is ending does not wait long for a node
// that only carries broadcasts, so the node's warnings about that would be false alarms.
func (b *bridge) Level() slog.Level {
	if b.isEnding() && !b.needsNode() {
		return slog.LevelError
	}
	return slog.LevelWarn
}

// handler returns the default log handler of the Grapevine node.
func (l *logger) handler(level slog.Leveler) slog.Handler {
	return slog.NewTextHandler(l, &slog.HandlerOptions{Level: level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey || a.Key == slog.LevelKey {
			return slog.Attr{}
		}
		return a
	}})
}

// metricLabels returns the field MetricLabels of a configuration, or the zero Value for a fork that predates the field.
func metricLabels[T Config | NetTransportConfig](conf *T) reflect.Value {
	return reflect.ValueOf(conf).Elem().FieldByName("MetricLabels")
}

// reportLegacy sets the gauge of the legacy members in both metrics libraries. Which of them memberlist uses, and the
// application has therefore configured, depends on its version and on build tags.
func reportLegacy(conf *Config, n int) {
	var labels []metrics.Label
	var armonLabels []armon.Label
	if all := metricLabels(conf); all.IsValid() {
		for _, v := range all.Seq2() {
			l := metrics.Label{Name: v.FieldByName("Name").String(), Value: v.FieldByName("Value").String()}
			labels, armonLabels = append(labels, l), append(armonLabels, armon.Label(l))
		}
	}
	key := []string{"memberlist", "grapevine", "legacy"}
	metrics.SetGaugeWithLabels(key, float32(n), labels)
	armon.SetGaugeWithLabels(key, float32(n), armonLabels)
}
