package persist

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
)

// FuzzDecodeWaits checks that no stored value can make a node wait for longer than it would without one.
func FuzzDecodeWaits(f *testing.F) {
	f.Add([]byte(`{"version":1,"waited":{"7":4000000000}}`))
	f.Add([]byte(`{"version":1,"waited":{"7":-1}}`))
	f.Add([]byte(`{"version":1,"waited":{"7":9223372036854775807}}`))
	f.Add([]byte(`{"version":1,"waited":{"7":-1,"x":1}}`))
	f.Fuzz(func(t *testing.T, value []byte) {
		waits, err := decodeWaits(value)
		for id, waited := range waits {
			if err != nil || waited < 0 || waited > core.FormerTimeout {
				t.Errorf("decodeWaits(%q) has the wait %d for node %d, with the error %v", value, waited, id, err)
			}
		}
	})
}
