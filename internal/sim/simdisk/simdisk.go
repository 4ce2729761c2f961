// Package simdisk simulates the page cache and the journal of a file system on top of real directories.
//
// The real directory always holds what a running process would see. An [FS] observes the system calls of a seeded
// run, and records how to undo each change until a sync or its age makes the change durable. A power loss undoes some
// of the recorded changes in place. Syncs and crashes therefore cost time in proportion to the unsynced data, and
// changes that the FS cannot observe, such as those of C code, count as durable.
//
// An FS relies on the seeded scheduler for mutual exclusion: one goroutine runs at a time, until it blocks or locks
// a mutex. Code between enter and leave must do neither, which rules out os.ReadDir and os.RemoveAll. In return, a
// goroutine is never killed in the middle of an update.
package simdisk

import "time"

// Options configures an FS.
type Options struct {
	// Strict selects the guarantees of POSIX instead of those that ext4 and XFS have in common.
	Strict bool
	// A sync takes a random virtual time in [MinSync, MaxSync).
	MinSync, MaxSync time.Duration
	// Caller returns the name of the disk of the calling goroutine's host, or "" if it has no host. It must not block.
	Caller func() string
	// OnError is called when an operation on the real file system fails, which makes the simulation unreliable.
	OnError func(error)
}
