package persist_test

import (
	"fmt"
	"maps"
	"math"
	"testing"
	"time"
)

// A failover has lost a deletion, and the application repeats it, which changes nothing in the core.
func TestRepeatedWriteWhileChecksFail(t *testing.T) {
	for _, methods := range [][]string{{"List"}, {"List", "Get"}} {
		t.Run(fmt.Sprint(methods), func(t *testing.T) {
			withHost(t, func(h *host) {
				h.seed("k=1")
				store := &unreliableDisk{limitedDisk: limitedDisk{&h.disk, math.MaxInt}, faults: map[string]fault{}, callsLeft: math.MaxInt}
				h.cfg.Store = store
				h.start()
				defer h.stop()
				h.pass(5 * time.Minute)
				replica := maps.Clone(h.values)
				h.confirm(t, "k deleted", time.Second)
				h.values, h.released = replica, nil
				for _, method := range methods {
					store.faults[method] = fault{count: 6}
				}
				h.Entries.Doubt()
				h.Entries.Await(2)
				for i := 0; len(h.released) == 0 && i < 3000; i++ {
					h.pass(100 * time.Millisecond)
				}
				h.want("completed calls", h.released, []int{2})
				if _, recs := h.open(h.clone()); describe(recs) == "k=1" {
					t.Error("the deletion is confirmed, but not stored")
				}
			})
		})
	}
}
