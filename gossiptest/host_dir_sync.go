package gossiptest

import (
	"math/rand/v2"
	"path/filepath"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// A sync in Host.Dir takes virtual time, because a crash could otherwise never interrupt a sequence of file
// operations.
const minSyncTime, maxSyncTime = 500 * time.Microsecond, 5 * time.Millisecond

// saltDisk is the salt for the randomness of disks; see saltRand.
const saltDisk = 2000

// disks tracks which contents of the directories of Host.Dir are durable, unless the test calls Sim.Machines. It
// implements seeded.Disk.
type disks struct {
	sim  *Sim
	root string // the parent of the directories, without symbolic links

	mu     sync.Mutex // held during file I/O, which never blocks in virtual time
	rand   *rand.Rand
	byName map[string]*powerloss.Disk // by base name; a directory's Disk is nil once its host has crashed
}

func newDisks(s *Sim, root string) *disks {
	if resolved, err := filepath.EvalSymlinks(root); err == nil {
		root = resolved
	}
	return &disks{sim: s, root: root, rand: rand.New(rand.NewPCG(simnet.Hash(s.seed, saltDisk), 0)), byName: make(map[string]*powerloss.Disk)}
}

// track starts to track dir, unless it has done so before.
func (d *disks) track(dir string) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.byName[filepath.Base(dir)]; !ok {
		d.byName[filepath.Base(dir)], err = powerloss.Open(dir)
	}
	return err
}

// fail stops tracking the directory from. If keep is set, it writes what a power failure leaves of that directory
// to the directory to, and returns what was lost.
func (d *disks) fail(from, to string, keep bool) ([]powerloss.Loss, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	disk := d.byName[filepath.Base(from)]
	d.byName[filepath.Base(from)] = nil
	if disk != nil {
		defer disk.Close()
	}
	switch {
	case !keep:
		return nil, nil
	case disk == nil: // the host has not called Dir since its last crash
		return nil, copyDir(from, to)
	}
	return disk.Fail(to, d.rand)
}

// Hold implements seeded.Disk.
func (d *disks) Hold(*int) {}

// Close implements seeded.Disk.
func (d *disks) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, disk := range d.byName {
		if disk != nil {
			disk.Close()
		}
	}
	clear(d.byName)
}
