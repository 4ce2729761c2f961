package persist_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A rewrite is needed, and Put fails a few times. The store is not full.
func TestRewriteAfterFailedPatch(t *testing.T) {
	for _, cause := range []string{"clock step", "failover"} {
		for failures := range 16 {
			t.Run(fmt.Sprint(cause, "/", failures), func(t *testing.T) {
				withHost(t, func(h *host) {
					for i := range 30 {
						h.seed(fmt.Sprint("k", i, "=v"))
					}
					h.seedRecords(core.NewRecord(oldEntry("kttl", "v", 1, 100*time.Hour)))
					isFailing := failing(0, "Put", "")
					h.cfg.Store = &faultyDisk{limitedDisk{&h.disk, 1 << 30}, func(m, key string) bool { return isFailing(m, key) }}
					h.start()
					defer h.stop()
					h.confirm(t, "kfirst=1", time.Second)
					h.pass(5 * time.Minute)
					if cause == "failover" {
						replica := maps.Clone(h.values)
						h.confirm(t, "klast=1", time.Second)
						h.pass(2 * time.Second)
						h.values = replica
					} else {
						h.setClock(5 * time.Second)
					}
					isFailing = failing(failures, "Put", "gossip.log.")
					h.pass(time.Second)
					h.confirm(t, "knew=1", 10*time.Minute)
					h.pass(5 * time.Minute)
					if _, recs := h.open(h.clone()); len(recs) < 33 {
						t.Errorf("a start finds %d of at least 33 confirmed entries: %s", len(recs), describe(recs))
					}
				})
			})
		}
	}
}
