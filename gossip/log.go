package gossip

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/transport"
)

// Log keys that tell the two nodes of an event apart. Both hold a node ID, or 0 if the node has none yet. The
// older keys "node", "name" and "addr" describe the subject of a line, which can be either node.
const (
	selfKey = "self"      // the node that logs the line; present on every line
	peerKey = "peer_node" // the other node; present only on lines that are about one
)

// logEvent is an event for the Logger, and perhaps for the Observer. Zero fields are not logged.
type logEvent struct {
	level     slog.Level
	text      string // always the same for one kind of event
	self      NodeID // the local node; queueEvent sets it
	peer      Peer
	aboutSelf bool           // peer describes the local node
	from      transport.Addr // where the link comes from, if that is not the address of peer
	key       string
	err       error
	args      []any           // keys and values, as slog.Record.Add takes them
	observe   func(*Observer) // tells the Observer; nil: it does not hear of this
	source    uintptr         // program counter where the event arose, for slog.HandlerOptions.AddSource
	variant   string          // a further distinction for logLimiter
	unlimited bool            // logLimiter lets it pass, because something else limits it
}

// locate sets the source of e to the caller of the function that calls locate, unless e has one. It
// does nothing if there is no Logger.
func (e *logEvent) locate(logger *slog.Logger) {
	if logger == nil || e.source != 0 {
		return
	}
	var callers [1]uintptr
	runtime.Callers(3, callers[:]) // leaves out Callers, locate and its caller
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
	_ = logger.Handler().Handle(ctx, record) // as slog.Logger does
}

// callIfSet calls a function of an Observer, if it is set.
func callIfSet[T any](f func(T), about T) {
	if f != nil {
		f(about)
	}
}

// maxQueuedEvents is how many events may wait for the Logger or the Observer. Further ones are
// dropped and counted.
const maxQueuedEvents = 1024

// eventLog passes events to the Logger and the Observer. It belongs to the loop.
type eventLog struct {
	jobs
	logger   eventSink
	observer eventSink
	limiter  logLimiter // of events for the Logger
	armed    bool       // an alarm is set for the end of its first pause
}

// eventSink calls the Logger or the Observer. A goroutine makes the calls of one batch and then ends. batch
// and next belong to the goroutine while it runs.
type eventSink struct {
	name  string
	queue []func()
	batch []func()
	next  int // index in batch
	busy  bool
}

func (l *eventLog) report(e logEvent) {
	e.locate(l.g.cfg.Logger)
	l.queueEvent(e)
	l.startSinks()
}

// queueEvent queues e for the Logger and the Observer.
func (l *eventLog) queueEvent(e logEvent) {
	e.locate(l.g.cfg.Logger)
	e.self = cmp.Or(e.self, l.g.GetNodeID()) // a delayed event keeps the ID that the node had at the time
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

// arm sets an alarm for the end of the first pause of the limiter.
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

// startSinks starts the worker of each sink that has events queued, and reports whether any runs.
func (l *eventLog) startSinks() (busy bool) {
	l.startSink(&l.logger)
	l.startSink(&l.observer)
	return l.logger.busy || l.observer.busy
}

// startSink starts a goroutine that delivers the queued events, unless one runs. An event handler can end the
// goroutine before the end of a batch: the next one goes on.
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

// flush starts the delivery of the events that are left once the loop and its goroutines have ended. It
// reports whether there are any.
func (l *eventLog) flush() (more bool) {
	for _, e := range l.limiter.expire(l.g.now().Mono, true) {
		l.queueEvent(e)
	}
	l.logger.busy, l.observer.busy = false, false
	return l.startSinks()
}

// logLimiter limits how often the Logger gets the same kind of event. The first three events of a
// kind in a minute pass at once. Then the limiter passes one event at the end of each pause: the
// last one, with the number of omitted events as "omitted" and its age as "ago". Pauses double up
// to maxLogBackoff. So every omitted event is counted.
type logLimiter []*limitedEvents

const (
	logBurst       = 3
	maxKeysPerText = 256 // further events of one text share a key
	minLogBackoff  = time.Minute
	maxLogBackoff  = 10 * time.Minute
)

// limitKey identifies a kind of event. It leaves out the port of an address, since each dial comes
// from another port.
type limitKey struct {
	text, variant, key, host string
	node                     NodeID
}

// limitedEvents is a kind of event that was logged lately.
type limitedEvents struct {
	limitKey
	count    int
	until    int64 // Mono of the end of the pause
	backoff  time.Duration
	omitted  int      // events since the last one that was logged
	latest   logEvent // the last of these
	latestAt int64    // Mono of latest
}

func limitKeyOf(e *logEvent) limitKey {
	from := e.peer.Addr
	if !e.from.IsZero() {
		from = e.from // the actual address of the peer
	}
	host, _, err := net.SplitHostPort(from.String())
	if err != nil {
		host = from.String()
	}
	return limitKey{text: e.text, variant: e.variant, key: e.key, host: host, node: e.peer.NodeID}
}

// allow reports whether e may be logged now. If not, m keeps e for the end of the pause.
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

// nextAt returns the Mono of the end of the first pause. There is one.
func (m logLimiter) nextAt() int64 {
	return slices.MinFunc(m, func(a, b *limitedEvents) int { return cmp.Compare(a.until, b.until) }).until
}

// expire returns the last omitted event of each kind whose pause is over, or of all kinds if the node
// stops. It forgets kinds without any.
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
		e.observe = nil // the Observer got it at once
		events = append(events, e)
		x.omitted, x.latest = 0, logEvent{}
		x.count = logBurst
		x.backoff = min(2*x.backoff, maxLogBackoff)
		x.until = now + int64(x.backoff)
		return false
	})
	return events
}
