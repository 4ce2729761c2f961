package watches

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"unsafe"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
)

// takeAll takes all queued events out of w.
func takeAll(w *Watch) string {
	var told string
	for n, ok := w.pop(); ok; n, ok = w.pop() {
		if n.Replay {
			told += "replay "
		}
		told += fmt.Sprintf("%v %s%d ", kindNames[n.Kind], n.Record.Key(), n.Record.Stamp().Wall)
	}
	return told
}

// TestWatchMergesReplayWithChanges checks how a watch merges its replay, which a goroutine reads, with the changes
// that the event loop queues concurrently. The changes may be older or newer than the replay.
func TestWatchMergesReplayWithChanges(t *testing.T) {
	change := func(kind core.ChangeKind, key string, wall int64) core.Change {
		return core.Change{Kind: kind, Record: record(key, wall)}
	}
	type changes = []core.Change
	for _, tt := range []struct {
		name   string
		before changes
		read   []*core.Record
		latest string
		every  string
	}{
		{name: "nothing"},
		{name: "read only", read: []*core.Record{record("a", 1)}, latest: "replay added a1 ",
			every: "replay added a1 "},
		{name: "change read", before: changes{change(core.Updated, "a", 2)},
			read:   []*core.Record{record("a", 2)},
			latest: "replay added a2 ", every: "replay added a2 "},
		{name: "change not read", before: changes{change(core.Updated, "a", 2)},
			read:   []*core.Record{record("a", 1)},
			latest: "replay added a2 ", every: "replay added a1 updated a2 "},
		{name: "deletion not read", before: changes{change(core.Deleted, "a", 2)},
			read:  []*core.Record{record("a", 1)},
			every: "replay added a1 deleted a2 "},
		{name: "expiry not read", before: changes{change(core.Expired, "a", 1)},
			read:  []*core.Record{record("a", 1)},
			every: "replay added a1 expired a1 "},
		{name: "deletion read", before: changes{change(core.Updated, "a", 2),
			change(core.Deleted, "a", 3)}, every: "added a2 deleted a3 "},
		{name: "addition read, deletion not",
			before: changes{change(core.Added, "a", 1), change(core.Deleted, "a", 2)},
			read:   []*core.Record{record("a", 1)},
			every:  "replay added a1 deleted a2 "},
		{name: "only the deletion", before: changes{change(core.Deleted, "a", 3)}},
		{name: "deleted and added again, read",
			before: changes{change(core.Deleted, "a", 2), change(core.Added, "a", 3)},
			read:   []*core.Record{record("a", 3)},
			latest: "replay added a3 ", every: "replay added a3 "},
		{name: "added meanwhile", before: changes{change(core.Added, "a", 1),
			change(core.Updated, "a", 2)}, latest: "added a2 ", every: "added a1 updated a2 "},
	} {
		for _, every := range []bool{false, true} {
			g := newNode(t)
			w := g.watch(Options{Every: every, Buffer: 8}, keymatch.Pattern{})
			for _, c := range tt.before {
				w.push(c)
			}
			if got := takeAll(w); got != "" {
				t.Errorf("%s: got %q before the replay, want nothing", tt.name, got)
			}
			w.addReplay(newReplay(tt.read, 1))
			want := tt.latest
			if every {
				want = tt.every
			}
			if got := takeAll(w); got != want {
				t.Errorf("%s, every %v: got %q, want %q", tt.name, every, got, want)
			}
			if len(w.live.byKey) != 0 || w.live.size != 0 || w.replay.size != 0 {
				t.Errorf("%s, every %v: after the last event, %d, %d and %d events are left",
					tt.name, every, len(w.live.byKey), w.live.size, w.replay.size)
			}
		}
	}
}

// TestWatchSkipsKeyThatCameAndWent updates, deletes, re-adds and deletes a key that the consumer has never seen. A
// busy consumer must get no event.
func TestWatchSkipsKeyThatCameAndWent(t *testing.T) {
	w := newNode(t).watch(Options{}, keymatch.Pattern{})
	w.push(core.Change{Kind: core.Updated, Record: record("a", 2)})
	w.push(core.Change{Kind: core.Deleted, Record: record("a", 3)})
	w.push(core.Change{Kind: core.Added, Record: record("a", 4)})
	w.addReplay(newReplay(nil, 1))
	w.push(core.Change{Kind: core.Deleted, Record: record("a", 5)})
	if got := takeAll(w); got != "" {
		t.Errorf("got %q, want nothing of a key that came and went", got)
	}
}

