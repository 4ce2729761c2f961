package overlaptest

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
)

// A topology says which nodes the processes of a world can reach.
type topology int

const (
	apart   topology = iota // each process has a network of its own, as a lone node without seeds does
	pair                    // the processes reach each other, and no other node
	cluster                 // the processes reach each other, and two more nodes that have no store
)

// A world is one database, the processes that use it, and the ledger of their writes. Only the goroutine of the test may
// start processes or change the fields.
type world struct {
	t      *testing.T
	seed   uint64
	began  time.Time
	trace  string // the value of GRAPEVINE_TRACE
	db     *database
	ledger *ledger
	limit  *time.Timer // ends a test that is stuck

	// latency is the mean time that a call of the store takes. It must not change once a process has started.
	latency time.Duration

	net       *memnet.Network // nil if the processes are apart
	peers     []*grapevine.Node
	processes []*process
	tasks     sync.WaitGroup // the goroutines that end when all processes have ended
}

// inWorld runs f in virtual time, with an empty database. The seed decides the exact duration of each call of the store.
func inWorld(t *testing.T, seed uint64, f func(*world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		// Nodes always have timers running, so a test that is stuck would never deadlock.
		limit := time.AfterFunc(7*24*time.Hour, func() { panic(fmt.Sprintf("%s is stuck with seed %d", t.Name(), seed)) })
		defer limit.Stop()
		w := newWorld(t, seed, make(map[string]string))
		w.limit = limit
		w.trace = os.Getenv("GRAPEVINE_TRACE")
		defer w.close()
		f(w)
	})
}

// aimed runs a scenario that does not depend on a seed.
func aimed(t *testing.T, f func(*world)) {
	t.Helper()
	inWorld(t, 1, f)
}

func newWorld(t *testing.T, seed uint64, rows map[string]string) *world {
	w := &world{t: t, seed: seed, began: time.Now(), ledger: newLedger(), latency: time.Millisecond}
	w.db = newDatabase(rows, w.tracef)
	return w
}

// close ends all nodes, and waits for their goroutines.
func (w *world) close() {
	for _, p := range w.processes {
		p.crash()
	}
	for _, peer := range w.peers {
		_ = peer.Close() // the peers are not under test
	}
	w.tasks.Wait()
}

// random returns a source of random numbers that depends only on the seed.
func (w *world) random() *rand.Rand { return rand.New(rand.NewPCG(w.seed, 1)) }

// connect gives the world its topology. It must be called before a process starts.
func (w *world) connect(top topology) {
	if top == apart {
		return
	}
	w.net = memnet.New(nil, &memnet.Options{Latency: time.Millisecond})
	if top == pair {
		return
	}
	for i := range uint64(2) {
		name := fmt.Sprint("peer", i)
		peer, err := grapevine.Start(w.t.Context(), grapevine.Config{
			Cluster:   pod().cluster,
			Name:      name,
			Transport: w.net.Listen(name),
			Resolvers: []resolver.Resolver{w.net.Resolver()},
			Logger:    slog.New(slog.DiscardHandler),
			Configure: func(c *gossip.Config) { c.Seed = 2*w.seed + i + 1 },
		})
		w.must(err)
		w.peers = append(w.peers, peer)
	}
}

// tryRead returns what a fresh node without peers shows if it starts on a copy of the database.
func (w *world) tryRead(s settings) (entries, error) {
	clone := newWorld(w.t, w.seed, w.db.snapshot())
	clone.latency = time.Microsecond
	defer clone.close()
	reader, err := clone.tryStart("reader", s)
	if err != nil {
		return nil, fmt.Errorf("a fresh node (%v) cannot start: %w", s.release, err)
	}
	return reader.node.entries(), nil
}

// read is like tryRead, but ends the test if the node cannot start.
func (w *world) read(s settings) entries {
	w.t.Helper()
	have, err := w.tryRead(s)
	w.must(err)
	return have
}

// wantIntact fails the test if a fresh node lacks a confirmed write.
func (w *world) wantIntact(s settings) {
	w.t.Helper()
	if err := w.ledger.audit(w.read(s)).err(); err != nil {
		w.t.Errorf("in a fresh node (%v): %v", s.release, err)
	}
}

// wantNoErrorsAtStart fails the test if a fresh node finds anything wrong with the store.
func (w *world) wantNoErrorsAtStart(s settings) {
	w.t.Helper()
	p := w.start("inspector", s)
	defer p.crash()
	time.Sleep(time.Minute)
	if got := p.node.storeErrors(); got != 0 {
		w.t.Errorf("StoreErrors of a fresh node = %d, want 0; it has logged %q", got, p.logged(""))
	}
}

// must ends the test if a step that sets a scenario up has failed.
func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("seed %d: %v", w.seed, err)
	}
}

// tracef prints a line of the history if GRAPEVINE_TRACE is set.
func (w *world) tracef(format string, args ...any) {
	if w.trace != "" {
		fmt.Fprintf(w.t.Output(), "%11.6f %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
	}
}

// traceCall prints a call of the store and its results, if GRAPEVINE_TRACE selects the call.
func (w *world) traceCall(c call, value string, err error) {
	switch {
	case w.trace == "":
	case err != nil && !errors.Is(err, storage.ErrNotFound):
		w.tracef("%v: %v", c, err)
	case c.isWrite():
		w.tracef("%v", c)
	case w.trace == "reads":
		w.tracef("%v: %d bytes", c, len(value))
	}
}
