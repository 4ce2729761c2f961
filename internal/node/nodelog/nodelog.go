// Package nodelog delivers the events of a node to the application's Logger and Observer. It calls both on background
// goroutines, so that a slow handler cannot delay the event loop, and limits the rate of repeated log lines.
package nodelog

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/transport"
)

// These log keys distinguish the node that logs an event from the other node involved. An ID is 0 if the node has none
// yet. The older keys "node", "name" and "addr" describe whichever of the two nodes the log line is about.
const (
	SelfKey = "self"      // ID of the node that logs the line; present on every line
	PeerKey = "peer_node" // ID of the other node; present only if the line is about another node

	// SelfNameKey is present on every line of a node that has a name. It comes last, because scripts match sequences of
	// the older keys.
	SelfNameKey = "self_name"
)

// An Event is a record for the Logger and, optionally, a notification for the Observer. Peer, From, Key and Err are
// left out of the record if they have their zero value.
type Event struct {
	Level     slog.Level
	Text      string // the log message; constant for each kind of event
	Peer      Peer
	AboutSelf bool           // whether Peer describes the local node rather than another one
	From      transport.Addr // remote address of the link, if it differs from Peer.Addr
	Key       string
	Err       error
	Args      []any  // additional attributes, in the form that slog.Record.Add accepts
	LateArgs  []any  // like Args, but after Err, which keeps the sequence of the keys that scripts already match
	Notify    *Call  // calls the Observer; nil if the event is only logged
	Variant   string // distinguishes events with the same Text for rate limiting
	Unlimited bool   // bypasses the rate limit; for events that are already limited in another way

	isAboutLogger bool // whether Err is a mistake of the Logger itself

	self   Peer          // the local node, without its address; set by Log.Queue
	paused time.Duration // the result of Config.Paused; set by Log.Queue
	source uintptr       // program counter of the reporting code, for slog.HandlerOptions.AddSource
}

// A Peer is the node that an Event is about.
type Peer struct {
	NodeID uint64
	Name   string
	Addr   transport.Addr
}

// Shown returns an address as it appears in a message. A seed may be a URL with a password, and a peer may advertise any text.
func Shown(a transport.Addr) string { return printable.String(redact.URL(a.String())) }

// String describes p for a message, as gossip.Peer does.
func (p Peer) String() string {
	switch {
	case p.NodeID == 0 && p.Addr.IsZero(): // an anonymous client of the unary RPC
		return "peer"
	case p.NodeID == 0:
		return "peer at " + Shown(p.Addr)
	case p.Addr.IsZero() && p.Name == "":
		return fmt.Sprintf("node %d", p.NodeID)
	case p.Addr.IsZero():
		return fmt.Sprintf("node %d %q", p.NodeID, p.Name)
	case p.Name == "":
		return fmt.Sprintf("node %d at %s", p.NodeID, Shown(p.Addr))
	}
	return fmt.Sprintf("node %d %q at %s", p.NodeID, p.Name, Shown(p.Addr))
}

// Locate records the source position of the code that reported e, which is the caller of Locate's caller. It does
// nothing if e already has a position or there is no Logger.
func (e *Event) Locate(logger *slog.Logger) {
	if logger == nil || e.source != 0 {
		return
	}
	var callers [1]uintptr
	runtime.Callers(3, callers[:]) // skip Callers, Locate and its caller
	e.source = callers[0]
}

func (e *Event) log(logger *slog.Logger) {
	ctx := context.Background()
	if !logger.Enabled(ctx, e.Level) {
		return
	}
	record := slog.NewRecord(time.Now(), e.Level, e.Text, e.source)
	record.Add(SelfKey, e.self.NodeID)
	if e.Peer != (Peer{}) {
		if !e.AboutSelf {
			record.Add(PeerKey, e.Peer.NodeID)
		}
		record.Add("node", e.Peer.NodeID)
		if e.Peer.Name != "" {
			record.Add("name", e.Peer.Name)
		}
		record.Add("addr", redact.URL(e.Peer.Addr.String()))
	}
	if !e.From.IsZero() {
		record.Add("from", e.From.String())
	}
	if e.Key != "" {
		record.Add("key", e.Key)
	}
	record.Add(e.Args...)
	if e.Err != nil {
		record.Add("err", e.Err)
	}
	record.Add(e.LateArgs...)
	if e.paused != 0 {
		record.Add("paused", e.paused.Round(time.Millisecond))
	}
	if e.self.Name != "" {
		record.Add(SelfNameKey, e.self.Name)
	}
	_ = logger.Handler().Handle(ctx, record) // slog.Logger also ignores handler errors
}

// maxQueuedEvents is the maximum number of events queued for the Logger, and likewise for the Observer. Further
// events are dropped and counted in Config.Dropped.
const maxQueuedEvents = 1024

