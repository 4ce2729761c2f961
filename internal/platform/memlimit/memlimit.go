// Package memlimit finds out how much memory the process may use. Package gossip derives its default limits from the
// result, and gossipd also sizes its buffers by it.
package memlimit

import (
	"math"
	"runtime/debug"

	auto "github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/grapevine-go/grapevine/internal/platform/system"
)

// Least is the lowest limit of the Go runtime that counts, in bytes. No node runs in less, so a lower limit is a way to make
// the garbage collector work harder, or is missing its unit. It must not stop all writers of the cluster.
const Least = 16 << 20

// A Limit is the memory that the Go runtime may use. The zero value means that there is no limit.
type Limit struct {
	Heap   int64 // in bytes
	Source Source
}

// Of returns the limit for a process that may use total bytes. A fifth is left for the executable and for the
// kernel, and because the runtime may briefly exceed its limit.
func Of(total int64, source Source) Limit { return Limit{total / 5 * 4, source} }

// Lower returns the lower of two limits.
func (l Limit) Lower(other Limit) Limit {
	if l.Heap == 0 || other.Heap != 0 && other.Heap < l.Heap {
		return other
	}
	return l
}

// EntryBytes returns the share of the heap that the live entries may take by default, which is a quarter.
//
// The counted size can reach a little over twice gossip.Limits.Bytes, with the margin for peers, the reserve and the
// tombstones, and a counted byte takes up to 1.4 bytes of heap (see memorytest.TestHeapPerCountedByte). A node at all of those
// bounds therefore takes about 75% of the heap, and one that is merely full at most 35%.
func (l Limit) EntryBytes() int64 { return l.Heap / 4 }

// OfRuntime returns the limit that GOMEMLIMIT or debug.SetMemoryLimit has given the Go runtime. If that limit is below
// Least, it counts as none, and isTooSmall is true.
func OfRuntime() (l Limit, isTooSmall bool) {
	heap := debug.SetMemoryLimit(-1) // a negative argument only reads the limit
	if heap < Least || heap == math.MaxInt64 {
		return Limit{}, heap < Least
	}
	return Limit{heap, Runtime}, false
}

// OfMachine returns the limit that follows from the machine's memory.
func OfMachine() Limit {
	total, err := auto.FromSystem()
	if err != nil {
		return Limit{}
	}
	return Of(int64(total), Machine)
}

// OfSystem returns the lowest of the limits that the operating system imposes, but at least Least.
//
// In a synctest bubble it returns no limit, because a simulation must run the same way on every machine. That also covers
// a simulated node whose clock and transport are not the test kit's.
func OfSystem() Limit {
	if system.InBubble() {
		return Limit{}
	}
	cgroup, _ := OfCgroup()
	l := cgroup.Lower(OfResources()).Lower(OfMachine())
	if l.Heap > 0 {
		l.Heap = max(l.Heap, Least)
	}
	return l
}
