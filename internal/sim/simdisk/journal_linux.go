package simdisk

// This file tracks names and sizes, and decides when changes become durable.

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
)

// By default, Linux looks every 5 seconds for data that has been dirty for 30 seconds.
const (
	writebackInterval = 5 * time.Second
	writebackAge      = 30*time.Second + writebackInterval
)

// An entry is a name in a directory.
type entry struct {
	dir  *inode
	name string
}

func (e entry) path() string { return e.dir.path() + "/" + e.name }

// An op is an atomic change of metadata: a change of size, or a creation, rename or removal.
type op struct {
	stamp
	file *inode // nil for a symbolic link or special file

	resize bool
	size   int64   // the new size
	tail   []write // restores the bytes that were cut off

	from, to entry // from is zero for a creation, and to for a removal
	movesDir bool
	victim   victim
	loss     powerloss.Loss // describes the undoing of the op
}

// A victim is what a removal or rename deleted. It is zero if nothing was deleted.
type victim struct {
	link string // a hard link in the stash, unless the victim is a directory
	dir  *inode
}

// stashDir returns the directory that keeps deleted files until their deletion is durable.
func (d *disk) stashDir() string { return d.path + ".stash" }

func (d *disk) stashName() string {
	d.stashed++
	return fmt.Sprint(d.stashDir(), "/", d.stashed)
}

// stash preserves what e names, if anything, before its deletion.
func (d *disk) stash(e entry) (v victim) {
	var st syscall.Stat_t
	switch {
	case syscall.Lstat(e.path(), &st) != nil:
	case isDir(&st):
		v.dir = d.inode(e.path())
	default:
		v.link = d.stashName()
		d.check("preserve a deleted file", os.Link(e.path(), v.link))
	}
	return v
}

func (d *disk) discard(v victim) {
	if v.link != "" {
		d.check("discard a deleted file", os.Remove(v.link))
	}
}

func (d *disk) restore(v victim, e entry) {
	switch {
	case v.link != "":
		d.check("restore a file", os.Rename(v.link, e.path()))
	case v.dir != nil:
		st := v.dir.stat()
		d.check("restore a directory", syscall.Mkdir(e.path(), st.Mode))
		d.setTime(e.path(), time.Unix(st.Mtim.Unix()))
		if n := d.inode(e.path()); n != nil { // earlier ops refer to v.dir
			n.fd, v.dir.fd = v.dir.fd, n.fd
		}
	}
}

// log appends o to the journal.
func (d *disk) log(o *op) {
	o.stamp = d.stamp()
	d.journal = append(d.journal, o)
	for _, n := range []*inode{o.file, o.from.dir, o.to.dir, o.victim.dir} {
		if n != nil {
			n.logged = o.seq
		}
	}
}

// keys returns the resources of o. An op can be durable only if each earlier op is durable that changes one of the
// resources that it needs.
func (d *disk) keys(o *op) (needs, changes []entry) {
	switch {
	case !d.opts.Strict: // the journal orders all ops
		return []entry{{}}, []entry{{}}
	case o.resize:
		return []entry{{dir: o.file}}, []entry{{dir: o.file}}
	case o.movesDir: // in another order, two directories could contain each other
		needs, changes = []entry{{}}, []entry{{}}
	}
	for _, e := range []entry{o.from, o.to} {
		if e.dir != nil {
			needs, changes = append(needs, e), append(changes, e, entry{dir: e.dir})
		}
	}
	if o.victim.dir != nil { // only an empty directory can be deleted
		needs = append(needs, entry{dir: o.victim.dir})
	}
	return needs, changes
}

// commit makes the selected ops durable, along with the ops that they depend on.
func (d *disk) commit(selected func(*op) bool) {
	needed, durable := make(map[entry]bool), make(map[*op]bool)
	for _, o := range slices.Backward(d.journal) {
		needs, changes := d.keys(o)
		if selected(o) || slices.ContainsFunc(changes, func(e entry) bool { return needed[e] }) {
			durable[o] = true
			for _, e := range needs {
				needed[e] = true
			}
		}
	}
	d.journal = slices.DeleteFunc(d.journal, func(o *op) bool {
		if durable[o] {
			d.discard(o.victim)
			if o.resize {
				o.file.resized(o)
			}
		}
		return durable[o]
	})
}

