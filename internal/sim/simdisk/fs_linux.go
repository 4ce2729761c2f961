package simdisk

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// An FS holds the disks of a seeded run. It implements seeded.Disk. Any goroutine of the run may use it.
type FS struct {
	// busy is set while the FS executes, so that it ignores its own system calls, and after Close. It is atomic to
	// show the race detector that goroutines take turns.
	busy atomic.Bool

	opts     Options
	root     string // the parent of the disks, without symbolic links
	traps    traps
	disks    map[string]*disk // by base name
	fds      map[int]*descriptor
	mappings []*mapping
	err      error // the first error since enter
}

// A disk is the directory of one host.
type disk struct {
	*FS
	path   string
	seed   uint64
	delays *rand.Rand // durations of syncs
	kills  int        // number of crashes of any kind
	losses uint64     // number of power losses

	seq     int               // sequence number of the latest change
	journal []*op             // changes of metadata that are not durable, oldest first
	inodes  map[uint64]*inode // by number; includes all inodes with changes that are not durable
	limit   int               // size of inodes at which to prune it
	flushed time.Time         // time of the last writeback
	stashed int               // number of names used in the stash
	scanner *time.Timer       // finds writes to mapped memory; nil if not running
}

// New returns an FS whose disks are subdirectories of root. The caller must pass it to seeded.SetDisk.
func New(root string, opts Options) (*FS, error) {
	t, ok := trapsOf[runtime.GOARCH]
	if !ok {
		return nil, fmt.Errorf("simulated disks do not support %s: use amd64 or arm64", runtime.GOARCH)
	}
	root, err := filepath.EvalSymlinks(root)
	if err != nil {
		return nil, err
	}
	f := &FS{opts: opts, root: root, traps: t, disks: make(map[string]*disk), fds: make(map[int]*descriptor)}
	f.leave()
	return f, nil
}

// enter reports whether the caller may use f. If so, the caller must call leave.
func (f *FS) enter() bool { return f.busy.CompareAndSwap(false, true) }

func (f *FS) leave() {
	err := f.err
	f.err = nil
	f.busy.Store(false)
	if err != nil {
		f.opts.OnError(err)
	}
}

// do calls fn between enter and leave.
func (f *FS) do(fn func()) {
	if f.enter() {
		defer f.leave()
		fn()
	}
}

// check records the error, if any, of an operation on the real file system.
func (f *FS) check(what string, err error) {
	if err != nil && f.err == nil {
		f.err = fmt.Errorf("%s: %w", what, err)
	}
}

// Mount returns the path of the named disk. The first call creates the disk, whose random choices follow seed.
func (f *FS) Mount(name string, seed uint64) string {
	path := filepath.Join(f.root, name)
	f.do(func() {
		if f.disks[name] == nil {
			d := &disk{FS: f, path: path, seed: seed, delays: rand.New(rand.NewPCG(seed, 0)), inodes: make(map[uint64]*inode)}
			f.disks[name] = d
			f.check("create the stash", os.Mkdir(d.stashDir(), 0o700))
		}
		if err := os.Mkdir(path, 0o777); !os.IsExist(err) {
			f.check("create the disk", err)
			f.setTime(path, time.Now())
		}
	})
	return path
}

// Kill releases the descriptors, file locks and mappings of the named disk, as the end of a process does. Unsynced
// changes stay visible and unsynced. Like Wipe and PowerLoss, Kill does nothing if the disk was never mounted.
func (f *FS) Kill(name string) { f.crash(name, func(*disk) {}) }

// Wipe is like Kill, and also erases the disk.
func (f *FS) Wipe(name string) {
	f.crash(name, func(d *disk) {
		d.forget()
		d.empty(d.path)
		d.setTime(d.path, time.Now())
	})
}

// PowerLoss is like Kill, and also undoes some of the changes that are not durable. It returns what it undid.
func (f *FS) PowerLoss(name string) (lost []powerloss.Loss) {
	f.crash(name, func(d *disk) {
		// Each power loss has its own source, so that its effect does not depend on the number of earlier syncs.
		d.losses++
		r := rand.New(rand.NewPCG(d.seed, d.losses))
		d.writeBack()
		d.commit(d.survivors(r))
		damaged := make(map[uint64][]powerloss.Loss)
		for _, n := range d.dirty() {
			damaged[n.number] = n.damage(r)
		}
		lost = d.undoJournal()
		// Name each damaged file by the path that it has now, and omit the files that no longer exist.
		walk(d.path, func(path string, st *syscall.Stat_t) {
			for _, l := range damaged[st.Ino] {
				l.Path = d.rel(path)
				lost = append(lost, l)
			}
		})
		d.forget()
	})
	return lost
}

func (f *FS) crash(name string, then func(*disk)) {
	f.do(func() {
		if d := f.disks[name]; d != nil {
			d.kills++
			d.revoke()
			then(d)
		}
	})
}

// Close implements seeded.Disk.
func (f *FS) Close() {
	if !f.enter() {
		return
	}
	f.release()
	for _, d := range f.disks {
		d.forget()
	}
	f.disks, f.fds, f.mappings = nil, nil, nil // killed goroutines may keep f reachable
}

// forget makes the present state of d durable.
func (d *disk) forget() {
	for _, n := range d.inodes {
		syscall.Close(n.fd)
		n.writes, n.shadow = nil, nil
	}
	clear(d.inodes)
	d.journal = nil
	d.empty(d.stashDir())
	if d.scanner != nil {
		d.scanner.Stop()
		d.scanner = nil
	}
}

// diskOf returns the disk that contains path, which has no symbolic links, or nil.
func (f *FS) diskOf(path string) *disk {
	rest, ok := strings.CutPrefix(path, f.root+"/")
	if !ok {
		return nil
	}
	name, _, _ := strings.Cut(rest, "/")
	return f.disks[name]
}

func (d *disk) rel(path string) string { return strings.TrimPrefix(path, d.path+"/") }

// dirty returns the files whose contents may not be durable, in an order that does not depend on inode numbers.
func (d *disk) dirty() (list []*inode) {
	for _, n := range d.inodes {
		if n.written > 0 {
			list = append(list, n)
		}
	}
	slices.SortFunc(list, func(a, b *inode) int { return cmp.Compare(a.written, b.written) })
	return list
}

// A stamp identifies a change.
type stamp struct {
	seq int
	at  time.Time
}

func (d *disk) stamp() stamp {
	d.seq++
	return stamp{d.seq, trueTime()}
}

// trueTime returns the virtual time, unaffected by the faults of the calling host's clock.
func trueTime() time.Time {
	defer seeded.SetOwner(seeded.Owner())
	seeded.SetOwner(nil)
	return time.Now()
}
