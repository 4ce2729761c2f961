package nodetest

import (
	"context"
	"log/slog"
	"strings"
	"sync"

	"github.com/grapevine-go/grapevine/gossip"
)

// A Log records what its loggers write, both as records and as text. The zero value is an empty log. A Log is safe
// for concurrent use.
type Log struct {
	mu      sync.Mutex // guards records and text
	records []slog.Record
	text    strings.Builder
}

// A Record is one record of a [Log].
type Record struct {
	Level   slog.Level
	Message string
	Attrs   map[string]slog.Value // omits the attributes that [slog.Logger.With] added
	PC      uintptr               // as in [slog.Record]
}

// RecordLog sets cfg.Logger to a logger at level Info, and returns its log.
func RecordLog(cfg *gossip.Config) *Log {
	l := new(Log)
	cfg.Logger = l.Logger(slog.LevelInfo)
	return l
}

// Logger returns a logger that adds the records at the given level or above to l.
func (l *Log) Logger(level slog.Level) *slog.Logger {
	return slog.New(handler{slog.NewTextHandler(&l.text, &slog.HandlerOptions{Level: level}), l})
}

// Records returns the records with the given message at the given level or above. An empty message matches all.
func (l *Log) Records(message string, level slog.Level) (found []Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.records {
		if r.Level >= level && (message == "" || r.Message == message) {
			attrs := make(map[string]slog.Value)
			for a := range r.Attrs {
				attrs[a.Key] = a.Value
			}
			found = append(found, Record{Level: r.Level, Message: r.Message, Attrs: attrs, PC: r.PC})
		}
	}
	return found
}

// String returns the log in the format of [slog.TextHandler].
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Count returns the number of lines of [Log.String] that contain text.
func (l *Log) Count(text string) (n int) {
	for line := range strings.Lines(l.String()) {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// Reset empties the log.
func (l *Log) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = nil
	l.text.Reset()
}

// A handler adds records to a Log. The embedded handler writes to the text of that Log.
type handler struct {
	slog.Handler
	log *Log
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	h.log.records = append(h.log.records, r.Clone())
	return h.Handler.Handle(ctx, r)
}

func (h handler) WithAttrs(a []slog.Attr) slog.Handler { return handler{h.Handler.WithAttrs(a), h.log} }

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.log}
}
