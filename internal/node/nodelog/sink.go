package nodelog

import (
	"fmt"
	"log/slog"
	"os"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
)

const loggerMethod = "the Handler of Config.Logger"

// A Call is a call of the application's Logger or Observer.
type Call struct {
	Method string // names the callee if it makes a mistake
	Func   func()

	event *Event // what the Logger is to log; nil for the Observer
}

// callOf returns the call that logs e.
func (l *Log) callOf(e *Event) Call {
	return Call{Method: loggerMethod, Func: func() { e.log(l.cfg.Logger) }, event: e}
}

// A sink is the queue of calls to the Logger or to the Observer. The loop appends to queue, and hands the
// calls to a goroutine one batch at a time. While busy is true, that goroutine owns batch and next.
type sink struct {
	name  string
	queue []Call
	batch []Call
	next  int // index in batch of the next call to make
	busy  bool

	activity stalls.Activity // is in progress while busy is true
}

// initSinks names the sinks, and says how each is reported if it is stuck.
func (l *Log) initSinks() {
	l.observer.name = "Observer"
	l.observer.activity.Name = "Config.Observer"
	l.observer.activity.Hint = "the Observer gets no further events, and they are dropped once its queue is full; " +
		"move work that blocks to another goroutine"

	l.logger.name = "Logger"
	l.logger.activity.Name = loggerMethod
	l.logger.activity.Tell = func() {
		go l.reportLoss(l.cfg.Self(), callout.Mistake(loggerMethod, "is stuck")) // standard error may be what blocks the Logger
	}
}

// reportLoss writes to standard error that the Logger of the node self does not work, unless it has done so before.
func (l *Log) reportLoss(self Peer, err error) {
	if !l.hasUsedStderr.Swap(true) {
		fmt.Fprintf(os.Stderr, "gossip: the log of %v is being lost: %v\n", self, err)
	}
}

func (l *Log) queueCall(s *sink, call Call) {
	if len(s.queue) == maxQueuedEvents {
		l.cfg.Dropped.Add(1)
		return
	}
	s.queue = append(s.queue, call)
}

// startSinks starts delivering the queued events, and reports whether any delivery is in progress.
func (l *Log) startSinks() (busy bool) {
	l.startSink(&l.logger)
	l.startSink(&l.observer)
	return l.logger.busy || l.observer.busy
}

// startSink starts a goroutine that delivers the queued events of s, unless one is running. If a handler calls
// runtime.Goexit in the middle of a batch, a new goroutine continues with the next event.
func (l *Log) startSink(s *sink) {
	if s.busy {
		return
	}
	if s.next == len(s.batch) {
		s.batch, s.queue, s.next = s.queue, nil, 0
	}
	if len(s.batch) == 0 {
		return
	}
	s.busy = true
	l.cfg.Jobs.Stalls.Begin(&s.activity)
	l.cfg.Jobs.Background(s.name, func() error {
		for s.next < len(s.batch) {
			s.next++
			l.cfg.Jobs.Stalls.Step(&s.activity)
			l.deliver(s.batch[s.next-1])
		}
		return nil
	}, func(error) {
		s.busy = false
		l.cfg.Jobs.Stalls.End(&s.activity)
		l.startSink(s)
	})
}

// deliver makes the given call on the goroutine of a sink, and reports it if it panics or ends that goroutine.
func (l *Log) deliver(call Call) {
	err := callout.ErrGoexit
	defer func() {
		if err == nil {
			return
		}
		if err == callout.ErrGoexit {
			err = callout.Exited(call.Method)
		}
		l.cfg.Dropped.Add(1)
		e := Event{Level: slog.LevelError, Text: "Observer panicked", Err: err, Variant: call.Method}
		switch {
		case call.event == nil:
		case !call.event.isAboutLogger:
			e.Text, e.isAboutLogger = "Logger panicked", true
		default:
			l.reportLoss(call.event.self, err)
			return
		}
		l.cfg.Jobs.Post(func() { l.Report(e) })
	}()
	err = callout.Call(call.Method, func() error { call.Func(); return nil })
}
