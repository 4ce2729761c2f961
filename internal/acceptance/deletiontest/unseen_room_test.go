package deletiontest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/counter"
)

// Counters come and go while no member is missing. A key that only the other side of a later split has is then deleted.
func TestCountersLeaveRoomForUnseenKeys(t *testing.T) {
	inWorld(t, smallBudget, func(w *world) {
		a, c := w.pod("a"), w.pod("c")
		w.start(a, c)
		w.RunFor(2 * time.Minute)
		var all []*counter.Counter
		for i := range 5 * budget {
			n, err := counter.New(a.Gossip, fmt.Sprint("hits", i))
			w.check(err)
			n.Add(1)
			all = append(all, n)
		}
		w.RunFor(2 * time.Minute)
		for _, n := range all {
			n.Add(1)
		}
		w.RunFor(time.Minute)
		for _, n := range all {
			w.check(n.Delete(w.Context()))
			w.RunFor(time.Second)
		}
		w.RunFor(5 * time.Minute)
		w.isolate(c)
		c.put(revoked)
		w.RunFor(5 * time.Minute)
		a.delete(revoked)
		a.overflow()
		w.hosts.Heal()
		w.wantDeleted(a)
	})
}