// TestWatchSkipsKeyDeletedAfterReplay queues a change for a key that the replay does not contain, and then deletes
// the key. A busy consumer must get no event.
func TestWatchSkipsKeyDeletedAfterReplay(t *testing.T) {
	for _, kind := range []core.ChangeKind{core.Added, core.Updated, core.Refreshed} {
		w := newNode(t).watch(Options{Redundant: true}, keymatch.Pattern{})
		w.push(core.Change{Kind: kind, Record: record("a", 1)})
		w.addReplay(newReplay(nil, 1))
		w.push(core.Change{Kind: core.Deleted, Record: record("a", 2)})
		if got := takeAll(w); got != "" {
			t.Errorf("after a change of kind %d, got %q, want nothing", kind, got)
		}
	}
}

// TestWatchReplayReadDuringStep reads the replay in the middle of a step, after the event loop has published the
// changes to readers but before it has notified watches. The consumer must see each change once, whether it is fast
// or busy.
func TestWatchReplayReadDuringStep(t *testing.T) {
	change := func(kind core.ChangeKind, wall int64) core.Change {
		return core.Change{Kind: kind, Record: record("a", wall)}
	}
	type changes = []core.Change
	for _, tt := range []struct {
		name  string
		known *core.Record
		step  changes
		then  changes
		want  string // events for a quick consumer
		away  string // events for a busy consumer; with Every, it gets the same as a quick one
	}{
		{name: "added", step: changes{change(core.Added, 1)}, want: "replay added a1 ",
			away: "replay added a1 "},
		{name: "added and then deleted", step: changes{change(core.Added, 1)},
			then: changes{change(core.Deleted, 2)},
			want: "replay added a1 deleted a2 "},
		{name: "added and then updated", step: changes{change(core.Added, 1)},
			then: changes{change(core.Updated, 2)},
			want: "replay added a1 updated a2 ", away: "replay added a2 "},
		{name: "updated", known: record("a", 1), step: changes{change(core.Updated, 2)},
			want: "replay added a2 ", away: "replay added a2 "},
		{name: "refreshed", known: record("a", 1), step: changes{change(core.Refreshed, 2)},
			want: "replay added a2 ", away: "replay added a2 "},
		{name: "deleted", known: record("a", 1), step: changes{change(core.Deleted, 2)}},
		{name: "expired", known: record("a", 1), step: changes{change(core.Expired, 1)}},
		{name: "deleted, and then back", known: record("a", 1),
			step: changes{change(core.Deleted, 2)}, then: changes{change(core.Added, 3)},
			want: "added a3 ", away: "added a3 "},
	} {
		for i := range 8 {
			opts := Options{Buffer: 8, Redundant: i&1 != 0, Every: i&2 != 0}
			quick := i&4 != 0
			g := newNode(t)
			w := g.watch(opts, keymatch.Prefix(""))
			if tt.known != nil {
				g.records.Set(tt.known)
			}
			for _, c := range tt.step { // same order as in the event loop
				if c.Kind == core.Deleted || c.Kind == core.Expired {
					g.records.Remove(c.Record.Key())
				} else {
					g.records.Set(c.Record)
				}
			}
			g.Add(w) // reads the replay
			if hung := g.goroutines.Wait(nil); hung != "" {
				t.Fatal(hung)
			}
			got := takeAll(w)
			for _, c := range tt.step {
				g.Notify(c)
			}
			g.runPosted()
			for _, c := range tt.then {
				if quick {
					got += takeAll(w)
				}
				g.Notify(c)
			}
			want := tt.want
			if !quick && !opts.Every {
				want = tt.away
			}
			got += takeAll(w)
			if got != want {
				t.Errorf("%s, %+v, quick %v: got %q, want %q", tt.name, opts, quick, got, want)
			}
		}
	}
}

// TestReleasedWatchIsFreed checks that the event loop retains nothing of a released watch.
func TestReleasedWatchIsFreed(t *testing.T) {
	g := newNode(t)
	w := g.watch(Options{}, keymatch.Prefix(""))
	g.Add(w)
	g.goroutines.Wait(nil)
	w.enqueue(queuedEvent{rec: record("k", 0)})
	w.Release()
	w.Release()
	w.addReplay(newReplay([]*core.Record{record("k", 1)}, 1))
	g.runPosted()
	if g.watches != 0 || len(g.index.Match("k", nil)) != 0 || w.live.first() != nil ||
		w.replay.first() != nil {
		t.Errorf("after release, there are %d watches and %d registrations, and %v is queued",
			g.watches, len(g.index.Match("k", nil)), w.live.first())
	}
}

