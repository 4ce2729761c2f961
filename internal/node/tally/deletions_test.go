package tally

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

func TestOwnDeletionRemovesOnlyEarlierAdditions(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.add("a", 1)
		n.run(time.Second)
		n.wantWritten("a@1=1")

		// The write for the first addition is queued ahead of the deletion, and must not take the second addition.
		n.add("a", 10)
		n.queueDeletion("a@1", 1)
		n.add("a", 100)
		n.wantCount("a@1", 100)
		n.run(Interval)
		n.wantWritten("a@1=100")
	})
}

func TestDeletionsThatDoNotDiscardAdditions(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		n.add("a", 1)
		versioned := &core.Command{N: 1, Op: core.OpDelete, Key: "a@1"}
		n.shares.NoteQueuedDeletion(versioned, true)
		n.wantCount("a@1", 1)

		foreign := &core.Command{N: 2, Op: core.OpDelete, Key: "a@2"}
		n.shares.NoteQueuedDeletion(foreign, false)
		if n.shares.find("a@2") != nil {
			t.Error("the deletion of another run's key has opened a share")
		}

		// A node that has never counted has no Shares.
		var none *Shares
		none.NoteQueuedDeletion(foreign, false)
		none.NoteAppliedDeletion(foreign)
	})
}

// addAcrossDeletion writes 1 and then 11 under "a@1", and returns a deletion that another node has made in between.
func addAcrossDeletion(n *fakeNode) *core.Record {
	n.add("a", 1)
	n.run(time.Second)
	deletion := n.tombstone("a@1")
	n.run(time.Second)
	n.add("a", 10)
	n.run(time.Second)
	n.wantWritten("a@1=1", "a@1=11")
	return deletion
}

func TestLaterAdditionsSurviveDeletion(t *testing.T) {
	tests := []struct {
		name   string
		before func(*fakeNode) // called before the deletion arrives
		want   uint64
	}{
		{name: "idle share", before: func(*fakeNode) {}, want: 10},
		{name: "pending addition", before: func(n *fakeNode) { n.add("a", 100) }, want: 110},
		{name: "except if the node deletes the key too", before: func(n *fakeNode) { n.queueDeletion("a@1", 1) }},
		{name: "except if the node has left", before: func(n *fakeNode) { n.hasLeft.Store(true) }},
		{name: "after a long time", want: 10, before: func(n *fakeNode) {
			for range 2 {
				time.Sleep(1000 * time.Hour)
				n.run(time.Second)
			}
		}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n *fakeNode) {
				deletion := addAcrossDeletion(n)
				test.before(n)
				n.store(deletion)
				n.wantCount("a@1", test.want)
				n.run(time.Second)
				n.wantCount("a@1", test.want)
			})
		})
	}
}

func TestDeletionAfterLastWriteRemovesAll(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		addAcrossDeletion(n)
		n.store(n.tombstone("a@1"))
		n.run(time.Second)
		n.wantWritten()
		n.wantCount("a@1", 0)
	})
}

// The deletion is made an hour after the last addition, while the writer's machine is suspended. Its age is then greater than that
// of the additions on the writer's monotonic clock.
func TestDeletionDuringSuspensionRemovesAll(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		addAcrossDeletion(n)
		deletion := n.tombstone("a@1")
		body := deletion.Body()
		body.Stamp.Wall += int64(time.Hour)
		deletion = deletion.WithBody(body)
		deletion.Born -= int64(time.Hour)
		n.writer.cfg.Correction.Store(int64(2 * time.Hour)) // only the wall clock has advanced

		n.store(deletion)
		n.wantCount("a@1", 0)
	})
}

// The tombstone has not aged for an hour, but has no flag that says so, as when its node was suspended.
func TestUnflaggedTombstoneThatHasNotAged(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		deletion := addAcrossDeletion(n)
		time.Sleep(time.Hour)
		deletion.Born += int64(time.Hour)
		n.store(deletion)
		n.wantCount("a@1", 10)
	})
}

// A history that has been thinned may lose additions, but must never bring a deleted one back.
func TestLongHistoryNeverOverestimates(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		const writes = 10 * maxHistorySteps
		for i := range uint64(writes) { // the count becomes i+1 at the time i+1
			n.writer.noteWrite("a@1", i, i+1, 0, core.Now{Mono: int64(i + 1), Wall: int64(i + 1)})
		}

		v, _ := n.writer.histories.Load("a@1")
		h := v.(*history)
		if len(h.steps) > maxHistorySteps {
			t.Errorf("the history has %d steps, want at most %d", len(h.steps), maxHistorySteps)
		}
		for at := int64(1); at <= writes; at++ {
			exact := uint64(writes - at)
			if got := h.addedAfter(core.Now{Mono: at, Wall: at}); got > exact || got < exact/2 {
				t.Errorf("addedAfter(%d) = %d, want %d to %d", at, got, exact/2, exact)
			}
		}
	})
}
