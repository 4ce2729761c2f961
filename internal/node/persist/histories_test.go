package persist_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/persist"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

var (
	firstHistory = flag.Uint64("first-history", 0, "the first seed of TestRandomHistories")
	historyCount = flag.Uint64("histories", 60, "the number of seeds of TestRandomHistories")
)

// Whatever happens to a node and its store, a start on a copy of the store shows every confirmed write and deletion.
func TestRandomHistories(t *testing.T) {
	for i := range shortrun.Size(*historyCount, min(*historyCount, 8)) {
		seed := *firstHistory + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withHost(t, func(h *host) { newHistory(h, seed).play() })
		})
	}
}

// An unreliableDisk has a quota, and fails calls in bursts. It keeps a journal for a failover.
type unreliableDisk struct {
	limitedDisk

	mu        sync.Mutex
	faults    map[string]fault // by method
	callsLeft int              // until the process crashes
	journal   []journalEntry

	hasFailedRead atomic.Bool // since the failover
}

// A fault lets skip calls pass, and then fails count calls.
type fault struct {
	skip, count int
	duration    time.Duration // of a failed call
	takesEffect bool
	delay       time.Duration // of that effect
}

// A journalEntry records a Put, and the value that it has overwritten.
type journalEntry struct {
	at       time.Time
	key      string
	previous []byte
}

func (d *unreliableDisk) call(method string, effect func() error) error {
	d.mu.Lock()
	f := d.faults[method]
	d.callsLeft--
	hasCrashed, fails := d.callsLeft < 0, f.skip <= 0 && f.count > 0
	if f.skip--; fails {
		f.count--
	}
	d.faults[method] = f
	d.mu.Unlock()
	if fails && (method == "Get" || method == "List") {
		d.hasFailedRead.Store(true)
	}
	switch {
	case hasCrashed:
		return errBroken
	case !fails:
		return effect()
	case f.takesEffect && f.delay == 0:
		_ = effect() // the call fails in any case
	case f.takesEffect:
		time.AfterFunc(f.delay, func() { _ = effect() })
	}
	time.Sleep(f.duration)
	return errBroken
}

func (d *unreliableDisk) Put(ctx context.Context, key string, value []byte) error {
	value = slices.Clone(value)
	return d.call("Put", func() error {
		previous, _ := d.disk.Get(ctx, key)
		err := d.limitedDisk.Put(context.WithoutCancel(ctx), key, value)
		if err == nil {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.journal = append(d.journal, journalEntry{time.Now(), key, previous})
		}
		return err
	})
}

func (d *unreliableDisk) Delete(ctx context.Context, key string) error {
	return d.call("Delete", func() error { return d.disk.Delete(ctx, key) })
}

func (d *unreliableDisk) Get(ctx context.Context, key string) ([]byte, error) {
	if err := d.call("Get", func() error { return nil }); err != nil {
		return nil, err
	}
	return d.disk.Get(ctx, key)
}

func (d *unreliableDisk) List(ctx context.Context, prefix string) ([]string, error) {
	if err := d.call("List", func() error { return nil }); err != nil {
		return nil, err
	}
	return d.disk.List(ctx, prefix)
}

// versions has the timestamp of a write or deletion for each key.
type versions map[string]int64

// A confirmation says that the store has had these versions, or later ones, since the given time.
type confirmation struct {
	at time.Time
	versions
}

// A history is a random sequence of changes, faults and restarts.
type history struct {
	root  *host // owns the disk
	node  *host // the current process
	store *unreliableDisk
	rand  *rand.Rand
	steps []string

	keys, valueSize int
	instances       uint64
	hasFailedOver   bool

	latest    int64               // the last version
	lostUpTo  int64               // the last version that the current process had at the failover
	deleted   versions            // the last deletion of each key
	held      versions            // what the current process has
	calls     uint64              // the number of calls of Await
	awaited   map[uint64]versions // by call
	confirmed []confirmation
}

