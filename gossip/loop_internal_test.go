package gossip

import (
	"context"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func record(key string, wall int64) *core.Record {
	return core.NewRecord(wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: wall}}.With(key, ""))
}

// TestRecordsFreeDeletedInfos checks that the read index drops deleted and expired entries.
func TestRecordsFreeDeletedInfos(t *testing.T) {
	l := newLoop(t.Context(), &Gossip{records: new(readindex.Index)}, new(core.Config))
	for _, kind := range []core.ChangeKind{core.Deleted, core.Expired} {
		l.publishChanges([]core.Change{{Kind: core.Added, Record: record("k", 1)}}, core.Now{})
		if l.g.records.Get("k") == nil {
			t.Error("the record of an added entry is missing")
		}
		l.publishChanges([]core.Change{{Kind: kind, Record: record("k", 2)}}, core.Now{})
		if l.g.records.Get("k") != nil {
			t.Errorf("the record is still there after a change of kind %d", kind)
		}
	}
}

// TestAbandonedSyncIsFreed checks that the loop does not accumulate canceled Sync calls while a consumer is stuck.
func TestAbandonedSyncIsFreed(t *testing.T) {
	inBubble(t, func(t *testing.T, g *Gossip) {
		proceed := make(chan struct{})
		defer close(proceed)
		if _, err := g.RegisterCallback("^k$", func(string, []byte) { <-proceed }); err != nil {
			t.Fatal(err)
		}
		if err := g.Put(t.Context(), "k", nil, nil); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := g.Sync(ctx)
			cancel()
			if n := queryLoop(g, "", func(l *loop) int { return len(l.calls) }); err == nil || n != 1 {
				t.Errorf("Sync returned %v, and the loop has %d calls; want an error, and the last call only", err, n)
			}
		}
	})
}
