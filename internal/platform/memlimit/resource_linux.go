package memlimit

import (
	"fmt"
	"math"
	"os"
	"syscall"
)

// leastResource is the lowest result of OfResources, in bytes, which is about what an empty node needs.
const leastResource = 32 << 20

// OfResources returns the limit that follows from RLIMIT_AS and RLIMIT_DATA ("ulimit -v" and "ulimit -d").
//
// Both count address space, of which the Go runtime reserves much more than it uses. The result is therefore based on
// what is still unmapped, and leaves half of that for thread stacks and fragmentation.
func OfResources() Limit {
	var size, data, other int64 // in pages
	if text, err := os.ReadFile("/proc/self/statm"); err == nil {
		fmt.Sscan(string(text), &size, &other, &other, &other, &other, &data) // a missing field counts as 0
	}
	limit := func(resource int, pages int64, source Source) Limit {
		var l syscall.Rlimit
		if syscall.Getrlimit(resource, &l) != nil || l.Cur >= math.MaxInt64 {
			return Limit{}
		}
		unmapped := int64(l.Cur) - pages*int64(os.Getpagesize())
		return Limit{max(unmapped/2, leastResource), source}
	}
	return limit(syscall.RLIMIT_AS, size, ResourceAS).Lower(limit(syscall.RLIMIT_DATA, data, ResourceData))
}
