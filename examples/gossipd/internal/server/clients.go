package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/proxyapi"
)

// ClientLimits bounds the memory that clients of the control API can make the daemon use. A zero field selects the
// default.
type ClientLimits struct {
	// Buffers is the size in bytes of each of three budgets: for values that are being received or sent, for the snapshots
	// that listings and new watches iterate over, and for the batches of sessions. A request waits until its budget has enough capacity.
	Buffers int

	// Connections is the maximum number of connections to the control API. The other two fields apply to the listeners for
	// proxies and for metrics.
	Connections, ProxyConnections, MetricsConnections int

	// OpenFiles is the limit on open files if Connections follows from it, and otherwise zero. It selects the advice in messages.
	OpenFiles int

	// WaitingReads is the maximum number of reads that wait for a revision.
	WaitingReads int

	// Watches is the maximum number of open watches, of keys, members and events.
	Watches int

	// Holds is the maximum number of requests that hold a key.
	Holds int

	// StallTimeout is how long a watch may go without accepting data before it is closed.
	StallTimeout time.Duration
}

// These are the defaults of ClientLimits.
const (
	DefaultBuffers      = 64 << 20
	DefaultWatches      = 1024
	DefaultHolds        = 1024
	DefaultStallTimeout = 30 * time.Second

	DefaultConnections        = 1 << 18
	DefaultProxyConnections   = proxyapi.MaxConnections
	DefaultMetricsConnections = 256
)

const (
	// smallBody is the size in bytes up to which a request body costs less than its connection, and needs no
	// reservation.
	smallBody = 4 << 10

	// maxRequest is the maximum size in bytes of the request headers, and of a body that does not carry a value.
	maxRequest = 64 << 10

	// pieceSize is the number of bytes that is encoded or written at a time.
	pieceSize = 32 << 10

	// shortStall is how long any request may wait for its client while it holds memory that is needed elsewhere.
	shortStall = 2 * time.Second

	// During a burst of writes, the queue of every stalled watch grows. With manyWatches or more, they could fill the
	// heap within one sweepInterval, so fastSweepInterval applies.
	sweepInterval     = 200 * time.Millisecond
	fastSweepInterval = 40 * time.Millisecond
	manyWatches       = 8
)

var errTooManyWatches = errors.New("too many watches")

// A budget is an amount of memory that concurrent requests share.
type budget struct {
	size      int
	free      *semaphore.Weighted
	waiting   atomic.Int32  // number of requests that are waiting for room
	measuring chan struct{} // has an element for each call of client.reserveFor that is measuring
}

func newBudget(size int) *budget {
	return &budget{size: size, free: semaphore.NewWeighted(int64(size)), measuring: make(chan struct{}, 4)}
}

// clients tracks the requests in progress, and closes those that hold memory without making progress.
type clients struct {
	limits            ClientLimits
	values, snapshots *budget

	// A batch can wait long for --max-write-rate, so it shares no budget with other requests. It takes from batchBodies
	// while it arrives, and from batches once its cost is known.
	batchBodies, batches *budget

	mu      sync.Mutex
	active  map[*client]bool
	watches int
}

func newClients(l ClientLimits) *clients {
	l.Buffers = cmp.Or(l.Buffers, DefaultBuffers)
	l.WaitingReads = cmp.Or(l.WaitingReads, DefaultWaitingReads)
	l.Watches = cmp.Or(l.Watches, DefaultWatches)
	l.Holds = cmp.Or(l.Holds, DefaultHolds)
	l.StallTimeout = cmp.Or(l.StallTimeout, DefaultStallTimeout)
	return &clients{
		limits: l, values: newBudget(l.Buffers), snapshots: newBudget(l.Buffers),
		batchBodies: newBudget(l.Buffers / 4), batches: newBudget(l.Buffers), active: map[*client]bool{},
	}
}

