package gossip

import (
	"errors"
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// shutdownLog logs the beginning and the outcome of the node's shutdown, whichever call has caused it. A log that ends
// without the outcome therefore shows that the process was killed. Only the event loop may use it.
type shutdownLog struct {
	loopEnv

	began   int64 // monotonic time at which the node began to shut down
	isBegun bool  // the beginning of the shutdown has been logged

	isHandingOver bool // the node has handled an OpLeave
	hasLeft       bool // the first OpLeave deleted the node's descriptor

	interruption error // why Shutdown or Stop returned before its last step, or nil
	loss         error // why writes may be lost, or nil
}

// lateLogTimeout is how long the Logger has for the last lines after the shutdown has timed out.
const lateLogTimeout = 100 * time.Millisecond

// begin logs that the shutdown has begun, unless it has done so before.
func (s *shutdownLog) begin() {
	if !s.isBegun {
		s.isBegun = true
		s.began = s.now().Mono
		s.log.Report(nodelog.Event{Level: slog.LevelInfo, Text: "node is shutting down"})
	}
}

// leave is called for each OpLeave. Outside of a shutdown, its line explains why the links close.
func (s *shutdownLog) leave(stays bool) {
	if s.isHandingOver {
		return
	}
	s.isHandingOver = true
	s.hasLeft = !stays
	if !s.isBegun {
		s.log.Report(nodelog.Event{Level: slog.LevelInfo, Text: "node is leaving the cluster"})
	}
}

// interrupted logs the error with which Shutdown or Stop has given up. The process may exit before the node has stopped.
func (s *shutdownLog) interrupted(err error) {
	s.interruption = err
	s.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "shutdown was cut short", Err: err})
}

// unconfirmed logs that no peer has confirmed the node's last writes, unless it has done so before.
func (s *shutdownLog) unconfirmed(loss error) {
	if s.loss != nil {
		return
	}
	s.loss = loss
	s.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "node is stopping before its peers confirmed its last writes"})
}

// finish queues the node's last line. The error says what went wrong beyond what s has been told, and may be nil.
func (s *shutdownLog) finish(err error) {
	e := nodelog.Event{Level: slog.LevelInfo, Text: "shutdown finished", Args: []any{"left", s.hasLeft}}
	if s.isBegun { // otherwise, an error has stopped the node
		e.Args = append(e.Args, "after", time.Duration(s.now().Mono-s.began).Round(time.Millisecond))
	}
	e.Err = errors.Join(s.interruption, err, s.loss)
	if e.Err != nil {
		e.Level = slog.LevelWarn
	}
	s.log.QueueLast(e)
}

// flushLate waits for the last lines to be logged after the shutdown has timed out, but only briefly.
func (s *shutdownLog) flushLate() {
	logged := s.log.FlushLate()
	if logged == nil {
		return
	}
	expired := make(chan struct{})
	defer s.cfg.Clock.AfterFunc(lateLogTimeout, func() { close(expired) }).Stop()
	select {
	case <-logged:
	case <-expired:
	}
}
