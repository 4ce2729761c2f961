package gossip

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/transport"
)

// These log keys distinguish the node that logs an event from the other node involved. Both hold a node ID, or 0 if
// the node has none yet. The older keys "node", "name" and "addr" describe whichever of the two nodes the log line
// is about.
const (
	selfKey = "self"      // ID of the node that logs the line; present on every line
	peerKey = "peer_node" // ID of the other node; present only if the line is about another node
)

// A logEvent is a record for the Logger and, optionally, a notification for the Observer. The fields "peer",
// "from", "key" and "err" are left out of the record if they have their zero value.
type logEvent struct {
	level     slog.Level
	text      string // the log message; constant for each kind of event
	self      NodeID // ID of the local node; set by queueEvent
	peer      Peer
	aboutSelf bool           // whether peer describes the local node rather than another one
	from      transport.Addr // remote address of the link, if it differs from peer.Addr
	key       string
	err       error
	args      []any           // additional attributes, in the form that slog.Record.Add accepts
	observe   func(*Observer) // notifies the Observer; nil if the event is only logged
	source    uintptr         // program counter of the reporting code, for slog.HandlerOptions.AddSource
	variant   string          // distinguishes events with the same text for rate limiting
	unlimited bool            // bypasses logLimiter; for events that are already limited in another way
}

// locate records the source position of the code that reported e, which is the caller of locate's caller. It does
// nothing if e already has a position or there is no Logger.
func (e *logEvent) locate(logger *slog.Logger) {
	if logger == nil || e.source != 0 {
		return
	}
	var callers [1]uintptr
	runtime.Callers(3, callers[:]) // skip Callers, locate and its caller
	e.source = callers[0]
}

func (e *logEvent) log(logger *slog.Logger) {
	ctx := context.Background()
	if !logger.Enabled(ctx, e.level) {
		return
	}
	record := slog.NewRecord(time.Now(), e.level, e.text, e.source)
	record.Add(selfKey, uint64(e.self))
	if e.peer != (Peer{}) {
		if !e.aboutSelf {
			record.Add(peerKey, uint64(e.peer.NodeID))
		}
		record.Add("node", uint64(e.peer.NodeID))
		if e.peer.Name != "" {
			record.Add("name", e.peer.Name)
		}
		record.Add("addr", e.peer.Addr.String())
	}
	if !e.from.IsZero() {
		record.Add("from", e.from.String())
	}
	if e.key != "" {
		record.Add("key", e.key)
	}
	record.Add(e.args...)
	if e.err != nil {
		record.Add("err", e.err)
	}
	_ = logger.Handler().Handle(ctx, record) // slog.Logger also ignores handler errors
}

// callIfSet calls the Observer function f, unless it is nil.
func callIfSet[T any](f func(T), about T) {
	if f != nil {
		f(about)
	}
}

// maxQueuedEvents is the maximum number of events queued for the Logger, and likewise for the Observer. Further
// events are dropped and counted in Stats.EventsDropped.
const maxQueuedEvents = 1024

// eventLog delivers events to the Logger and the Observer on background goroutines, so that a slow handler cannot
// delay the loop. It is owned by the loop.
type eventLog struct {
	jobs
	logger   eventSink
	observer eventSink
	limiter  logLimiter // rate limit for the Logger; the Observer is not limited
	armed    bool       // whether a timer is set for the limiter's next deadline
}

// An eventSink is the queue of calls to the Logger or to the Observer. The loop appends to queue, and hands the
// calls to a goroutine one batch at a time. While busy is true, that goroutine owns batch and next.
type eventSink struct {
	name  string
	queue []func()
	batch []func()
	next  int // index in batch of the next call to make
	busy  bool
}

// report logs e and notifies the Observer. It must be called on the loop; other goroutines use Gossip.report.
func (l *eventLog) report(e logEvent) {
	e.locate(l.g.cfg.Logger)
	l.queueEvent(e)
	l.startSinks()
}

// queueEvent queues e for the Logger and the Observer, without starting its delivery.
func (l *eventLog) queueEvent(e logEvent) {
	e.locate(l.g.cfg.Logger)
	e.self = cmp.Or(e.self, l.g.GetNodeID()) // set only once, so that an event delayed by the limiter keeps its original ID
	cfg, now := &l.g.cfg, l.g.now().Mono
	if cfg.Logger != nil && l.limiter.allow(now, &e) {
		l.queueCall(&l.logger, func() { e.log(cfg.Logger) })
	}
	if cfg.Observer != nil && e.observe != nil {
		l.queueCall(&l.observer, func() { e.observe(cfg.Observer) })
	}
	l.arm(now)
}

func (l *eventLog) queueCall(s *eventSink, call func()) {
	if len(s.queue) == maxQueuedEvents {
		l.g.stats.eventsDropped.Add(1)
		return
	}
	s.queue = append(s.queue, call)
}

// arm sets a timer for the limiter's next deadline, at which suppressed events are summarized.
func (l *eventLog) arm(now int64) {
	if l.armed || len(l.limiter) == 0 {
		return
	}
	l.armed = true
	l.after(time.Duration(l.limiter.nextAt()-now), func() {
		l.armed = false
		now := l.g.now().Mono
		for _, e := range l.limiter.expire(now, false) {
			l.queueEvent(e)
		}
		l.startSinks()
		l.arm(now)
	})
}