func newHistory(root *host, seed uint64) *history {
	y := &history{root: root, rand: rand.New(rand.NewPCG(seed, 0)), keys: 40, deleted: versions{}, instances: 10}
	y.valueSize = oneOf(y, 10, 10, 10, 10, 300, 300, 300, 300, 300, 2000, 2000, 2000)
	if seed%32 == 31 { // several segments for one copy of the entries, which is slow
		y.valueSize = 40_000
	}
	y.store = &unreliableDisk{limitedDisk: limitedDisk{&root.disk, math.MaxInt}}
	initial, chunks := versions{}, make([][]wire.Body, 4)
	var recs []*core.Record
	for i := range y.keys {
		rec := y.newRecord(fmt.Sprint("k", i), false)
		recs, chunks[i%4], initial[rec.Key()] = append(recs, rec), append(chunks[i%4], rec.Body()), y.latest
	}
	isUpgraded := y.rand.IntN(3) == 0
	if isUpgraded {
		root.values = oldStore(1, chunks...)
	} else {
		root.seedRecords(recs...)
	}
	y.confirmed = []confirmation{{versions: initial}}
	if y.rand.IntN(2) == 0 {
		y.store.quota = root.size()*oneOf(y, 112, 130, 170, 250)/100 + 4000
	}
	y.note("values of %d bytes, upgraded: %v, quota: %d", y.valueSize, isUpgraded, y.store.quota)
	return y
}

func oneOf[T any](y *history, choices ...T) T { return choices[y.rand.IntN(len(choices))] }

func (y *history) note(format string, args ...any) {
	y.steps = append(y.steps, fmt.Sprint(time.Since(y.root.epoch).Round(time.Millisecond), " ", fmt.Sprintf(format, args...)))
}

func (y *history) play() {
	y.start()
	defer func() { y.node.stop() }()
	for range 60 {
		oneOf(y, y.change, y.change, y.change, y.change, y.change, y.await, y.await, y.await, y.wait, y.wait, y.wait,
			y.addFault, y.addFault, y.addFault, y.stepClock, y.collect, y.upset, y.upset)()
		y.pass(0)
		y.check()
	}
}

func (y *history) upset() {
	oneOf(y, y.stop, y.stop, y.crash, y.crash, y.failOver, y.failOver, y.damage, y.writeAsOther, y.writeAsOther)()
}

func (y *history) newRecord(key string, isDeletion bool) *core.Record {
	now := y.root.cfg.Jobs.Now()
	y.latest = max(y.latest+1, now.Wall)
	body, value := wire.Body{Node: peer, Seq: 1, Stamp: wire.Stamp{Wall: y.latest}}, ""
	if isDeletion {
		body.State, y.deleted[key] = wire.Tombstone, y.latest
	} else {
		body.TTL, value = int64(oneOf(y, 0, 1000*time.Hour)), strings.Repeat("v", y.valueSize)
	}
	rec := core.NewRecord(body.With(key, value))
	rec.Born = now.Mono - 1
	return rec
}

// start replaces the process with a new one, whose start has no faults.
func (y *history) start() {
	y.store.mu.Lock()
	y.store.faults, y.store.callsLeft = map[string]fault{}, math.MaxInt
	y.store.mu.Unlock()
	h := newHost(y.root.t)
	h.epoch, h.cfg.Store, h.held = y.root.epoch, y.store, make(map[string]*core.Record)
	h.skew.Store(int64(oneOf(y, 0, 0, 0, time.Hour, -time.Hour)))
	y.node, y.held, y.awaited, y.lostUpTo = h, versions{}, map[uint64]versions{}, 0
	h.cfg.Stored = y.confirm
	h.cfg.Step = func(in core.Input) {
		for _, rec := range in.Stored {
			if mine := h.held[rec.Key()]; mine == nil || core.Wins(rec, mine) {
				y.apply(rec, false)
			}
		}
	}
	h.State = persist.New(h.cfg)
	y.instances++
	last, err := h.Load(h.t.Context(), y.instances)
	if err != nil {
		y.fail("cannot start: %v", err)
	}
	for _, rec := range h.Restore(last) {
		y.apply(rec, true)
	}
	h.Entries.StartCheckpoints()
}

