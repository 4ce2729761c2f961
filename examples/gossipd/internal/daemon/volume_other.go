//go:build !linux

package daemon

// volumeSize returns 0, because the size of a file system is read only on Linux.
func volumeSize(string) int64 { return 0 }
