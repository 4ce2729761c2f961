package watches

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// These tests drive a callback's queue directly, to reach states that are rare in a running node.

func record(key string, wall int64) *core.Record {
	return core.NewRecord(wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: wall}}.With(key, ""))
}

// callbackQueue returns the queue of a new callback whose initial replay consists of the given records.
func callbackQueue(t *testing.T, replay ...*core.Record) *Watch {
	w := newNode(t).callback(keymatch.Pattern{})
	w.addReplay(newReplay(replay, 1))
	return w
}

func queuedKeys(w *Watch) string {
	var text string
	for n, ok := w.pop(); ok; n, ok = w.pop() {
		text += fmt.Sprintf("%s%d ", n.Record.Key(), n.Record.Stamp().Wall)
	}
	return text
}

func changeOf(kind core.ChangeKind, key string, wall int64) core.Change {
	return core.Change{Kind: kind, Record: record(key, wall)}
}

func TestQueuedRecordIsReplacedByNewer(t *testing.T) {
	for _, others := range []int{0, maxLinearSearch - 3, maxLinearSearch - 2, maxLinearSearch,
		10 * maxLinearSearch} {
		w := callbackQueue(t)
		for i := range others {
			w.push(changeOf(core.Added, fmt.Sprintf("o%03d-", i), 1))
		}
		w.push(changeOf(core.Added, "a", 1))
		w.push(changeOf(core.Added, "b", 1))
		w.push(changeOf(core.Updated, "a", 2))
		if got := w.cfg.Counters.Coalesced.Load(); got != 1 {
			t.Errorf("with %d others queued: %d records were replaced, want 1", others, got)
		}
		w.push(changeOf(core.Deleted, "b", 1))
		w.push(changeOf(core.Deleted, "never there", 1))
		w.push(changeOf(core.Updated, "c", 1))
		w.push(changeOf(core.Added, "b", 2))
		got := queuedKeys(w)
		if want := "a2 c1 b2 "; len(got) < len(want) || got[len(got)-len(want):] != want {
			t.Errorf("with %d others queued: the queue ends with %q, want %q", others, got, want)
		}
		if got := queuedKeys(w); got != "" {
			t.Errorf("with %d others queued: after all were taken, %q is queued", others, got)
		}
	}
}

func TestCallbackQueueIsBoundedByLiveKeys(t *testing.T) {
	w := callbackQueue(t)
	for i := range 10_000 {
		key := fmt.Sprint(i)
		w.push(changeOf(core.Added, key, 1))
		if i >= 50 {
			w.push(changeOf(core.Deleted, fmt.Sprint(i-50), 1))
		}
	}
	if got := len(w.live.events); got > 120 {
		t.Errorf("50 live keys take %d entries of the queue, want at most 120", got)
	}
	if got := len(w.live.byKey); got > 120 {
		t.Errorf("50 live keys have %d positions, want at most 120", got)
	}
}

func TestQueuedRecordsCoveredByReplayAreDropped(t *testing.T) {
	w := newNode(t).callback(keymatch.Pattern{})
	for _, c := range []core.Change{changeOf(core.Added, "a", 1), changeOf(core.Updated, "b", 2),
		changeOf(core.Updated, "c", 2), changeOf(core.Added, "d", 1), changeOf(core.Deleted, "d", 2)} {
		w.push(c)
	}
	// Compared with the queue, the replay has the same version of a, an older b and a newer c.
	w.addReplay(newReplay([]*core.Record{record("a", 1), record("b", 1), record("c", 3)}, 1))
	if got, want := queuedKeys(w), "a1 b2 c3 "; got != want {
		t.Errorf("with the replay, %q is queued, want %q", got, want)
	}
}

func TestCompareOrdersRecords(t *testing.T) {
	rec := func(wall int64, logical int32, node, inc, seq uint64) *core.Record {
		return (&core.Record{Incarnation: inc}).WithBody(wire.Body{Stamp: wire.Stamp{Wall: wall, Logical: logical},
			Node: node, Seq: seq})
	}
	ordered := []*core.Record{rec(1, 1, 9, 9, 9), rec(1, 2, 1, 9, 9), rec(1, 2, 2, 1, 9),
		rec(1, 2, 2, 2, 1), rec(1, 2, 2, 2, 2), rec(2, 0, 0, 0, 0)}
	for i, a := range ordered {
		for j, b := range ordered {
			if got, want := core.Compare(a, b), cmp.Compare(i, j); got != want {
				t.Errorf("Compare(%d, %d) = %d, want %d", i, j, got, want)
			}
		}
	}
}