func (y *history) apply(rec *core.Record, isRedundant bool) {
	y.held[rec.Key()] = rec.Stamp().Wall
	y.node.apply(core.Change{Kind: y.node.kindOf(rec), Record: rec, Redundant: isRedundant})
}

func (y *history) change() {
	count := oneOf(y, 1, 1, 1, 3, 10, y.keys)
	y.note("change %d", count)
	recs := make([]*core.Record, count)
	for i := range recs {
		recs[i] = y.newRecord(fmt.Sprint("k", y.rand.IntN(y.keys+4)), y.rand.IntN(5) == 0)
		y.apply(recs[i], false)
	}
	switch y.rand.IntN(4) {
	case 0:
		y.await()
	case 1:
		y.awaitChanges(recs)
	}
}

// await repeats the last write of every key, and waits for the store.
func (y *history) await() {
	y.calls++
	y.note("await %d", y.calls)
	y.awaited[y.calls] = maps.Clone(y.held)
	y.node.Entries.Doubt()
	if !y.node.Entries.Await(y.calls) {
		y.confirm(y.calls)
	}
}

// awaitChanges waits for the writes of recs, and repeats no earlier write.
func (y *history) awaitChanges(recs []*core.Record) {
	y.calls++
	y.note("await %d, for the changes", y.calls)
	y.awaited[y.calls] = versions{}
	for _, rec := range recs {
		y.awaited[y.calls][rec.Key()] = rec.Stamp().Wall
	}
	if !y.node.Entries.Await(y.calls) {
		y.confirm(y.calls)
	}
}

func (y *history) confirm(call uint64) {
	if v := y.awaited[call]; v != nil {
		y.note("confirmed %d", call)
		y.confirmed = append(y.confirmed, confirmation{time.Now(), v})
	}
}

// confirmAtStop records that the current process has stopped without an error. If reads fail, it may not know what the failover has lost.
func (y *history) confirmAtStop() {
	v := y.held
	if y.store.hasFailedRead.Load() {
		maps.DeleteFunc(v, func(_ string, version int64) bool { return version <= y.lostUpTo })
	}
	y.confirmed = append(y.confirmed, confirmation{time.Now().Add(-time.Minute), v})
}

func (y *history) pass(d time.Duration) { y.node.pass(d) }

func (y *history) wait() {
	d := oneOf[time.Duration](y, 1, 1, 2, 5, 13, 30, 70, 200) * time.Second
	y.note("wait %v", d)
	y.pass(d)
}

func (y *history) addFault() {
	method := oneOf(y, "Put", "Put", "Put", "Put", "Get", "List", "Delete")
	f := fault{skip: oneOf(y, 0, 0, 1, 2, 4), count: 1 + y.rand.IntN(10), duration: oneOf(y, 0, 0, 0, 2*time.Second),
		takesEffect: y.rand.IntN(3) == 0, delay: oneOf(y, 0, 0, 3*time.Second, 20*time.Second)}
	y.note("fault of %s: %+v", method, f)
	y.store.mu.Lock()
	defer y.store.mu.Unlock()
	y.store.faults[method] = f
}

func (y *history) stepClock() {
	d := oneOf(y, 5*time.Second, -5*time.Second, time.Hour, -time.Hour)
	y.note("clock step of %v", d)
	y.node.setClock(d)
}

// collect drops the tombstones that are so old that no stale value of their keys can turn up.
func (y *history) collect() {
	y.note("collect")
	limit := time.Now().Add(-10 * time.Minute).UnixNano()
	maps.DeleteFunc(y.node.held, func(_ string, rec *core.Record) bool { return rec.State != wire.Live && rec.Stamp().Wall < limit })
	y.node.core = nil
}

func (y *history) stop() {
	y.node.stop()
	err := y.node.Entries.ReportFinal()
	if y.note("stopped: %v", err); err == nil {
		y.confirmAtStop()
	}
	y.check()
	y.start()
}