// TestEndedWatchIsReleasedOnce stops a watch in every possible way. It must be unregistered exactly once.
func TestEndedWatchIsReleasedOnce(t *testing.T) {
	for _, tt := range []struct {
		name string
		end  func(seq iter.Seq[Item], cancel func())
	}{
		{name: "the context, before an iteration", end: func(_ iter.Seq[Item], cancel func()) {
			cancel()
		}},
		{name: "the context, while the loop waits", end: func(seq iter.Seq[Item], cancel func()) {
			for range seq {
				go cancel()
			}
		}},
		{name: "break", end: func(seq iter.Seq[Item], _ func()) {
			for range seq {
				break
			}
		}},
		{name: "break, and the context", end: func(seq iter.Seq[Item], cancel func()) {
			for range seq {
				break
			}
			cancel()
		}},
		{name: "panic", end: func(seq iter.Seq[Item], _ func()) {
			defer func() { _ = recover() }()
			for range seq {
				panic("on purpose")
			}
		}},
		{name: "Goexit", end: func(seq iter.Seq[Item], _ func()) {
			var work sync.WaitGroup
			work.Go(func() {
				for range seq {
					runtime.Goexit()
				}
			})
			work.Wait()
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newNode(t)
			w := g.watch(Options{}, keymatch.Prefix(""))
			w.addReplay(newReplay([]*core.Record{record("a", 1)}, 1))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			tt.end(Iterate(ctx, w, w.Take), cancel)
			synctest.Wait()
			if left := g.unregistered; len(left) != 1 || left[0] != w || !w.isReleased {
				t.Errorf("%s: unregistered %v, want the watch once", tt.name, left)
			}
		})
	}
}

// TestLeavingLoopReleasesWatch leaves the range loop over a watch by break, panic and runtime.Goexit. Each must
// release the watch.
func TestLeavingLoopReleasesWatch(t *testing.T) {
	for _, tt := range []struct {
		name string
		body func() (more bool)
	}{
		{name: "break", body: func() bool { return false }},
		{name: "panic", body: func() bool { panic("on purpose") }},
		{name: "Goexit", body: func() bool {
			runtime.Goexit()
			return false
		}},
	} {
		g := newNode(t)
		w := g.watch(Options{}, keymatch.Prefix(""))
		w.addReplay(newReplay([]*core.Record{record("a", 1), record("b", 1)}, 1))
		ctx, cancel := context.WithCancel(t.Context())
		loop := Iterate(ctx, w, w.Take)
		n := 0
		var running sync.WaitGroup
		running.Go(func() {
			defer func() { _ = recover() }()
			loop(func(Item) bool {
				n++
				return tt.body()
			})
		})
		running.Wait()
		if n != 1 || !w.isUnregistered.Load() || w.replay.first() != nil {
			t.Errorf("%s: after %d events, the watch is unregistered: %v, and has %v queued",
				tt.name, n, w.isUnregistered.Load(), w.replay.first())
		}
		cancel()
		if left := g.unregistered; len(left) != 1 {
			t.Errorf("%s: unregistered %v, want the watch once", tt.name, left)
		}
	}
}

// TestWatchSkipOwnDuringReplay overwrites a remote entry locally while the replay, which still has the old entry,
// is being read. Only a watch with Every may see the old entry.
func TestWatchSkipOwnDuringReplay(t *testing.T) {
	for _, tt := range []struct {
		every bool
		want  string
	}{
		{want: ""},
		{every: true, want: "replay added a1 "},
	} {
		w := newNode(t).watch(Options{SkipOwn: true, Every: tt.every, Buffer: 8}, keymatch.Pattern{})
		old, own := record("a", 1), record("a", 2)
		old.From = 7
		w.push(core.Change{Kind: core.Updated, Record: own})
		w.addReplay(newReplay([]*core.Record{old}, 1))
		if got := takeAll(w); got != tt.want {
			t.Errorf("every %v: got %q, want %q", tt.every, got, tt.want)
		}
	}
}