// A client is one request in progress. It wraps the request's body and its ResponseWriter, in order to record when
// the handler is blocked on the connection.
type client struct {
	http.ResponseWriter
	body   io.ReadCloser
	all    *clients
	path   string
	cancel context.CancelFunc

	query      url.Values // set by checkParams, so that a decision need not parse it again
	mustBeOpen net.Conn   // the connection of a change, and nil for a read; see dropAbandoned

	blockedSince atomic.Pointer[time.Time] // start of the read or write in progress; nil if there is none
	holds        atomic.Pointer[budget]    // the budget of the current reservation; nil if there is none
	reserved     int                       // size of the reservation in bytes; used only by the handler
	hasRead      bool                      // whether the handler has begun to read the body; used only by the handler
	isSending    atomic.Bool               // whether a watch is sending an event, as opposed to waiting for one

	// These fields are guarded by clients.mu.
	isWatch    bool
	wasSending bool // value of isSending at the previous sweep
}

type clientKey struct{}

// clientOf returns the client of a request that has passed through [clients.track].
func clientOf(r *http.Request) *client { return r.Context().Value(clientKey{}).(*client) }

// track returns a handler that registers each request for as long as h serves it.
func (cs *clients) track(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		c := &client{ResponseWriter: w, body: r.Body, all: cs, path: r.URL.Path, cancel: cancel}
		cs.mu.Lock()
		cs.active[c] = true
		cs.mu.Unlock()
		defer cs.remove(c)
		r = r.WithContext(context.WithValue(ctx, clientKey{}, c))
		r.Body = c
		switch {
		case carriesValue(r) || r.ContentLength == 0:
		case r.Method == http.MethodPost && !strings.HasPrefix(r.URL.Path, "/v1/"):
			// The status page limits the size of its forms, but not their number. Decoding copies a form several times.
			size := int64(cs.values.size)
			if r.ContentLength >= 0 {
				size = min(size, r.ContentLength)
			}
			if c.reserve(ctx, cs.values, 4*int(size)) != nil {
				panic(http.ErrAbortHandler)
			}
		default:
			r.Body = http.MaxBytesReader(w, c, maxRequest) // FormValue would buffer up to 32 MiB
		}
		h.ServeHTTP(c, r)
	})
}

func (cs *clients) remove(c *client) {
	c.cancel()
	c.release()
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.active, c)
	if c.isWatch {
		cs.watches--
	}
}

// beginWatch counts c as a watch until its request ends. It fails if the limit on watches has been reached.
func (c *client) beginWatch() error {
	cs := c.all
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.watches >= cs.limits.Watches {
		return fmt.Errorf("%w: the limit is %d: close some, or start this node with a larger --max-watches",
			errTooManyWatches, cs.limits.Watches)
	}
	cs.watches++
	c.isWatch = true
	return nil
}

// reserve waits until b has room for size bytes, and holds them until release is called or the request ends. It
// replaces any earlier reservation of c, so requests cannot deadlock. A size above that of b reserves all of b.
func (c *client) reserve(ctx context.Context, b *budget, size int) error {
	c.release()
	return c.exchange(ctx, b, size)
}

// exchange is like reserve, but keeps the earlier reservation while it waits. No request may exchange in the other direction.
func (c *client) exchange(ctx context.Context, b *budget, size int) error {
	if size = min(size, b.size); !b.free.TryAcquire(int64(size)) {
		b.waiting.Add(1)
		defer b.waiting.Add(-1)
		if err := b.free.Acquire(ctx, int64(size)); err != nil {
			return fmt.Errorf("%w: %w", errBusy, err)
		}
	}
	c.release()
	c.reserved = size
	c.holds.Store(b)
	return nil
}

// reserveFor is like reserve, but takes the size from measure, and reserves nothing if the size is small. Small
// requests therefore never wait for large ones. Only a few calls of measure run concurrently, because the node has to
// copy a value to report its size.
func (c *client) reserveFor(ctx context.Context, b *budget, measure func() int) error {
	b.measuring <- struct{}{}
	size := measure()
	<-b.measuring
	if size <= pieceSize {
		return nil
	}
	return c.reserve(ctx, b, size)
}

