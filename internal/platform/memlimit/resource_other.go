//go:build !linux

package memlimit

// OfResources returns no limit, because the resource limits of the process are read only on Linux.
func OfResources() Limit { return Limit{} }
