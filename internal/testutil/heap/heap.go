// Package heap measures memory for tests that look for leaks.
package heap

import "runtime"

// Live returns the number of bytes that are reachable in the whole process, so the caller must not run in parallel with
// other tests.
//
// Some memory depends on how goroutines were scheduled. The runtime keeps a few hundred bytes for each goroutine of the
// largest number that it has ever had, and a node keeps the capacity of its largest backlog of writes for up to ten
// minutes. A test should let both settle, or have a limit that is far above them.
func Live() int {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its contents for one more cycle
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