func (y *history) crash() { y.crashAfter(y.rand.IntN(12)) }

func (y *history) crashAfter(calls int) {
	y.note("crash after %d calls", calls)
	y.store.mu.Lock()
	y.store.callsLeft = calls
	y.store.mu.Unlock()
	y.pass(15 * time.Second)
	y.store.mu.Lock()
	y.store.callsLeft = 0
	y.store.mu.Unlock()
	y.node.stop()
	y.check()
	y.start()
}

// failOver switches to a replica that has applied every Delete, but has missed the latest calls of Put.
func (y *history) failOver() {
	if y.hasFailedOver {
		return
	}
	y.hasFailedOver, y.lostUpTo = true, y.latest
	y.store.hasFailedRead.Store(false)
	lag := oneOf[time.Duration](y, 1, 4, 10) * time.Second
	y.note("failover with a lag of %v", lag)
	since := time.Now().Add(-lag)
	for _, e := range slices.Backward(y.store.journal) {
		if e.at.Before(since) {
			break
		}
		if y.root.values[e.key] = e.previous; e.previous == nil {
			delete(y.root.values, e.key)
		}
	}
	y.confirmed = slices.DeleteFunc(y.confirmed, func(c confirmation) bool { return !c.at.Before(since) })
	clear(y.awaited)
	if y.rand.IntN(3) == 0 {
		y.crash()
	}
}

// damage truncates or removes a segment. The node then gets the time to notice that, and to confirm what it has again.
func (y *history) damage() {
	y.pass(checkpoint) // the node reads what others have stored
	keys, _ := y.root.List(context.Background(), "gossip.log.")
	if len(keys) == 0 {
		return
	}
	key := oneOf(y, keys...)
	if y.root.values[key] = y.root.values[key][:len(y.root.values[key])/2]; y.rand.IntN(2) == 0 {
		delete(y.root.values, key)
	}
	y.note("damage of %s", key)
	y.confirmed = nil
	clear(y.awaited)
	y.addFault()
	y.pass(3 * checkpoint)
	y.await()
	y.pass(time.Minute)
}

// writeAsOther lets an overlapping process store a change.
func (y *history) writeAsOther() {
	ctx := y.root.t.Context()
	db := infodb.New(y.store, infodb.Owner{Node: self}, y.root.cfg.Timers, persist.DBClock{Runner: y.root.cfg.Jobs})
	y.instances++
	if found, err := db.Load(ctx, y.instances); err != nil || found.NeedsRewrite {
		return
	}
	rec := y.newRecord(fmt.Sprint("k", y.rand.IntN(y.keys+4)), y.rand.IntN(3) == 0)
	err := db.Append(ctx, infodb.Note{Cluster: "test"}, []*core.Record{rec})
	if y.note("another process writes %s: %v", rec.Key(), err); err == nil {
		y.confirmed = append(y.confirmed, confirmation{time.Now(), versions{rec.Key(): y.latest}})
	}
}

// check compares a start on a copy of the store with the confirmations.
func (y *history) check() {
	if len(y.confirmed) == 0 {
		return
	}
	want, got := versions{}, versions{}
	for _, c := range y.confirmed {
		for key, version := range c.versions {
			want[key] = max(want[key], version)
		}
	}
	_, recs := y.root.open(y.root.clone())
	for _, rec := range recs {
		if rec.State == wire.Live {
			got[rec.Key()] = rec.Stamp().Wall
		}
	}
	for _, key := range slices.Sorted(maps.Keys(want)) {
		switch version, isLive := got[key]; {
		case isLive && version < want[key]:
			y.fail("%s has version %d, but %d is confirmed (last deletion: %d)", key, version, want[key], y.deleted[key])
		case !isLive && y.deleted[key] < want[key]:
			y.fail("%s is lost; a start finds %d entries", key, len(got))
		}
	}
}

func (y *history) fail(format string, args ...any) {
	y.root.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(y.steps, "\n"))
}