// sync makes the changes of n in the sectors of [from, to) durable, up to the sequence number seq. A journaling
// file system also commits its journal up to the sequence number logged.
func (n *inode) sync(from, to int64, seq, logged int) {
	n.disk.commit(func(o *op) bool {
		if !n.disk.opts.Strict {
			return o.seq <= logged
		}
		return o.seq <= seq && (o.resize && o.file == n || o.from.dir == n || o.to.dir == n)
	})
	n.flush(func(w write) bool {
		return w.seq <= seq && from/sectorSize <= w.off/sectorSize && w.off/sectorSize <= (to-1)/sectorSize
	})
}

// syncAll makes the selected changes durable. If a change is selected, all earlier ones must be.
func (d *disk) syncAll(selected func(stamp) bool) {
	d.commit(func(o *op) bool { return selected(o.stamp) })
	for _, n := range d.inodes {
		n.flush(func(w write) bool { return selected(w.stamp) })
	}
}

// writeBack makes old changes durable, if the file system does that.
func (d *disk) writeBack() {
	d.flushed = trueTime()
	if !d.opts.Strict {
		d.syncAll(func(s stamp) bool { return d.flushed.Sub(s.at) >= writebackAge })
	}
}

// tidy bounds the memory and descriptors that d uses. It closes inodes, so the caller must hold none.
func (d *disk) tidy() {
	if trueTime().Sub(d.flushed) >= writebackInterval {
		d.writeBack()
	}
	if len(d.inodes) < d.limit {
		return
	}
	// Closing any descriptor of a file releases the process's fcntl locks, so open files are kept too.
	used := make(map[*inode]bool)
	for _, desc := range d.fds {
		used[desc.file] = true
	}
	for _, m := range d.mappings {
		used[m.file] = true
	}
	for _, o := range d.journal {
		used[o.file], used[o.from.dir], used[o.to.dir], used[o.victim.dir] = true, true, true, true
	}
	for number, n := range d.inodes {
		if !used[n] && len(n.writes) == 0 {
			syscall.Close(n.fd)
			delete(d.inodes, number)
		}
	}
	d.limit = 2*len(d.inodes) + 16
}

// survivors chooses the ops that reached the disk before a power loss.
func (d *disk) survivors(r *rand.Rand) func(*op) bool {
	n := len(d.journal)
	n = []int{0, n, r.IntN(n + 1), r.IntN(n + 1)}[r.IntN(4)]
	unordered := d.opts.Strict && r.IntN(2) == 0
	kept := make(map[*op]bool)
	for i, o := range d.journal {
		kept[o] = i < n
		if unordered {
			kept[o] = r.IntN(2) == 0
		}
	}
	return func(o *op) bool { return kept[o] }
}

// undoJournal undoes the creations, renames and removals in the journal, and describes them. The oldest comes
// first, because the application is most likely to have relied on it.
func (d *disk) undoJournal() (lost []powerloss.Loss) {
	for _, o := range slices.Backward(d.journal) {
		if !o.resize {
			d.undo(o)
			lost = append(lost, o.loss)
		}
	}
	slices.Reverse(lost)
	return lost
}

func (d *disk) undo(o *op) {
	for _, n := range []*inode{o.from.dir, o.to.dir, o.file} {
		if n != nil {
			st := n.stat()
			defer d.setTime(n.path(), time.Unix(st.Mtim.Unix()))
			defer permit(n.path())()
		}
	}
	if o.to.dir == nil {
		d.restore(o.victim, o.from)
		return
	}
	// A new directory is moved instead of removed, because earlier ops may have to be undone in its subdirectories.
	back := d.stashName()
	if o.from.dir != nil {
		back = o.from.path()
	}
	if err := syscall.Rename(o.to.path(), back); err != syscall.ENOENT { // C code may have removed the file
		d.check("undo a change of "+o.loss.Path, err)
	}
	d.restore(o.victim, o.to)
}