// Config holds the dependencies of a Log.
type Config struct {
	Logger  *slog.Logger // nil if nothing is logged
	Jobs    *jobs.Runner
	Self    func() Peer    // returns the current ID and name of the local node; safe for concurrent use
	Dropped *atomic.Uint64 // counts the events that are lost because a queue is full or a handler panics

	// IsLimit reports whether the error of an event, which may be nil, says that a limit is reached. That is one
	// condition for the rate limit, however many keys and peers it affects.
	IsLimit func(error) bool

	// Paused returns the time that the node has just lost to a pause, or 0. It may be nil. Warnings carry that time, because
	// a node that was paused sees silent peers and failed dials although the network is sound.
	Paused func() time.Duration
}

// A Log delivers the events of one node. Only the event loop may use it.
type Log struct {
	cfg      Config
	logger   sink
	observer sink
	limiter  limiter // rate limit for the Logger; the Observer is not limited
	armed    bool    // whether a timer is set for the limiter's next deadline

	hasUsedStderr atomic.Bool // see reportLoss
}

// New returns an empty Log.
func New(cfg Config) *Log {
	l := &Log{cfg: cfg}
	l.initSinks()
	return l
}

// HasLogger reports whether there is a Logger. Without one, work that only leads to log lines can be skipped.
func (l *Log) HasLogger() bool { return l.cfg.Logger != nil }

// Shrink frees the memory that the rate limit keeps for kinds of events that no longer occur.
func (l *Log) Shrink() { l.limiter = shrink.Slice(l.limiter) }

// Report logs e and notifies the Observer.
func (l *Log) Report(e Event) {
	e.Locate(l.cfg.Logger)
	l.Queue(e)
	l.startSinks()
}

// Queue queues e for the Logger and the Observer, without starting its delivery.
func (l *Log) Queue(e Event) {
	e.Locate(l.cfg.Logger)
	if e.self.NodeID == 0 { // an event that the limiter has delayed keeps its original ID
		e.self = l.cfg.Self()
	}
	if e.AboutSelf && e.Peer != (Peer{}) {
		e.Peer.Name = cmp.Or(e.Peer.Name, e.self.Name)
	}
	if e.Level == slog.LevelWarn && e.paused == 0 && l.cfg.Paused != nil {
		e.paused = l.cfg.Paused()
	}
	now := l.cfg.Jobs.Now().Mono
	if l.HasLogger() && l.limiter.allow(now, &e, l.cfg.IsLimit) {
		l.queueCall(&l.logger, l.callOf(&e))
	}
	if e.Notify != nil {
		l.queueCall(&l.observer, *e.Notify)
	}
	l.arm(now)
}

// arm sets a timer for the limiter's next deadline, at which suppressed events are summarized.
func (l *Log) arm(now int64) {
	if l.armed || len(l.limiter) == 0 {
		return
	}
	l.armed = true
	l.cfg.Jobs.After(time.Duration(l.limiter.nextAt()-now), func() {
		l.armed = false
		now := l.cfg.Jobs.Now().Mono
		for _, e := range l.limiter.expire(now, false) {
			l.Queue(e)
		}
		l.startSinks()
		l.arm(now)
	})
}

// QueueLast queues e after the events that the limiter has suppressed. It is for the last line of a node, so it also
// bypasses the limit on the queue.
func (l *Log) QueueLast(e Event) {
	e.Locate(l.cfg.Logger)
	for _, suppressed := range l.limiter.expire(l.cfg.Jobs.Now().Mono, true) {
		l.Queue(suppressed)
	}
	e.self = l.cfg.Self()
	if l.HasLogger() {
		l.logger.queue = append(l.logger.queue, l.callOf(&e))
	}
}

// Flush starts delivering the events that remain at shutdown, and reports whether there are any. It must only be called
// when all goroutines of the node have finished.
func (l *Log) Flush() (more bool) {
	l.logger.busy, l.observer.busy = false, false
	return l.startSinks()
}

// FlushLate replaces Flush if some goroutines of the node have not finished. It starts delivering the remaining events
// to the Logger, and returns a channel that is closed afterward. It returns nil if there is no Logger, or if the Logger
// is itself stuck.
func (l *Log) FlushLate() (done <-chan struct{}) {
	if !l.HasLogger() || l.cfg.Jobs.Group.IsRunning(l.logger.name) {
		return nil
	}
	logged := make(chan struct{})
	calls := append(l.logger.batch[l.logger.next:], l.logger.queue...)
	l.cfg.Jobs.Spawn(l.logger.name, func() {
		defer close(logged)
		for _, call := range calls {
			l.deliver(call)
		}
	})
	return logged
}
