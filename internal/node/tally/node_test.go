package tally

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	slots      = 2
	maxSkew    = 500 * time.Millisecond
	retryAfter = time.Second // the wait after errRate
)

var (
	errStopped = errors.New("stopped")
	errLimit   = errors.New("limit reached")
	errRate    = errors.New("write rate exceeded")
)

// A fakeNode provides what this package needs of a node: a command queue, an event loop, and a replica in which the last
// writer wins. The test's goroutine is the event loop.
type fakeNode struct {
	t       *testing.T
	clock   *jobs.Clock
	shares  *Shares
	writer  *Writer
	records readindex.Index
	hasLeft atomic.Bool

	stamps  map[string]int64 // the wall time of the latest record of each key, including tombstones
	written []string         // "key=value" for each write that the replica has stored
	coreErr error            // if not nil, the replica refuses writes for this reason

	mu        sync.Mutex // guards the fields below
	queue     []func()   // the work of the event loop
	submitErr error      // if not nil, Config.Submit refuses writes for this reason
	submits   int        // the number of calls of Config.Submit
	reports   int        // the number of calls of Config.Report
}

// withNode calls f with a new fakeNode, in virtual time. The key of a count is its name followed by "@1".
func withNode(t *testing.T, f func(*testing.T, *fakeNode)) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{
			t:      t,
			clock:  &jobs.Clock{Source: clock.System(), Epoch: time.Now()},
			stamps: make(map[string]int64),
		}
		n.shares = NewShares(Config{
			Suffix:     "@1",
			Slots:      slots,
			Pause:      Interval,
			Clock:      n.clock,
			Records:    &n.records,
			Post:       n.post,
			Report:     n.report,
			Submit:     n.submit,
			ErrStopped: errStopped,
			ErrLimit:   errLimit,
			RateLimit:  rateLimit,
		})

		shares := new(atomic.Pointer[Shares])
		shares.Store(n.shares)
		n.writer = NewWriter(WriterConfig{
			MaxTTL:     1000 * time.Hour,
			Jobs:       jobs.New(jobs.Config{Clock: n.clock, Post: n.post}),
			Records:    &n.records,
			Shares:     shares,
			HasLeft:    &n.hasLeft,
			Correction: new(atomic.Int64),
		}, maxSkew)
		f(t, n)
	})
}

func rateLimit(err error) (wait time.Duration, cause error) {
	if errors.Is(err, errRate) {
		return retryAfter, errRate
	}
	return 0, nil
}

func (n *fakeNode) post(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.queue = append(n.queue, f)
}

func (n *fakeNode) report(nodelog.Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reports++
}

func (n *fakeNode) submit(s *Share, c core.Command, _ bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.submits++
	if n.submitErr != nil {
		return n.submitErr
	}
	n.queue = append(n.queue, func() {
		_ = n.apply(s, c) // the share retries a refused write
		n.shares.Applied(s)
	})
	return nil
}

func (n *fakeNode) refuseSubmits(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.submitErr = err
}

// drain runs the event loop until it has no work left.
func (n *fakeNode) drain() {
	for {
		n.mu.Lock()
		queue := n.queue
		n.queue = nil
		n.mu.Unlock()
		if len(queue) == 0 {
			return
		}

		for _, f := range queue {
			f()
		}
	}
}

// run runs the event loop for d, which must be a multiple of 10 ms.
func (n *fakeNode) run(d time.Duration) {
	const tick = 10 * time.Millisecond
	n.drain()
	for range d / tick {
		synctest.Sleep(tick)
		n.drain()
	}
}

// apply passes the write c through the Writer to the replica.
func (n *fakeNode) apply(s *Share, c core.Command) error {
	return n.writer.Apply(s, &c, func(now core.Now) error {
		if c.Op != core.OpAdd {
			return nil
		}
		if n.coreErr != nil {
			return n.coreErr
		}

		if c.Stamp.Wall == 0 {
			c.Stamp.Wall = max(now.Wall, n.stamps[c.Key]+1)
		}
		rec := core.NewRecord(wire.Body{Stamp: c.Stamp, TTL: c.TTL}.With(c.Key, c.Value))
		rec.Born = now.Mono - c.Age
		n.store(rec)
		return nil
	})
}

// store puts rec into the replica, unless that has a newer record.
func (n *fakeNode) store(rec *core.Record) {
	key := rec.Key()
	if rec.Stamp().Wall <= n.stamps[key] {
		return
	}
	n.stamps[key] = rec.Stamp().Wall

	n.writer.NoteChange(rec)
	if rec.State == wire.Live {
		n.records.Set(rec)
		n.written = append(n.written, key+"="+rec.Value())
	} else {
		n.records.Remove(key)
	}
}

// tombstone returns a deletion of key that another node makes now.
func (n *fakeNode) tombstone(key string) *core.Record {
	now := n.clock.Now()
	rec := core.NewRecord(wire.Body{Stamp: wire.Stamp{Wall: now.Wall}, State: wire.Tombstone}.With(key, ""))
	rec.Born = now.Mono
	rec.From = 1
	return rec
}

// queueDeletion queues this node's own deletion of key, as the command with the given number.
func (n *fakeNode) queueDeletion(key string, number uint64) {
	c := &core.Command{N: number, Op: core.OpDelete, Key: key}
	n.shares.NoteQueuedDeletion(c, false)
	n.post(func() {
		rec := n.tombstone(key)
		rec.From = 0
		n.store(rec)
		n.shares.NoteAppliedDeletion(c)
	})
}

func (n *fakeNode) add(name string, count uint64) { n.addWithTTL(name, count, 0) }

func (n *fakeNode) addWithTTL(name string, count uint64, ttl time.Duration) {
	for isAdded := false; !isAdded; {
		s := n.shares.Open(n.shares.Key(name))
		isAdded = n.shares.Add(s, count, ttl)
	}
}

// wantWritten checks the writes that the replica has stored since the last call.
func (n *fakeNode) wantWritten(want ...string) {
	n.t.Helper()
	if !slices.Equal(n.written, want) {
		n.t.Fatalf("the node has written %q, want %q", n.written, want)
	}
	n.written = nil
}

func (n *fakeNode) wantCount(key string, want uint64) {
	n.t.Helper()
	if got := n.shares.Count(key); got != want {
		n.t.Fatalf("Count(%q) = %d, want %d", key, got, want)
	}
}

func (n *fakeNode) wantRefusal(key string, want error) {
	n.t.Helper()
	if got := n.shares.Refusal(key); !errors.Is(got, want) {
		n.t.Fatalf("Refusal(%q) = %v, want %v", key, got, want)
	}
}

// wantCalls checks the numbers of calls of Config.Submit and Config.Report so far.
func (n *fakeNode) wantCalls(submits, reports int) {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.submits != submits || n.reports != reports {
		n.t.Fatalf("%d calls of Submit and %d of Report, want %d and %d", n.submits, n.reports, submits, reports)
	}
}
