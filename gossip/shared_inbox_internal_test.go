package gossip

import (
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
)

func TestInboxKeepsOrder(t *testing.T) {
	b := newInbox()
	const senders, each = 4, 5000
	var wg sync.WaitGroup
	for s := range senders {
		wg.Go(func() {
			for i := range each {
				if !b.put(message{kind: 1, body: s*each + i}) {
					t.Error("put = false before close")
				}
			}
		})
	}
	next := [senders]int{}
	for got := 0; got < senders*each; {
		batch := b.take()
		if len(batch) == 0 {
			t.Fatal("take returned nothing")
		}
		for _, m := range batch {
			s, i := m.body.(int)/each, m.body.(int)%each
			if i != next[s] {
				t.Fatalf("sender %d: got message %d, want %d", s, i, next[s])
			}
			next[s]++
		}
		got += len(batch)
	}
	wg.Wait()
}

// TestInboxLimitsCallsPerBatch checks that a message from a link waits behind at most one batch of application
// calls, and that the calls stay in order.
func TestInboxLimitsCallsPerBatch(t *testing.T) {
	b := newInbox()
	const calls = 10 * maxCallsPerBatch
	for n := range calls {
		b.put(message{kind: inCommand, body: n})
	}
	b.put(message{kind: core.InFrame})
	next := 0
	for batches := 0; next < calls; batches++ {
		batch := b.take()
		if len(batch) > maxCallsPerBatch+1 || (batch[0].kind == core.InFrame) != (batches == 0) {
			t.Fatalf("batch %d has %d messages, the first of which is of kind %d", batches,
				len(batch), batch[0].kind)
		}
		for _, m := range batch {
			if m.kind == inCommand {
				if m.body != next {
					t.Fatalf("call %d comes after %d", m.body, next)
				}
				next++
			}
		}
	}
	b.put(message{kind: inStop})
	if batch := b.take(); len(batch) != 1 || batch[0].kind != inStop {
		t.Errorf("after the calls, take returned %v, want inStop", batch)
	}
}

func TestInboxClose(t *testing.T) {
	b := newInbox()
	for n := range 3 {
		b.put(message{body: n})
	}
	left := b.close()
	if len(left) != 3 || left[0].body != 0 || left[2].body != 2 {
		t.Errorf("close returned %v, want the three messages", left)
	}
	if b.put(message{}) {
		t.Error("put = true after close")
	}
	if left := b.close(); len(left) != 0 {
		t.Errorf("second close returned %v, want nothing", left)
	}
}

func TestInboxFreesLargeBatches(t *testing.T) {
	b := newInbox()
	for range 10 * maxReusedBatch {
		b.put(message{})
	}
	b.take()
	if got := cap(b.spare); got != 0 {
		t.Errorf("after a large batch, the inbox retains capacity for %d messages, want none", got)
	}
	b.put(message{})
	if got := len(b.take()); got != 1 {
		t.Errorf("then, take returned %d messages, want 1", got)
	}
}
