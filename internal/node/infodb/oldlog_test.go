package infodb_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// oldKeys are live in each of the logs of oldLogs. The key "gone" was deleted long ago.
const oldKeys = "abcdef"

// oldLogs returns the states of a store while an earlier release merges its tail into chunk 1, appends chunk 2, and rewrites the log as
// the chunks 3 to 6, without the tombstone of "gone". A replica can have any earlier state than its primary.
func oldLogs(t *testing.T) (states []rows) {
	var live []wire.Body
	var log []string
	gone := map[int][]wire.Body{1: {body("gone", "v", 1, 0)}, 4: {body("gone", "deleted", 2, 0)}}
	for i, key := range strings.Split(oldKeys, "") {
		live = append(live, body(key, strings.Repeat("v", 300), 1, 0))
		log = append(log, numberedChunk(now.Wall-100*hour, uint64(2*i+2), 0, append(gone[i], live[i])...))
	}
	chunk := func(seq uint64, bodies ...wire.Body) string { return numberedChunk(now.Wall, seq, 0, bodies...) }
	add := func(first int, chunks ...string) { states = append(states, oldStore(t, first, 15, chunks...).rows) }

	merged := chunk(19, slices.Concat(live, gone[4])...)
	rewritten := []string{merged, chunk(20), chunk(22), chunk(24, live[:2]...), chunk(26, live[2:4]...), chunk(28, live[4:]...)}
	add(1, log...)
	add(1, append([]string{merged}, log[1:4]...)...) // the merge deletes from the last chunk down
	add(1, rewritten[:2]...)
	add(1, rewritten[:4]...)
	add(1, rewritten...)
	add(3, append([]string{"", ""}, rewritten[2:]...)...)
	return states
}

// An oldFailover is one way in which a store fails over while it is being upgraded.
type oldFailover struct {
	primary, replica int // indexes into oldLogs
	at               int // the number of the first call that goes to the replica

	outageAt int  // the number of the first of three calls that fail, or 0
	hasOther bool // whether a second process starts right after the failover
}

// run upgrades the store, and checks what a start would find after each call. It reports whether the failover has happened, which it can
// in the first minute.
func (f oldFailover) run(t *testing.T, logs []rows) (hasFailedOver bool) {
	s := newStore()
	s.rows = maps.Clone(logs[f.primary])
	check := func(when string, values map[string]string) {
		_, isBack := values["gone"]
		if isBack || strings.ContainsFunc(oldKeys, func(key rune) bool { return values[string(key)] == "" }) {
			t.Fatalf("%+v: %s has the keys %v, want those of %q and not gone", f, when, slices.Sorted(maps.Keys(values)), oldKeys)
		}
	}
	calls, hasChanged := 0, false
	s.before = func(method, _ string) error {
		if calls++; calls == f.at && s.elapsed < time.Minute {
			s.rows, hasFailedOver = maps.Clone(logs[f.replica]), true
			if f.hasOther {
				_, err := infodb.New(s.rows, owner, core.Timers{}, s).Load(t.Context(), 9)
				must(t, err)
			}
		}
		if hasChanged {
			check(fmt.Sprint("a start after call ", calls-1), s.values(t))
		}
		hasChanged = hasFailedOver && (method == "Put" || method == "Delete")
		if f.outageAt > 0 && f.outageAt <= calls && calls < f.outageAt+3 {
			return errInjected
		}
		return nil
	}

	n, err := s.tryStart(t, owner, owner.Node)
	for errors.Is(err, errInjected) {
		n, err = s.tryStart(t, owner, owner.Node)
	}
	must(t, err)
	n.Shrink()
	check("the start", valuesOf(n.found.Records))
	delete(n.memory, "gone") // the node evicts the tombstone
	for i, at := range []time.Duration{0, 0, 5, 5, 59, 60, 61, 62} {
		s.elapsed = at * time.Second
		rec := n.change("new", fmt.Sprint(i))
		found, err := n.Refresh(t.Context(), owner.Cluster, false, true)
		n.adopt(found)
		check("the node", valuesOf(sortedRecords(n.memory)))
		switch {
		case n.Rewrite(t.Context(), note, n.memory) == nil:
		case errors.Is(err, infodb.ErrLost):
			_ = n.Patch(t.Context(), note, func([]*core.Record) (_, _ []*core.Record) { return sortedRecords(n.memory), nil })
		default:
			_ = n.Append(t.Context(), note, []*core.Record{rec})
		}
	}
	f.outageAt = 0
	must(t, n.rewrite(t))
	n.idle(t, 3*time.Minute)
	n.check(t)
	if left := s.keys("gossip.infos."); !slices.Equal(left, []string{"gossip.infos.copy"}) {
		t.Fatalf("%+v: in the end, the store has %v, want no chunk", f, left)
	}
	return hasFailedOver
}

func TestFailoverDuringUpgrade(t *testing.T) {
	logs, count := oldLogs(t), 0
	for primary := range logs {
		for replica := range primary {
			if testing.Short() && (replica > 1 || primary != 2 && primary != len(logs)-1) {
				continue
			}
			for f := (oldFailover{primary: primary, replica: replica, at: 1}); f.run(t, logs); f.at += shortrun.Size(1, 7) {
				count++
				other, outage := f, f
				other.hasOther, outage.outageAt = true, f.at+f.at%8
				other.run(t, logs)
				outage.run(t, logs)
			}
		}
	}
	if count < shortrun.Size(100, 10) {
		t.Errorf("only %d failovers have happened", count)
	}
}

