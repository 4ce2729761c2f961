package gossip

import (
	"math"
	"runtime/debug"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
)

const (
	// memoryParts is the ratio of the runtime's memory limit to the default of Limits.Bytes. The counted size can reach
	// a little over twice Limits.Bytes, with the margin for peers, the reserve and the tombstones, and a counted byte takes up to
	// 1.4 bytes of heap (see memorytest.TestHeapPerCountedByte). A node at all of those bounds therefore takes about 75% of
	// the memory, and one that is merely full at most 35%.
	memoryParts = 4

	// leastMemory is the lowest memory limit that counts. No node runs in less, so a lower limit is a way to make the garbage
	// collector work harder, or is missing its unit. It must not stop all writers of the cluster.
	leastMemory = 16 << 20

	// noMemoryLimit is the memory limit of a runtime that has none.
	noMemoryLimit = math.MaxInt64
)

// memoryLimit returns the number of bytes from which the defaults of c.Limits are derived. In a simulation and on the network
// of package memnet it returns noMemoryLimit, because a test must run the same way on every machine.
func (c *Config) memoryLimit(traits pluginTraits) int64 {
	if simhook.Of(c.Clock) != nil || traits.addr.Network() == simhook.Network {
		return noMemoryLimit
	}
	return max(debug.SetMemoryLimit(-1), leastMemory) // a negative argument only reads the limit
}
