package memberlist

import (
	"cmp"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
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

// Write logs one line as a warning.
func (l *logger) Write(line []byte) (int, error) {
	l.mu.Lock()
	isClosed := l.isClosed
	l.mu.Unlock()
	if !isClosed {
		l.out.Printf("[WARN] memberlist: grapevine: %s", line)
	}
	return len(line), nil
}

// close discards later lines, because the application may close its log after Shutdown.
func (l *logger) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isClosed = true
}

// handler returns the default log handler of the Grapevine node.
func (l *logger) handler() slog.Handler {
	return slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey || a.Key == slog.LevelKey {
			return slog.Attr{}
		}
		return a
	}})
}

// reportLegacy sets the gauge of the legacy members in both metrics libraries. Which of them memberlist uses, and the
// application has therefore configured, depends on its version and on build tags.
func reportLegacy(conf *Config, n int) {
	var labels []metrics.Label
	var armonLabels []armon.Label
	for _, l := range conf.MetricLabels {
		labels, armonLabels = append(labels, metrics.Label(l)), append(armonLabels, armon.Label(l))
	}
	key := []string{"memberlist", "grapevine", "legacy"}
	metrics.SetGaugeWithLabels(key, float32(n), labels)
	armon.SetGaugeWithLabels(key, float32(n), armonLabels)
}
