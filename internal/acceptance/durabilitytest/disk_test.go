package durabilitytest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// The restart matters: a node must count what it finds on disk, not only what it has written since it started.
func TestDiskShrinksAfterDeletions(t *testing.T) {
	const size = 1 << 20
	keys := sized(6, 30, 30)
	run(t, 1, func(c *cluster) {
		value := strings.Repeat("v", size)
		for i := range keys {
			c.put(0, fmt.Sprint("config:", i), value)
		}
		c.restart(0)
		if got := c.diskBytes(0); got < keys*size {
			c.Fatalf("the store has %d bytes before the deletions, want at least %d", got, keys*size)
		}
		for i := range keys {
			c.must(c.App(0).Delete(t.Context(), fmt.Sprint("config:", i), &gossip.WriteOptions{NoWait: true}))
		}
		c.put(0, "config:small", "v")
		c.RunFor(hour + 2*time.Minute) // a node keeps the segments that it has replaced for a minute
		if got := c.diskBytes(0); got > size {
			c.Errorf("the store has %d bytes for one small key, want at most %d", got, size)
		}
	})
}
