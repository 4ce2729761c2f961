package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func putAt(wall int64) core.Command {
	return core.Command{Op: core.OpAdd, Key: "k", Value: "v", Stamp: wire.Stamp{Wall: wall}}
}

func undeleteAt(wall int64) core.Command {
	cmd := putAt(wall)
	cmd.Undeletes = true
	return cmd
}

func deleteAt(wall int64) core.Command {
	return core.Command{Op: core.OpDelete, Key: "k", Stamp: wire.Stamp{Wall: wall, Logical: 1}}
}

// Repeating a versioned write must not change the record, because each change is written to disk.
func TestRepeatedVersionIsFree(t *testing.T) {
	for name, cmds := range map[string][]core.Command{
		"a recent version":                 {putAt(epoch)},
		"an old version":                   {putAt(epoch - 100*hour)},
		"a deletion":                       {deleteAt(epoch)},
		"a deletion behind a later one":    {deleteAt(epoch), deleteAt(epoch - hour)},
		"a deletion behind a value":        {putAt(epoch), deleteAt(epoch - hour)},
		"a write behind a later deletion":  {deleteAt(epoch), putAt(epoch - hour)},
		"a deletion behind an expired one": {{Op: core.OpAdd, Key: "k", Value: "v", TTL: ms}, deleteAt(epoch)},
	} {
		w := newWorld(1, func(c *core.Config) { c.ReportDead = true })
		w.start(1)
		for _, cmd := range cmds {
			w.command(1, cmd)
			w.run(second)
		}
		w.nodes[1].changes = nil
		for range 100 {
			w.command(1, cmds[len(cmds)-1])
			w.run(second)
		}
		if n := len(w.nodes[1].changes); n > 0 {
			t.Errorf("100 repetitions of %s make %d changes, want none", name, n)
		}
	}
}

// A versioned deletion blocks older versions on every node, whatever dead record the key already has. Only a write that restores
// the key on purpose overrides it, and only after TombstoneTTL.
func TestVersionedDeletionBlocksImport(t *testing.T) {
	const version = epoch + second
	for name, before := range map[string]func(*world){
		"nothing":           func(*world) {},
		"a later deletion":  func(w *world) { w.add(2, "k", "v", 0); w.remove(2, "k") },
		"an expired entry":  func(w *world) { w.add(2, "k", "v", second) },
		"the same deletion": func(w *world) { w.command(2, deleteAt(version)) },
		"an expired entry that replaced a permanent one": func(w *world) {
			w.add(2, "k", "v", 0)
			w.add(2, "k", "w", second)
		},
	} {
		for _, wait := range []int64{20 * hour, 30 * hour} {
			t.Run(fmt.Sprint(name, " ", wait/hour, " hours before"), func(t *testing.T) {
				w := linkedPair(func(c *core.Config) { c.Timers.Ping = 600 * second })
				before(w)
				w.run(wait)
				w.command(1, deleteAt(version))
				w.run(23 * hour)
				for i := 1; i <= 2; i++ {
					w.command(i, undeleteAt(version))
					if r := w.nodes[i].core.Record("k"); live(r) != nil {
						t.Errorf("23 hours after the deletion, node %d holds %s", i, show(r))
					}
				}
				w.run(2 * hour)
				w.command(2, putAt(version))
				if r := w.nodes[2].core.Record("k"); live(r) != nil {
					t.Errorf("after a versioned write 25 hours after the deletion, the node holds %s", show(r))
				}
				w.command(2, undeleteAt(version))
				w.run(second)
				if r := w.nodes[1].core.Record("k"); live(r) == nil {
					t.Errorf("after an import 25 hours after the deletion, the other node holds %s, want the value", show(r))
				}
			})
		}
	}
}

// The version comes from a clock that is slightly ahead, so the deletion is made before it.
func TestVersionFromFastClockStaysDeleted(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.command(1, putAt(epoch+hour))
	w.remove(1, "k")
	w.jump(48 * hour)
	w.command(1, putAt(epoch+hour))
	if r := w.nodes[1].core.Record("k"); live(r) != nil {
		t.Errorf("after the same write, the node holds %s, want a tombstone", show(r))
	}
}

func TestVersionBlockedByTheFutureIsReported(t *testing.T) {
	const future = epoch + 1000*hour
	for _, tt := range []struct {
		name          string
		first, second core.Command
		want          bool
	}{
		{"a write behind a value", putAt(future), putAt(epoch), true},
		{"a write behind a tombstone", deleteAt(future), putAt(epoch), true},
		{"a deletion behind a value", putAt(future), deleteAt(epoch), true},
		{"a deletion behind a tombstone", deleteAt(future), deleteAt(epoch), false},
		{"the same write", putAt(future), putAt(future), false},
		{"a write behind a value from the past", putAt(epoch), putAt(epoch - hour), false},
	} {
		w := newWorld(1, nil)
		w.start(1)
		w.command(1, tt.first)
		w.command(1, tt.second)
		if r := w.nodes[1].replies[1]; r.Err != core.OK || (r.BlockedBy != nil) != tt.want {
			t.Errorf("%s has the result %d and is blocked by %s, want OK and blocked: %t", tt.name, r.Err, show(r.BlockedBy), tt.want)
		}
	}
}

// A node loads a deletion at startup, before it has received the older tombstone or expired record that beats it.
func TestVersionedDeletionBeforeCatchingUp(t *testing.T) {
	for name, before := range map[string]func(*world){
		"a later deletion":  func(w *world) { w.add(2, "k", "v", 0); w.remove(2, "k") },
		"the same deletion": func(w *world) { w.command(2, deleteAt(epoch)) },
		"an expired entry":  func(w *world) { w.add(2, "k", "v", second) },
	} {
		w := newWorld(3, func(c *core.Config) { c.Timers.Ping = 600 * second })
		w.nodes[1].seeds, w.nodes[3].seeds = []wire.Addr{addrOf(2)}, []wire.Addr{addrOf(2)}
		w.start(2, 3)
		before(w)
		w.run(20 * hour)
		w.start(1)
		w.command(1, deleteAt(epoch))
		w.run(23 * hour)
		for i := 1; i <= 3; i++ {
			w.command(i, undeleteAt(epoch))
			if r := w.nodes[i].core.Record("k"); live(r) != nil {
				t.Errorf("behind %s, node %d holds %s 23 hours after the deletion", name, i, show(r))
			}
		}
	}
}
