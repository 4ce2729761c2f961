package gossip_test

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// logBuffer records the text of a log.
type logBuffer struct {
	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func (b *logBuffer) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(b, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// entry is one log record.
type entry struct {
	level slog.Level
	text  string
	attrs map[string]slog.Value
	after time.Duration // time since the log was created
}

// logRecorder is a slog.Handler that records everything at level Info or above.
type logRecorder struct {
	began time.Time
	mu    sync.Mutex // guards all
	all   []entry
}

func (l *logRecorder) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo
}
func (l *logRecorder) WithAttrs([]slog.Attr) slog.Handler { panic("not used") }
func (l *logRecorder) WithGroup(string) slog.Handler      { panic("not used") }

func (l *logRecorder) Handle(_ context.Context, r slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := entry{level: r.Level, text: r.Message, attrs: map[string]slog.Value{},
		after: r.Time.Sub(l.began)}
	r.Attrs(func(a slog.Attr) bool { e.attrs[a.Key] = a.Value; return true })
	l.all = append(l.all, e)
	return nil
}

// recordLog sets cfg.Logger to a recording logger and returns its records.
func recordLog(cfg *gossip.Config) *logRecorder {
	l := &logRecorder{began: time.Now()}
	cfg.Logger = slog.New(l)
	return l
}

// of returns the records with the given message at level from or above. An empty text matches every message.
func (l *logRecorder) of(text string, from slog.Level) (found []entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.all {
		if e.level >= from && (text == "" || e.text == text) {
			found = append(found, e)
		}
	}
	return found
}
