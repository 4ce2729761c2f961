package config

import (
	"fmt"
	"math"
	"os"
	"syscall"
)

// resourceLimit returns the limit that follows from RLIMIT_AS and RLIMIT_DATA ("ulimit -v" and "ulimit -d").
//
// Both count address space, of which the Go runtime reserves much more than it uses. The result is therefore based on
// what is still unmapped, and leaves half of that for thread stacks and fragmentation.
func resourceLimit() memoryLimit {
	var size, data, other int64 // in pages
	if text, err := os.ReadFile("/proc/self/statm"); err == nil {
		fmt.Sscan(string(text), &size, &other, &other, &other, &other, &data) // a missing field counts as 0
	}
	limit := func(resource int, pages int64, name string) memoryLimit {
		var l syscall.Rlimit
		if syscall.Getrlimit(resource, &l) != nil || l.Cur >= math.MaxInt64 {
			return memoryLimit{}
		}
		unmapped := int64(l.Cur) - pages*int64(os.Getpagesize())
		return memoryLimit{max(unmapped/2, minMemory/2), name}
	}
	return limit(syscall.RLIMIT_AS, size, "RLIMIT_AS").lower(limit(syscall.RLIMIT_DATA, data, "RLIMIT_DATA"))
}
