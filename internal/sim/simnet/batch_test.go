package simnet

import (
	"testing"
	"time"
)

// Every batch ends in time, either with an ordinary input or with the input
// that follows a call of flush.
func TestBatchesEnd(t *testing.T) {
	const limit = time.Millisecond
	n := New(Options{Hosts: 1, Seed: 1, Batch: limit})
	n.Boot(0)
	var (
		open             bool
		began            time.Duration
		batches, flushes int
		input            func() bool
	)
	input = func() bool {
		more := n.More(0, func() {
			flushes++
			if !open || input() {
				t.Fatalf("at %v: flush did not end an open batch", n.Now())
			}
		})
		if more && !open {
			batches, began = batches+1, n.Now()
		}
		if open && n.Now()-began > limit {
			t.Fatalf("a batch was open from %v to %v, want at most %v", began, n.Now(), limit)
		}
		open = more
		return more
	}
	for i := range 1000 {
		n.After(time.Duration(i)*limit/4, func() { input() })
	}
	for n.Step(time.Second) {
	}
	if open {
		t.Error("the last batch is still open")
	}
	if flushes == 0 || flushes >= batches {
		t.Errorf("%d of %d batches were flushed, want some but not all", flushes, batches)
	}
}
