package infodb_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/storage"
)

var (
	owner = infodb.Owner{Node: 7, Name: "web-1", Cluster: "prod"}
	now   = core.Now{Mono: 1, Wall: 2 * core.FirstTime}
	note  = infodb.Note{Cluster: owner.Cluster, IsReady: true, MayWait: true}

	errInjected = errors.New("injected")
	errFull     = errors.New("no space left")
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// record returns a tombstone if value is empty.
func record(key, value string, stamp int64) *core.Record {
	body := wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: now.Wall + stamp}}
	if value == "" {
		body.State = wire.Tombstone
	}
	return core.NewRecord(body.With(key, value))
}

func sortedRecords(recs map[string]*core.Record) []*core.Record {
	return slices.SortedFunc(maps.Values(recs), func(a, b *core.Record) int { return strings.Compare(a.Key(), b.Key()) })
}

// valuesOf returns the live values of recs by key.
func valuesOf(recs []*core.Record) map[string]string {
	values := map[string]string{}
	for _, rec := range recs {
		if rec.State == wire.Live {
			values[rec.Key()] = rec.Value()
		}
	}
	return values
}

// rows is a store that never fails.
type rows map[string][]byte

func (r rows) Get(_ context.Context, key string) ([]byte, error) {
	if value, ok := r[key]; ok {
		return value, nil
	}
	return nil, storage.ErrNotFound
}

func (r rows) Put(_ context.Context, key string, value []byte) error {
	r[key] = value
	return nil
}

func (r rows) Delete(_ context.Context, key string) error {
	delete(r, key)
	return nil
}

func (r rows) List(_ context.Context, prefix string) ([]string, error) { return r.keys(prefix), nil }

