package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// The application writes or deletes a key with an explicit timestamp, over a write by node 20. A write that loses,
// or that repeats the current record, must not be published.
func TestExplicitTimestampReplacesOnlyOlder(t *testing.T) {
	const at = epoch + second
	version := core.Command{Op: core.OpAdd, Key: "k", Value: "mine", Stamp: wire.Stamp{Wall: at}}
	deletion := core.Command{Op: core.OpDelete, Key: "k", Stamp: wire.Stamp{Wall: at}}
	for _, tt := range []struct {
		name   string
		stands int64 // timestamp of the existing entry, or 0 if there is none
		write  core.Command
		wins   bool
	}{
		{name: "nothing there", write: version, wins: true},
		{name: "an older one", stands: at - 1, write: version, wins: true},
		{name: "a newer one", stands: at + 1, write: version},
		{name: "another one of that time, of a higher ID", stands: at, write: version},
		{name: "deletion of nothing", write: deletion, wins: true},
		{name: "deletion of an older one", stands: at - 1, write: deletion, wins: true},
		{name: "deletion of a newer one", stands: at + 1, write: deletion},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			if tt.stands != 0 {
				p.send(frame(stampedInfo(core.Origin{Node: 20, Incarnation: 100}, 1, "k", wire.Stamp{Wall: tt.stands})))
			}
			c := w.nodes[1].core
			before := c.Marks()[w.origin(1)]
			if err := w.command(1, tt.write); err != core.OK {
				t.Fatalf("the write is refused: %d", err)
			}
			if wrote := c.Marks()[w.origin(1)] > before; wrote != tt.wins {
				t.Errorf("written: %t, want %t", wrote, tt.wins)
			}
			if r := c.Record("k"); (r.Stamp == tt.write.Stamp && r.Node == 1) != tt.wins {
				t.Errorf("the node holds %s; want the write to win: %t", show(r), tt.wins)
			}
			again := c.Marks()[w.origin(1)]
			w.command(1, tt.write)
			if c.Marks()[w.origin(1)] != again {
				t.Error("the same write is written twice")
			}
		})
	}
}

// The application writes entries with a timestamp 30 seconds in the past. The TTL must count from that timestamp,
// unless the command gives an explicit age.
func TestTTLStartsAtExplicitTimestamp(t *testing.T) {
	w, _ := nodeWithPeer(t, nil)
	now := epoch + w.now
	made := wire.Stamp{Wall: now - 30*second}
	w.command(1, core.Command{Op: core.OpAdd, Key: "stamped", Value: "v", TTL: 60 * second, Stamp: made})
	w.command(1, core.Command{Op: core.OpAdd, Key: "aged", Value: "v", TTL: 60 * second, Stamp: made, Age: 50 * second})
	w.command(1, core.Command{Op: core.OpAdd, Key: "over", Value: "v", TTL: 20 * second, Stamp: made})
	c := w.nodes[1].core
	for key, want := range map[string]int64{"stamped": 30 * second, "aged": 10 * second} {
		if r := c.Record(key); r.Expires()-w.now != want {
			t.Errorf("%s lives for %d s more, want %d", key, (r.Expires()-w.now)/second, want/second)
		}
	}
	if r := c.Record("over"); r.State != wire.Expired {
		t.Errorf("an entry whose TTL has elapsed is %s", show(r))
	}
}
