package gossiptest

import (
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// Syscall implements seeded.Disk.
func (d *disks) Syscall(c seeded.Call) (a seeded.Action) {
	switch {
	case c.Trap == syscall.SYS_FSYNC || c.Trap == syscall.SYS_FDATASYNC:
		a.Done = d.sync(int(c.Args[0]), false)
	case c.Trap == syscall.SYS_OPENAT && c.Args[2]&syscall.O_DSYNC != 0:
		a.After = func(fd uintptr, ok bool) {
			if ok {
				d.sync(int(fd), true)
			}
		}
	case c.Trap == syscall.SYS_MSYNC:
		d.sim.losses.msync.Store(true)
	}
	return a
}

// sync simulates a sync of fd, and reports whether fd is in Host.Dir. If always is set, later writes to the file are
// durable too. A sync succeeds without effect if the host has crashed, because libraries panic when one fails.
func (d *disks) sync(fd int, always bool) bool {
	link := powerloss.FDPath(fd)
	path, _ := os.Readlink(link)
	rest, ok := strings.CutPrefix(path, d.root+"/")
	if !ok {
		return false
	}
	name, _, _ := strings.Cut(rest, "/")
	if !always {
		d.mu.Lock()
		delay := minSyncTime + time.Duration(d.rand.Int64N(int64(maxSyncTime-minSyncTime)))
		d.mu.Unlock()
		time.Sleep(delay)
	}
	var err error
	d.mu.Lock()
	if disk := d.byName[name]; disk != nil {
		err = disk.Sync(link, always)
	}
	d.mu.Unlock()
	if err != nil {
		d.sim.Errorf("simulate a sync of %s: %v", path, err)
	}
	return true
}
