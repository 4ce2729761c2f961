package persisttest

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// These helpers have short names because nearly every test uses them.
var (
	bubble      = nodetest.Bubble
	config      = nodetest.Config
	mustAdd     = nodetest.MustAdd
	mustStop    = nodetest.MustStop
	pass        = nodetest.Pass
	skipIfShort = nodetest.SkipIfShort
	start       = nodetest.Start
	startStop   = nodetest.StartStop
	wantInfo    = nodetest.WantInfo
)

// These are the prefixes of the keys in which a node stores its entries, and its incarnation and ID.
const (
	segmentPrefix = "gossip.log."
	selfPrefix    = "gossip.self."
)

func isSegment(key string) bool { return strings.HasPrefix(key, segmentPrefix) }

// storedValues returns the values whose keys have the given prefix.
func storedValues(t *testing.T, store storage.Store, prefix string) map[string]string {
	t.Helper()
	keys, err := store.List(t.Context(), prefix)
	nodetest.Must(t, err)
	values := make(map[string]string)
	for _, key := range keys {
		if value, err := store.Get(t.Context(), key); err == nil { // a running node may have deleted the key
			values[key] = string(value)
		}
	}
	return values
}

// segmentWith returns the key of the only segment that contains text.
func segmentWith(t *testing.T, store storage.Store, text string) string {
	t.Helper()
	var keys []string
	for key, value := range storedValues(t, store, segmentPrefix) {
		if strings.Contains(value, text) {
			keys = append(keys, key)
		}
	}
	if len(keys) != 1 {
		t.Fatalf("the segments with %q are %q, want one", text, keys)
	}
	return keys[0]
}

// countStored returns how often the segments contain text.
func countStored(t *testing.T, store storage.Store, text string) (n int) {
	t.Helper()
	for _, value := range storedValues(t, store, segmentPrefix) {
		n += strings.Count(value, text)
	}
	return n
}

// cleanupTime is long enough for a node to delete the segments that it has replaced.
const cleanupTime = 3 * time.Minute
