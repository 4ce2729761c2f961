package daemon

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// waitingLines limits the lines that wait until the reader of the log goes on. Further ones are dropped.
const maxQueuedLines = 1000

// logWriter passes lines on to w, which may be a pipe that nobody reads. Write never waits for that. Any number
// of goroutines may call it.
type LogWriter struct {
	w       io.Writer
	queue   chan []byte
	dropped atomic.Int64
	report  atomic.Pointer[slog.Logger] // says how many, once there is room; nil: nobody does
	closing chan struct{}
	done    chan struct{}
}

func NewLogWriter(w io.Writer) *LogWriter {
	l := &LogWriter{w: w, queue: make(chan []byte, maxQueuedLines),
		closing: make(chan struct{}), done: make(chan struct{})}
	go l.run()
	return l
}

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

// reportDropped has log, which writes to l, say how many lines were dropped.
func (l *LogWriter) reportDropped(log *slog.Logger) { l.report.Store(log) }

// pass writes a line. Behind the last one that has waited, it says how many are missing.
func (l *LogWriter) writeLine(line []byte) {
	if _, err := l.w.Write(line); err != nil { // nobody reads the log now, and the node goes on
		l.dropped.Add(1)
		return
	}
	if log := l.report.Load(); log != nil && len(l.queue) == 0 {
		if n := l.dropped.Swap(0); n > 0 {
			log.Warn("lines of the log are missing here: nobody read them in time", "lines", n)
		}
	}
}

// close waits until all lines are written, but not for long: there may be no reader.
func (l *LogWriter) Close() {
	close(l.closing)
	select {
	case <-l.done:
	case <-time.After(time.Second):
	}
}
