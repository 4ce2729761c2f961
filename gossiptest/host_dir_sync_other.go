//go:build !linux

package gossiptest

import "github.com/grapevine-go/grapevine/internal/sim/seeded"

// Syscall implements seeded.Disk. Only Linux reports system calls.
func (d *disks) Syscall(seeded.Call) seeded.Action { return seeded.Action{} }
