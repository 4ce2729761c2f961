package memberlist

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestStrandedRepairs(t *testing.T) {
	const interval = 200 * time.Millisecond
	for _, tt := range []struct {
		name   string
		silent time.Duration // since the stream has advanced to 3
		steps  []any         // the sequence number of a repair, or the bytes of a packet
		want   []string
	}{
		{name: "wait for their predecessors", silent: 4 * time.Second, steps: []any{7, 5}},
		{name: "precede gossip", silent: 4 * time.Second, steps: []any{7, 5, 8, 7, "a"}, want: []string{"5", "7", "8"}},
		{name: "do not follow gossip", silent: 4 * time.Second, steps: []any{5, "a", 6, 7, "b"}, want: []string{"5"}},
		{name: "wait while the gap is being repaired", silent: 2 * interval, steps: []any{5, "a"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var got []string
				q := newSequencer(nil, interval, func(m message) { got = append(got, string(m.data)) })
				id := streamID{sender: 1, run: 1}
				q.cursors.put(id, &cursor{next: 3, admittedAt: time.Now(), deliveredAt: time.Now()})
				time.Sleep(tt.silent)
				for _, step := range tt.steps {
					if seq, ok := step.(int); ok {
						q.add(message{data: fmt.Append(nil, seq), position: position{id, uint64(seq)}, isRepair: true})
					} else {
						q.addPacket(fmt.Append(nil, step))
					}
				}
				if !slices.Equal(got, tt.want) {
					t.Errorf("after %v, the sequencer has passed on %q, want %q", tt.steps, got, tt.want)
				}
			})
		})
	}
}