var errBusy = errors.New("the request ended while it was waiting for memory")

// release ends the reservation of c, if it has one.
func (c *client) release() {
	if b := c.holds.Swap(nil); b != nil {
		b.free.Release(int64(c.reserved))
	}
}

// shrink lowers the reservation of c to size bytes, if it has a larger one.
func (c *client) shrink(size int) {
	if b := c.holds.Load(); b != nil && size < c.reserved {
		b.free.Release(int64(c.reserved - size))
		c.reserved = size
	}
}

func (c *client) Read(p []byte) (int, error) {
	c.hasRead = true
	c.blockedSince.Store(new(time.Now()))
	defer c.blockedSince.Store(nil)
	n, err := c.body.Read(p)
	if err := c.checkAbandoned(); err != nil {
		return 0, err
	}
	return n, err
}

func (c *client) Close() error { return c.body.Close() }

// Write writes p in pieces, so that a client that reads a large response slowly does not count as stalled.
func (c *client) Write(p []byte) (n int, err error) {
	defer c.blockedSince.Store(nil)
	for n < len(p) && err == nil {
		c.blockedSince.Store(new(time.Now()))
		var written int
		written, err = c.ResponseWriter.Write(p[n:min(len(p), n+pieceSize)])
		n += written
	}
	return n, err
}

// FlushError and Unwrap are called by [http.ResponseController].
func (c *client) FlushError() error {
	c.blockedSince.Store(new(time.Now()))
	defer c.blockedSince.Store(nil)
	return http.NewResponseController(c.ResponseWriter).Flush()
}

func (c *client) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// run sweeps periodically until ctx is canceled.
func (cs *clients) run(ctx context.Context) {
	for {
		interval := sweepInterval
		cs.mu.Lock()
		if cs.watches >= manyWatches {
			interval = fastSweepInterval
		}
		cs.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
			for reason, paths := range cs.sweep(time.Now(), isHeapFull()) {
				slog.Warn("closed control API requests", "why", reason, "count", len(paths), "path", paths[0])
			}
		}
	}
}

// sweep closes the requests that must give up their memory, and returns their paths, grouped by the reason.
//
// Only a watch is closed merely for stalling. A listing may be piped to a pager, and an import may come from a slow
// program, so other requests may stall for as long as nothing else needs their memory.
//
// The changes that the node queues for a slow watch, and the deleted values that a snapshot retains, are in neither
// budget, because their size is unknown. They are reclaimed when heapFull reports that memory is running out.
func (cs *clients) sweep(now time.Time, heapFull bool) (closed map[string][]string) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for c := range cs.active {
		var stalled time.Duration
		if since := c.blockedSince.Load(); since != nil {
			stalled = now.Sub(*since)
		}
		held, isSending := c.holds.Load(), c.isSending.Load()
		isBehind := c.isWatch && isSending && c.wasSending
		c.wasSending = isSending
		var reason string
		switch {
		case c.isWatch && stalled >= cs.limits.StallTimeout:
			reason = "the client did not read its watch within --stall-timeout"
		case held != nil && stalled >= shortStall && (heapFull || held.waiting.Load() > 0):
			reason = "the client stalled while its memory was needed"
		case heapFull && isBehind:
			reason = "the watch fell behind while memory was running out"
		default:
			continue
		}
		// A deadline in the past interrupts the blocked call. The errors mean that the connection is already closed.
		conn := http.NewResponseController(c.ResponseWriter)
		_, _ = conn.SetReadDeadline(time.Unix(1, 0)), conn.SetWriteDeadline(time.Unix(1, 0))
		c.cancel()
		delete(cs.active, c)
		if closed == nil {
			closed = make(map[string][]string)
		}
		closed[reason] = append(closed[reason], c.path)
	}
	return closed
}

// isHeapFull reports whether the live heap has reached three quarters of the Go runtime's memory limit.
func isHeapFull() bool {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return live[0].Value.Uint64() >= uint64(debug.SetMemoryLimit(-1))/4*3
}
