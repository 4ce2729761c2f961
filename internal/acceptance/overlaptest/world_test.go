package overlaptest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

// A topology says which nodes the processes of a world can reach.
type topology int

const (
	apart   topology = iota // no process reaches another, like a lone node without seeds
	pair                    // the processes reach each other, and no other node
	cluster                 // the processes reach each other, and two more nodes that have no store
)

// A world is one run of the simulator: a database, the processes that use it, and the ledger of their writes. Each process has a
// host of its own. Only the goroutine of the test may start processes or change the fields.
type world struct {
	*gossiptest.Sim
	hosts     *gossiptest.Cluster[*process]
	db        *gossiptest.Database
	ledger    *ledger
	topology  topology
	processes []*process // those that use db

	mu           sync.Mutex  // guards the following fields
	all          []*process  // by the index of their hosts
	largestPut   int         // the size of the largest value that a process has tried to store
	disturbances []time.Time // when a late write lands, a stall has ended, a call has begun to hang or a call has crashed its process
}

// inWorlds runs f with an empty database, once for each of the given number of seeds.
func inWorlds(t *testing.T, seeds int, f func(*world)) {
	t.Helper()
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		s.Network(gossiptest.NetworkModel{Latency: time.Millisecond})
		w := &world{Sim: s, db: &gossiptest.Database{MaxLag: 10 * time.Second}, ledger: newLedger()}
		w.hosts = gossiptest.NewCluster(s, 0, w.boot)
		s.Cleanup(func() { // a stop would wait for the calls that hang
			for _, p := range w.all {
				p.crash()
			}
		})
		f(w)
	})
}

// aimed runs a scenario that does not depend on a seed.
func aimed(t *testing.T, f func(*world)) {
	t.Helper()
	inWorlds(t, 1, f)
}

// connect gives the world its topology. It must be called before a process starts.
func (w *world) connect(top topology) {
	w.topology = top
	if top != cluster {
		return
	}
	for _, name := range []string{"peer0", "peer1"} {
		peer := w.add(name, settings{cluster: pod().cluster, name: name}, nil, top)
		<-peer.started
		w.must(peer.startErr)
	}
}

// resolve lists the nodes that others can reach, as the headless Service of a Deployment does. Host.Resolver would list the first three
// hosts, which may have ended for good.
func (w *world) resolve(context.Context) (addrs []transport.Addr, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.all {
		if p.topology != apart && p.host != nil && !p.hasEnded() {
			addrs = append(addrs, p.host.Transport().Addr())
		}
	}
	return addrs, nil
}

// tryRead returns what a fresh node without peers shows if it starts on a copy of the database.
func (w *world) tryRead(s settings) (entries, error) {
	clone := &gossiptest.Database{Latency: time.Microsecond}
	clone.Restore(w.db.Dump())
	reader := w.add("reader", s, clone, apart)
	defer reader.crash()
	<-reader.started
	if reader.startErr != nil {
		return nil, fmt.Errorf("a fresh node (%v) cannot start: %w", s.release, reader.startErr)
	}
	return reader.node.entries(), nil
}

// read is like tryRead, but ends the test if the node cannot start.
func (w *world) read(s settings) entries {
	w.Helper()
	have, err := w.tryRead(s)
	w.must(err)
	return have
}

// wantIntact fails the test if a fresh node lacks a confirmed write.
func (w *world) wantIntact(s settings) {
	w.Helper()
	if err := w.ledger.audit(w.read(s)).err(); err != nil {
		w.Errorf("in a fresh node (%v): %v", s.release, err)
	}
}

// wantNoErrorsAtStart fails the test if a fresh node finds anything wrong with the store.
func (w *world) wantNoErrorsAtStart(s settings) {
	w.Helper()
	p := w.start("inspector", s)
	defer p.crash()
	w.RunFor(time.Minute)
	if got := p.node.storeErrors(); got != 0 {
		w.Errorf("StoreErrors of a fresh node = %d, want 0; it has logged %q", got, p.logged(""))
	}
}

// must ends the test if a step that sets a scenario up has failed.
func (w *world) must(err error) {
	if err != nil {
		w.Helper()
		w.Fatalf("%v", err)
	}
}

// tracef adds a line to the log of the run, if the run replays one seed. A search would spend much of its time on that log.
func (w *world) tracef(format string, args ...any) {
	if isReplay() {
		w.Logf(format, args...)
	}
}

// storedBytes returns the total size of the values in the database, in bytes.
func (w *world) storedBytes() int { return w.db.Stats().Bytes }

// setFullness gives the database the capacity of which its values take the given percentage.
func (w *world) setFullness(percent int) { w.db.SetCapacity(w.storedBytes() * 100 / percent) }

// spoilLargest applies spoil to the largest value in the database that contains text.
func (w *world) spoilLargest(text string, spoil func(rows map[string]string, key string)) {
	rows := w.db.Dump()
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(rows)), func(key string) bool { return !strings.Contains(rows[key], text) })
	spoil(rows, slices.MaxFunc(keys, func(a, b string) int { return len(rows[a]) - len(rows[b]) }))
	w.db.Restore(rows)
}

// truncate damages a value by cutting it in half.
func truncate(rows map[string]string, key string) { rows[key] = rows[key][:len(rows[key])/2] }

// noteDisturbance records that a fault has an effect after d.
func (w *world) noteDisturbance(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.disturbances = append(w.disturbances, time.Now().Add(d))
}

// undisturbedFor returns the time that has passed since both began and the last effect of a fault.
func (w *world) undisturbedFor(began time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	shortest := time.Since(began)
	for _, at := range w.disturbances {
		if d := time.Since(at); d >= 0 {
			shortest = min(shortest, d)
		}
	}
	return shortest
}
