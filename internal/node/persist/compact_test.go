package persist_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Two small chunks have the same keys, whose values have grown since.
func TestFullUpgradedStoreWithGrownValues(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	withHost(t, func(h *host) {
		chunks := make([][]wire.Body, 21)
		for i := range 300 {
			chunks[0] = append(chunks[0], oldEntry(fmt.Sprint("k", i), "queued", 1, 0))
			chunks[1] = append(chunks[1], oldEntry(fmt.Sprint("k", i), "running", 2, 0))
		}
		for i := range 1900 {
			chunks[2+i/100] = append(chunks[2+i/100], oldEntry(fmt.Sprint("k", i), strings.Repeat("v", 10_300), 3, 0))
		}
		h.values = oldStore(1, chunks...)
		h.cfg.Store = &limitedDisk{&h.disk, h.size() * 100 / 88}
		h.start()
		defer h.stop()
		h.pass(3 * time.Minute)
		for i := range 60 {
			for j := range 10 {
				h.change(fmt.Sprint("k", (10*i+j)*7%1900, "=", strings.Repeat("w", 10_300)))
			}
			h.confirm(t, fmt.Sprint("knew=", i), 30*time.Minute)
			h.pass(2 * time.Second)
		}
	})
}

// The core drops a tombstone while Put fails. The store is not full.
func TestDeletionThatTheCoreHasDropped(t *testing.T) {
	for failures := range 7 {
		withHost(t, func(h *host) {
			h.seed("k=secret")
			h.cfg.Store = &faultyDisk{limitedDisk{&h.disk, 1 << 30}, failing(failures, "Put", "gossip.log.")}
			h.start()
			defer h.stop()
			h.change("k deleted")
			h.collect()
			h.confirm(t, "knew=1", 2*time.Minute)
			if _, recs := h.open(h.clone()); strings.Contains(describe(recs), "secret") {
				t.Errorf("after %d failed calls of Put, the deletion is confirmed, and the store holds %q", failures, describe(recs))
			}
		})
	}
}

// A burst lets the values of the 400 entries in four chunks grow by 5%. The store is at most 90% full afterward.
func TestBurstOfGrownValues(t *testing.T) {
	for _, size := range []int{10_300, 10_800} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			withHost(t, func(h *host) {
				h.values = largeOldStore(15, 10_300)
				h.cfg.Store = &limitedDisk{&h.disk, (h.size() + 400*(size-10_300)) * 100 / 89}
				h.start()
				defer h.stop()
				h.pass(3 * time.Minute)
				for i := range 400 {
					h.change(fmt.Sprint("k", i%100*15+i/100, "=", strings.Repeat("x", size)))
				}
				h.confirm(t, "knew=1", rewriteLimit)
			})
		})
	}
}

// The core has dropped a pending tombstone, and the write that is to store it reads an older value of another process.
func TestRewritePrefersPendingDeletion(t *testing.T) {
	for _, isBloated := range []bool{false, true} {
		t.Run(fmt.Sprint("isBloated=", isBloated), func(t *testing.T) {
			withHost(t, func(h *host) {
				h.cfg.Step = func(core.Input) {}
				h.start()
				defer h.stop()
				for i := range 40 {
					if isBloated {
						h.write(fmt.Sprint("kbig", i, "=", strings.Repeat("v", 200_000)))
					}
				}
				h.write("k=first")
				h.pass(2 * time.Second)
				h.seed("k=secret")
				for i := range 40 {
					h.change(fmt.Sprint("kbig", i, "=small"))
				}
				h.change("k deleted")
				h.collect()
				h.confirm(t, "knew=1", 2*time.Minute)
				if _, recs := h.open(h.clone()); strings.Contains(describe(recs), "secret") {
					t.Errorf("the deletion is confirmed, and the store holds the older value")
				}
			})
		})
	}
}

// Two processes have stored k before this one starts. The core drops the pending tombstone of k, and the next write is a rewrite.
func TestRewriteCarriesNoDeletedValue(t *testing.T) {
	for _, overlap := range []bool{false, true} {
		t.Run(fmt.Sprint("overlap=", overlap), func(t *testing.T) {
			withHost(t, func(h *host) {
				a, _ := h.open(&h.disk)
				store := func(db *infodb.DB, text string) {
					recs := []*core.Record{h.record(text), h.record("kpad=" + strings.Repeat("p", 300_000))}
					if err := db.Append(h.t.Context(), infodb.Note{Cluster: "test", IsReady: true}, recs); err != nil {
						h.t.Fatal(err)
					}
				}
				if overlap {
					h.pass(time.Second) // gives the second process another run ID
					h.seed("k=first")
				}
				store(a, "k=secret")
				h.start()
				defer h.stop()
				for i := range 47 {
					h.write(fmt.Sprint("kbig", i, "=", strings.Repeat("v", 200_000)))
				}
				for i := range 40 {
					h.change(fmt.Sprint("kbig", i, "=small"))
				}
				h.change("k deleted")
				h.collect()
				h.confirm(t, "knew=1", 2*time.Minute)
				h.pass(5 * time.Minute)
				_, recs := h.open(h.clone())
				for _, rec := range recs {
					if rec.Key() == "k" && rec.Value() != "" {
						t.Errorf("the deletion is confirmed, and the store holds k=%s", rec.Value())
					}
				}
			})
		})
	}
}