// TestConsumersLearnTheStateOfAllKeys adds, updates and deletes keys at random, with the replay arriving and the
// consumer reading at random times. The consumer must end up with the latest record of each key.
func TestConsumersLearnTheStateOfAllKeys(t *testing.T) {
	seeds := uint64(3000)
	if testing.Short() {
		seeds = 300
	}
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 1))
		isCallback := seed%3 == 0
		w := newNode(t).watch(Options{Every: seed%3 == 1, Buffer: 10_000})
		if isCallback {
			w = newNode(t).callback(keymatch.Pattern{})
		}
		is := map[string]*core.Record{}    // the actual entries
		known := map[string]*core.Record{} // the entries according to the consumer
		take := func(most int) {
			for ; most > 0; most-- {
				w.acknowledge()
				n, ok := w.pop()
				if !ok {
					return
				}
				if old := known[n.Record.Key()]; old != nil && old.Stamp().Wall >= n.Record.Stamp().Wall {
					t.Fatalf("seed %d: %q %d comes after %d", seed, n.Record.Key(), n.Record.Stamp().Wall, old.Stamp().Wall)
				}
				known[n.Record.Key()] = n.Record
				if isGone(n.Kind) {
					delete(known, n.Record.Key())
				}
			}
		}
		keys := 1 + rng.IntN(60)
		steps := rng.IntN(200)
		replayAt := rng.IntN(steps + 1)
		for i := range int64(steps + 1) {
			if int(i) == replayAt {
				w.addReplay(newReplay(slices.SortedFunc(maps.Values(is), func(a, b *core.Record) int {
					return strings.Compare(a.Key(), b.Key())
				}), 1))
			}
			key := fmt.Sprint(rng.IntN(keys))
			c := changeOf(core.Added, key, i+1)
			if is[key] != nil {
				c.Kind = []core.ChangeKind{core.Updated, core.Updated, core.Deleted}[rng.IntN(3)]
			}
			is[key] = c.Record
			if c.Kind == core.Deleted {
				delete(is, key)
			}
			w.push(c)
			take(rng.IntN(3) * rng.IntN(3))
		}
		take(10_000)
		for key, rec := range is {
			if known[key] != rec {
				t.Fatalf("seed %d: the consumer has %v of %q, want %v", seed, known[key], key, rec)
			}
		}
		if !isCallback && len(known) != len(is) { // callbacks are not told about deletions
			t.Fatalf("seed %d: the consumer knows %d keys, want %d", seed, len(known), len(is))
		}
		if w.live.size+w.replay.size != 0 {
			t.Fatalf("seed %d: %d events are left", seed, w.live.size+w.replay.size)
		}
	}
}

// TestQueueDoesNotRetainReplacedRecords replaces and removes events in an indexed queue. A key shares memory with
// its record, so the index must refer only to the keys of queued records.
func TestQueueDoesNotRetainReplacedRecords(t *testing.T) {
	var q eventQueue
	for i := range 2 * maxLinearSearch {
		q.push(queuedEvent{rec: record(fmt.Sprint("k", i), 1)})
	}
	for i := range maxLinearSearch {
		q.update(q.find(fmt.Sprint("k", i)), record(fmt.Sprint("k", i), 2))
	}
	q.remove(q.find("k3"))
	if len(q.byKey) != q.size {
		t.Errorf("the index has %d keys of %d events", len(q.byKey), q.size)
	}
	for key := range q.byKey {
		if unsafe.StringData(key) != unsafe.StringData(q.find(key).rec.Key()) {
			t.Errorf("the index has %s of an entry that was replaced", key)
		}
	}
}

// TestEventQueuesShareMemory fills and drains two queues in turn, so that each takes over memory that the other has
// used. Neither may see an event of the other, or keep more than a small slice once it is empty.
func TestEventQueuesShareMemory(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var queues [2]eventQueue
	var want [2][]int64
	rec := new(core.Record)
	var pushed int64
	for range 400 {
		i := rng.IntN(2)
		q := &queues[i]
		for range rng.IntN(1 << rng.IntN(11)) {
			pushed++
			q.push(queuedEvent{rec: rec, at: pushed})
			want[i] = append(want[i], pushed)
		}
		for range min(len(want[i]), rng.IntN(1<<rng.IntN(13))) {
			e := q.first()
			if e == nil || e.at != want[i][0] {
				t.Fatalf("queue %d: the next event is %v, want number %d", i, e, want[i][0])
			}
			q.remove(e)
			want[i] = want[i][1:]
		}
		if len(want[i]) == 0 && (q.first() != nil || cap(q.events) > maxReusedEvents) {
			t.Fatalf("queue %d is drained, but has the event %v and a capacity of %d", i, q.first(), cap(q.events))
		}
		for _, e := range q.events[len(q.events):cap(q.events)] {
			if e.rec != nil {
				t.Fatalf("queue %d keeps a record alive in its spare capacity", i)
			}
		}
	}
}