// startSinks starts delivering the queued events, and reports whether any delivery is in progress.
func (l *eventLog) startSinks() (busy bool) {
	l.startSink(&l.logger)
	l.startSink(&l.observer)
	return l.logger.busy || l.observer.busy
}

// startSink starts a goroutine that delivers the queued events of s, unless one is running. If a handler calls
// runtime.Goexit in the middle of a batch, a new goroutine continues with the next event.
func (l *eventLog) startSink(s *eventSink) {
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
	l.background(s.name, func() error {
		for s.next < len(s.batch) {
			call := s.batch[s.next]
			s.next++
			if err := tasks.Guard(func() error { call(); return nil }); err != nil {
				l.g.stats.eventsDropped.Add(1)
			}
		}
		return nil
	}, func(error) {
		s.busy = false
		l.startSink(s)
	})
}

// flush starts delivering the events that remain at shutdown, including those that the limiter has suppressed, and
// reports whether there are any. It must only be called when all goroutines of the node have finished.
func (l *eventLog) flush() (more bool) {
	for _, e := range l.limiter.expire(l.g.now().Mono, true) {
		l.queueEvent(e)
	}
	l.logger.busy, l.observer.busy = false, false
	return l.startSinks()
}

// logLimiter rate-limits repeated log lines. The first three events of a kind are logged immediately. Further
// events are suppressed until the end of a backoff period, which starts at one minute and doubles up to
// maxLogBackoff.
//
// At the end of each period, the latest suppressed event is logged with two extra attributes: "omitted" counts the
// other suppressed events, and "ago" is the age of the event.
type logLimiter []*limitedEvents

const (
	logBurst       = 3
	maxKeysPerText = 256 // maximum number of limitKeys per log message; further keys share one rate limit
	minLogBackoff  = time.Minute
	maxLogBackoff  = 10 * time.Minute
)

// limitKey identifies a kind of event for rate limiting. It uses the peer's host without the port, because every
// incoming connection has a different source port.
type limitKey struct {
	text, variant, key, host string
	node                     NodeID
}

// limitedEvents is the rate-limiting state of one kind of event.
type limitedEvents struct {
	limitKey
	count    int
	until    int64 // monotonic time at which the backoff period ends
	backoff  time.Duration
	omitted  int      // number of events suppressed in this period
	latest   logEvent // the most recent suppressed event
	latestAt int64    // monotonic time at which the most recent suppressed event occurred
}

func limitKeyOf(e *logEvent) limitKey {
	if errors.Is(e.err, ErrLimit) || errors.Is(e.err, ErrTooLarge) {
		// A limit that is reached is one condition, however many keys and peers it affects.
		return limitKey{text: e.text, variant: e.variant}
	}
	from := e.peer.Addr
	if !e.from.IsZero() {
		from = e.from // prefer the actual remote address to the advertised one
	}
	host, _, err := net.SplitHostPort(from.String())
	if err != nil {
		host = from.String()
	}
	return limitKey{text: e.text, variant: e.variant, key: e.key, host: host, node: e.peer.NodeID}
}

// allow reports whether e may be logged now. If not, the limiter saves e to be logged at the end of the backoff
// period.
func (m *logLimiter) allow(now int64, e *logEvent) bool {
	if e.unlimited || e.level < slog.LevelInfo {
		return true
	}
	k := limitKeyOf(e)
	same := 0
	find := func(x *limitedEvents) bool {
		if x.text == k.text {
			same++
		}
		return x.limitKey == k
	}
	i := slices.IndexFunc(*m, find)
	if i < 0 && same >= maxKeysPerText {
		k = limitKey{text: e.text}
		i = slices.IndexFunc(*m, find)
	}
	if i < 0 {
		*m = append(*m, &limitedEvents{limitKey: k, count: 1, until: now + int64(minLogBackoff), backoff: minLogBackoff})
		return true
	}
	x := (*m)[i]
	if x.count++; x.count <= logBurst {
		return true
	}
	x.omitted++
	x.latest, x.latestAt = *e, now
	return false
}

// nextAt returns the monotonic time at which the earliest backoff period ends. m must not be empty.
func (m logLimiter) nextAt() int64 {
	return slices.MinFunc(m, func(a, b *limitedEvents) int { return cmp.Compare(a.until, b.until) }).until
}

// expire ends the backoff periods that are over, and returns the latest suppressed event from each. If the argument
// stops is true, the node is shutting down and all periods end. The limiter drops its state for each kind of event
// that had nothing suppressed.
func (m *logLimiter) expire(now int64, stops bool) (events []logEvent) {
	*m = slices.DeleteFunc(*m, func(x *limitedEvents) bool {
		if now < x.until && !stops {
			return false
		}
		if x.omitted == 0 {
			return true
		}
		e := x.latest
		e.unlimited = true
		e.args = append(slices.Clip(e.args), "omitted", x.omitted-1,
			"ago", time.Duration(now-x.latestAt).Round(time.Second))
		e.observe = nil // the Observer was already notified when the event occurred
		events = append(events, e)
		x.omitted, x.latest = 0, logEvent{}
		x.count = logBurst
		x.backoff = min(2*x.backoff, maxLogBackoff)
		x.until = now + int64(x.backoff)
		return false
	})
	return events
}
