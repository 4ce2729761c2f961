package daemon

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// selfHandler adds the local node's ID and name to every record under the keys "self" and "self_name", as the library
// does for its own records. It looks the ID up each time, because with --keep-id the ID is not known at startup and can change.
type selfHandler struct {
	slog.Handler
	id   func() gossip.NodeID
	name string // may be empty if the settings are invalid
}

func (h selfHandler) Handle(ctx context.Context, r slog.Record) error {
	if h.name != "" {
		r = r.Clone()
		r.AddAttrs(slog.String("self_name", h.name))
	}
	return h.Handler.WithAttrs([]slog.Attr{slog.Uint64("self", uint64(h.id()))}).Handle(ctx, r)
}

// maxQueuedLines is the maximum number of log lines waiting to be written. Further lines are dropped and counted.
const maxQueuedLines = 1000

// A LogWriter forwards log lines to another writer without ever blocking, so that a full pipe cannot stall the
// node. It drops lines if its queue is full. Write is safe for concurrent use.
type LogWriter struct {
	w       io.Writer
	queue   chan []byte
	dropped atomic.Int64
	// report is the logger that reports the number of dropped lines. It is nil until reportDropped is called.
	report  atomic.Pointer[slog.Logger]
	closing chan struct{}
	done    chan struct{}
}

// NewLogWriter returns a LogWriter that writes to w from a background goroutine. The caller must call Close.
func NewLogWriter(w io.Writer) *LogWriter {
	l := &LogWriter{w: w, queue: make(chan []byte, maxQueuedLines),
		closing: make(chan struct{}), done: make(chan struct{})}
	go l.run()
	return l
}

// Write queues a copy of line, or drops it if the queue is full. It never returns an error.
func (l *LogWriter) Write(line []byte) (int, error) {
	select {
	case l.queue <- bytes.Clone(line):
	default:
		l.dropped.Add(1)
	}
	return len(line), nil
}

func (l *LogWriter) run() {
	defer close(l.done)
	for {
		select {
		case line := <-l.queue:
			l.writeLine(line)
		case <-l.closing:
			for len(l.queue) > 0 {
				l.writeLine(<-l.queue)
			}
			return
		}
	}
}

// reportDropped makes l report dropped lines through log, which should itself write to l.
func (l *LogWriter) reportDropped(log *slog.Logger) { l.report.Store(log) }

// writeLine writes one line to the underlying writer. If the queue is then empty, it logs how many lines have been
// dropped since the last report.
func (l *LogWriter) writeLine(line []byte) {
	if _, err := l.w.Write(line); err != nil { // for example, a pipe without a reader; drop the line and keep running
		l.dropped.Add(1)
		return
	}
	if log := l.report.Load(); log != nil && len(l.queue) == 0 {
		if n := l.dropped.Swap(0); n > 0 {
			log.Warn("log lines dropped because the log was not read in time", "lines", n)
		}
	}
}

// Close flushes the queued lines. It gives up after a second, because nothing may be reading the log.
func (l *LogWriter) Close() {
	close(l.closing)
	select {
	case <-l.done:
	case <-time.After(time.Second):
	}
}