func (r rows) keys(prefix string) (keys []string) {
	for key := range r {
		if strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (r rows) segments() []string { return r.keys("gossip.log.") }

func (r rows) size() (size int) {
	for _, value := range r {
		size += len(value)
	}
	return size
}

// A store has a clock, counts its calls, and can be full or faulty.
type store struct {
	rows
	elapsed time.Duration
	quota   int                            // the limit on the total size of the values, or 0
	before  func(method, key string) error // an error fails the call, which then has no effect; may be nil
	calls   map[string]int                 // by method
	listed  int                            // the keys that List has returned
	starts  uint64
	stamp   int64

	keepsFailed bool // whether a Put takes effect even if before fails it
}

func newStore() *store { return &store{rows: rows{}, calls: map[string]int{}} }

// oldStore returns a store of the old layout with the given range, and chunks from number 1 on. It omits the empty ones.
func oldStore(t *testing.T, first, next int, chunks ...string) *store {
	t.Helper()
	s := newStore()
	index := fmt.Appendf(nil, `{"version":1,"node":7,"cluster":"prod","first":%d,"next":%d}`, first, next)
	s.rows["gossip.infos"], s.rows["gossip.infos.copy"] = index, index
	for i, chunk := range chunks {
		if chunk != "" {
			s.rows[fmt.Sprint("gossip.infos.", i+1)] = []byte(chunk)
		}
	}
	return s
}

func (*store) IsManual() bool { return false }

func (s *store) Sleep(_ context.Context, d time.Duration) bool {
	s.elapsed += d
	return true
}

func (s *store) Now() core.Now {
	return core.Now{Mono: now.Mono + int64(s.elapsed), Wall: now.Wall + int64(s.elapsed)}
}

func (s *store) call(method, key string) error {
	s.calls[method]++
	if s.before == nil {
		return nil
	}
	return s.before(method, key)
}

func (s *store) Get(ctx context.Context, key string) ([]byte, error) {
	if err := s.call("Get", key); err != nil {
		return nil, err
	}
	return s.rows.Get(ctx, key)
}

func (s *store) Put(ctx context.Context, key string, value []byte) error {
	if err := s.call("Put", key); err != nil {
		if s.keepsFailed {
			s.rows[key] = value
		}
		return err
	}
	if s.quota > 0 && s.size()-len(s.rows[key])+len(value) > s.quota {
		return errFull
	}
	return s.rows.Put(ctx, key, value)
}

func (s *store) Delete(ctx context.Context, key string) error {
	if err := s.call("Delete", key); err != nil {
		return err
	}
	return s.rows.Delete(ctx, key)
}

func (s *store) List(_ context.Context, prefix string) ([]string, error) {
	if err := s.call("List", prefix); err != nil {
		return nil, err
	}
	keys := s.keys(prefix)
	s.listed += len(keys)
	return keys, nil
}

// values returns what a start would find, without changing s.
func (s *store) values(t *testing.T) map[string]string {
	t.Helper()
	found, err := infodb.New(maps.Clone(s.rows), owner, core.Timers{}, s).Load(t.Context(), 0)
	must(t, err)
	return valuesOf(found.Records)
}

// A node is a DB, with the records that a node would have in memory.
type node struct {
	*infodb.DB
	s      *store
	found  infodb.Contents // the result of Load
	memory map[string]*core.Record
}

func (s *store) tryStart(t *testing.T, o infodb.Owner, id uint64) (_ *node, err error) {
	s.starts++
	n := &node{DB: infodb.New(s, o, core.Timers{}, s), s: s, memory: map[string]*core.Record{}}
	if n.found, err = n.Load(t.Context(), s.starts); err != nil {
		return nil, err
	}
	n.SetNodeID(id)
	n.adopt(n.found)
	return n, nil
}

func (s *store) start(t *testing.T) *node {
	t.Helper()
	n, err := s.tryStart(t, owner, owner.Node)
	must(t, err)
	return n
}

func (n *node) adopt(found infodb.Contents) {
	for _, rec := range found.Records {
		if mine := n.memory[rec.Key()]; mine == nil || core.Wins(rec, mine) {
			n.memory[rec.Key()] = rec
		}
	}
}

// change puts a record into n.memory, and returns it.
func (n *node) change(key, value string) *core.Record {
	n.s.stamp++
	n.memory[key] = record(key, value, n.s.stamp)
	return n.memory[key]
}

// tryAppend makes a write for which a caller waits.
func (n *node) tryAppend(t *testing.T, recs ...*core.Record) error {
	found, err := n.Refresh(t.Context(), owner.Cluster, false, false)
	n.adopt(found)
	if err == nil {
		err = n.Append(t.Context(), infodb.Note{Cluster: note.Cluster, IsReady: true}, recs)
	}
	if err == nil {
		n.Tidy(t.Context(), func() bool { return false })
	}
	return err
}

// failsTwice tries to append recs until the DB suspects a full store, and reports whether it has come to that.
func (n *node) failsTwice(t *testing.T, recs []*core.Record) bool {
	for range 2 {
		if n.tryAppend(t, recs...) == nil {
			return false
		}
	}
	return true
}

func (n *node) put(t *testing.T, key, value string) {
	t.Helper()
	must(t, n.tryAppend(t, n.change(key, value)))
}

// fill stores count entries whose values have the given size.
func (n *node) fill(t *testing.T, count, size int) {
	t.Helper()
	var recs []*core.Record
	for i := range count {
		recs = append(recs, n.change(fmt.Sprint("k", i), fmt.Sprintf("%*d", size, i)))
	}
	must(t, n.tryAppend(t, recs...))
}

// rewrite also repairs a loss. It first waits until the chunks of an earlier release may be replaced.
func (n *node) rewrite(t *testing.T) error {
	if !n.CanRewrite() {
		n.s.elapsed += time.Minute
	}
	found, _ := n.Refresh(t.Context(), owner.Cluster, true, true)
	n.adopt(found)
	return n.Rewrite(t.Context(), note, n.memory)
}

// idle lets d pass, and makes the calls of an idle node meanwhile.
func (n *node) idle(t *testing.T, d time.Duration) {
	end := n.s.elapsed + d
	for at, ok := n.TidyAt(); ok; at, ok = n.TidyAt() {
		next := max(time.Duration(at-now.Mono), n.s.elapsed+time.Second)
		if next > end {
			break
		}
		n.s.elapsed = next
		found, _ := n.Refresh(t.Context(), owner.Cluster, false, false)
		n.adopt(found)
		n.Tidy(t.Context(), func() bool { return true })
	}
	n.s.elapsed = end
}

// check fails the test unless a start would find the live records of n.
func (n *node) check(t *testing.T) {
	t.Helper()
	got, want := n.s.values(t), valuesOf(sortedRecords(n.memory))
	if !maps.Equal(got, want) {
		t.Errorf("a start finds %d entries, which differ from the %d of the node", len(got), len(want))
	}
}
