package infodb

import (
	"strconv"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestKeyTable adds keys until two have had the same hash, which takes about 80,000.
func TestKeyTable(t *testing.T) {
	var table keyTable
	var recs []*core.Record
	for hashes := make(map[uint32]bool); len(hashes) == len(recs) || len(recs) < 1000; {
		key := strconv.Itoa(len(recs))
		if i, found := table.findOrAdd(key, recs); found || i != len(recs) {
			t.Fatalf("findOrAdd(%q) = %d, %t for a new key, want %d, false", key, i, found, len(recs))
		}
		recs = append(recs, core.NewRecord(wire.Body{}.With(key, "")))
		hashes[uint32(wire.HashKey(key))] = true
	}
	for want, rec := range recs {
		if i, found := table.findOrAdd(rec.Key(), recs); !found || i != want {
			t.Fatalf("findOrAdd(%q) = %d, %t, want %d, true", rec.Key(), i, found, want)
		}
	}
}