// A run begins every four minutes, and lasts for a second.
func TestShortRunsSettleOldLog(t *testing.T) {
	s := oldStore(t, 1, 10, numberedChunk(now.Wall-hour, 2, 0, body("old", "v", 1, 0)))
	for run := range 4 {
		s.elapsed = time.Duration(run) * 4 * time.Minute
		n := s.start(t)
		s.elapsed += time.Second
		n.put(t, "new", fmt.Sprint(run))
		if got, want := n.CanRewrite(), run == 3; got != want {
			t.Errorf("at the end of run %d, CanRewrite = %v, want %v", run, got, want)
		}
	}
	clear(s.calls)
	if n := s.start(t); !n.CanRewrite() || s.calls["List"] != 1 {
		t.Errorf("the next start lists %d times, and CanRewrite = %v; want 1 and true", s.calls["List"], n.CanRewrite())
	}
}

// A chunk that the start cannot read is not one that a failover has brought back.
func TestOldChunkThatAppearsLater(t *testing.T) {
	first := numberedChunk(now.Wall, 2, 0, body("a", "v", 1, 0))
	for name, atStart := range map[string]string{"missing": "", "damaged": "x"} {
		s := oldStore(t, 1, 10, atStart, numberedChunk(now.Wall, 4, 0, body("b", "v", 1, 0)))
		n := s.start(t)
		s.rows["gossip.infos.1"] = []byte(first)
		must(t, n.rewrite(t))
		if got := s.values(t)["a"]; got != "v" {
			t.Errorf("%s: a = %q, want v", name, got)
		}
	}
}

// The chunks of release 3 have no seq. The replica has the tombstone of "gone" under a number that the start has read.
func TestFailoverToLegacyChunks(t *testing.T) {
	a, old := body("a", "v", 1, 0), now.Wall-100*hour
	s := oldStore(t, 3, 12, "", "", legacyChunk(now.Wall, a))
	n := s.start(t)
	s.rows = oldStore(t, 1, 12, legacyChunk(old, body("gone", "v", 1, 0)), legacyChunk(old+1, a),
		legacyChunk(old+2, body("gone", "deleted", 2, 0))).rows
	must(t, n.rewrite(t))
	if got, ok := s.values(t)["gone"]; ok {
		t.Errorf("gone = %q, want no such entry", got)
	}
}

// A patch repairs the damage, but may not replace the chunk. That has the value of a key that is deleted later, and may become readable.
func TestChunkDamagedInFirstMinuteIsReplacedLater(t *testing.T) {
	s := oldStore(t, 1, 10, numberedChunk(now.Wall, 2, 0, body("a", "v", 1, 0)))
	n := s.start(t)
	s.rows["gossip.infos.1"] = []byte("x")
	if _, err := n.Refresh(t.Context(), owner.Cluster, true, true); !errors.Is(err, infodb.ErrLost) {
		t.Fatalf("Refresh = %v, want ErrLost", err)
	}
	must(t, n.Patch(t.Context(), note, func([]*core.Record) (_, _ []*core.Record) { return sortedRecords(n.memory), nil }))
	must(t, n.rewrite(t))
	n.idle(t, 3*time.Minute)
	if n.check(t); s.rows["gossip.infos.1"] != nil {
		t.Error("the damaged chunk is still there")
	}
}

// The store fails over to a replica that has only the first chunk of the last rewrite, and gets the closed index of the primary. The copy
// is damaged at that time, or a day later.
func TestClosedIndexWithoutCopyHidesNoChunk(t *testing.T) {
	a := body("a", "v", 1, 0)
	log, blank := numberedChunk(now.Wall-hour, 2, 0, a), numberedChunk(now.Wall, 4, 0)
	for _, isLater := range []bool{false, true} {
		s := oldStore(t, 2, 12, "", blank, numberedChunk(now.Wall, 6, 0, a))
		s.before = func(method, _ string) error {
			if method == "Put" {
				if s.rows, s.before = oldStore(t, 1, 10, log, blank).rows, nil; !isLater {
					s.rows["gossip.infos.copy"] = []byte("x")
				}
			}
			return nil
		}
		n := s.start(t)
		s.elapsed += 24 * time.Hour
		if n.put(t, "new", "v"); isLater {
			s.rows["gossip.infos.copy"] = []byte("x")
		}
		if got := s.values(t)["a"]; got != "v" {
			t.Errorf("damaged later = %v: a = %q, want v", isLater, got)
		}
	}
}

// The replica has all entries of the chunk that is damaged on the primary.
func TestFailoverAfterStartWithDamagedChunk(t *testing.T) {
	for primary, damaged := range map[int]string{2: "gossip.infos.1", 5: "gossip.infos.6"} {
		logs, s := oldLogs(t), newStore()
		s.rows = logs[primary]
		s.rows[damaged] = []byte("x")
		n := s.start(t)
		s.rows = logs[0]
		must(t, n.rewrite(t))
		if got := strings.Join(slices.Sorted(maps.Keys(s.values(t))), ""); got != oldKeys {
			t.Errorf("%s is damaged: the store has the keys %q, want %q", damaged, got, oldKeys)
		}
	}
}

// The store fails over just before a merge of the tail, which replaces every segment that the failover has lost.
func TestFailoverAtMergeIsNoticed(t *testing.T) {
	logs, s := oldLogs(t), newStore()
	s.rows = logs[2]
	n := s.start(t)
	n.Shrink()
	for range 3 {
		n.put(t, "new", "v")
	}
	s.before = func(method, _ string) error {
		if method == "Put" {
			s.rows, s.before = logs[0], nil
		}
		return nil
	}
	n.put(t, "new", "w")
	if _, err := n.Refresh(t.Context(), owner.Cluster, false, false); !errors.Is(err, infodb.ErrLost) {
		t.Errorf("Refresh = %v, want ErrLost", err)
	}
}
