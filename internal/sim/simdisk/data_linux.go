package simdisk

// This file tracks the contents of files.

import (
	"bytes"
	"cmp"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
)

const (
	sectorSize = 512 // the number of bytes that a disk writes atomically
	endOfFile  = math.MaxInt64
)

// An inode is a regular file or a directory, under any of its names.
type inode struct {
	disk   *disk
	number uint64
	fd     int // keeps the kernel from reusing the number; shares no offset or flock with the application

	size   int64   // the durable size
	writes []write // not durable, oldest first

	// Sequence numbers of the latest change of a name, entry or size, and of the latest change of the contents.
	logged, written int

	shadow map[int64][]byte // while mapped for writing: the known contents of the nonzero sectors, by offset
	mtime  time.Time
}

// A write is a change of bytes within one sector.
type write struct {
	stamp
	off     int64
	old     []byte // the bytes that were replaced
	appends bool   // the write made the file longer
}

func (w write) end() int64 { return w.off + int64(len(w.old)) }

func (n *inode) path() string { return powerloss.FDPath(n.fd) }

// inode returns the inode that path leads to, or nil if it is neither a regular file nor a directory.
func (d *disk) inode(path string) *inode {
	var st syscall.Stat_t
	if syscall.Stat(path, &st) != nil || !isDir(&st) && !isRegular(&st) {
		return nil
	}
	if n := d.inodes[st.Ino]; n != nil {
		return n
	}
	mode := syscall.O_RDWR
	if isDir(&st) {
		mode = oPath
	}
	defer permit(path)()
	fd, err := syscall.Open(path, mode|syscall.O_CLOEXEC, 0)
	if err != nil {
		d.check("open a file", err)
		return nil
	}
	n := &inode{disk: d, number: st.Ino, fd: fd, size: st.Size}
	d.inodes[st.Ino] = n
	return n
}

// touch sets the modification time to the time of the calling host.
func (n *inode) touch() {
	n.mtime = time.Now()
	n.disk.setTime(n.path(), n.mtime)
}

// sectors splits b, which is at offset off of a file, at the boundaries of sectors.
func sectors(off int64, b []byte) iter.Seq2[int64, []byte] {
	return func(yield func(int64, []byte) bool) {
		for len(b) > 0 {
			n := min(sectorSize-off%sectorSize, int64(len(b)))
			if !yield(off, b[:n]) {
				return
			}
			off, b = off+n, b[n:]
		}
	}
}

func isZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

// save returns the writes that would restore the nonzero sectors in [from, to). They have no stamps.
func (n *inode) save(from, to int64) (saved []write) {
	n.extents(from, to, func(from, to int64) {
		for off, b := range sectors(from, n.read(from, to)) {
			if !isZero(b) {
				saved = append(saved, write{off: off, old: b})
			}
		}
	})
	return saved
}

// wrote records that the bytes old at offset off were replaced, in a file that had the given size.
func (n *inode) wrote(off int64, old []byte, size int64) {
	s := n.disk.stamp()
	for off, b := range sectors(off, old) {
		n.writes = append(n.writes, write{s, off, b, off+int64(len(b)) > size})
	}
	n.written = s.seq
	if off+int64(len(old)) > size {
		n.logged = s.seq
	}
}

// resizing prepares for a change of the file's size. The caller calls done if the change succeeds.
func (n *inode) resizing(size int64) (done func()) {
	n.scan(size, endOfFile)
	was := n.stat().Size
	tail := n.save(size, was)
	return func() {
		if size != was {
			o := &op{file: n, resize: true, size: size, tail: tail}
			n.disk.log(o)
			n.written = o.seq
			n.remember(size, endOfFile)
		}
		n.touch()
	}
}

// resized makes a change of size durable. The writes that it cut off can no longer be undone.
func (n *inode) resized(o *op) {
	n.size = o.size
	for i, w := range n.writes {
		if w.seq < o.seq && w.end() > o.size {
			n.writes[i].old = w.old[:max(0, o.size-w.off)]
		}
	}
	n.writes = slices.DeleteFunc(n.writes, func(w write) bool { return len(w.old) == 0 })
}

// flush makes the selected writes durable, asking in order. Earlier changes of size must be durable already.
func (n *inode) flush(selected func(write) bool) {
	n.writes = slices.DeleteFunc(n.writes, func(w write) bool {
		if !selected(w) {
			return false
		}
		n.size = max(n.size, w.end())
		return true
	})
}

// A fate is what a power loss does to the unsynced writes of a file.
type fate int

const (
	allLost   fate = iota
	allKept        // the kernel happened to write them back
	cutShort       // the oldest are kept
	scattered      // each sector has any of its versions
)

// damage undoes some of the writes, and the changes of size that remain in the journal. It returns the losses
// without their path.
func (n *inode) damage(r *rand.Rand) []powerloss.Loss {
	d := n.disk
	var undo []write
	horizon := math.MaxInt // the writes after a lost change of size are lost too
	for _, o := range d.journal {
		if o.resize && o.file == n {
			horizon = min(horizon, o.seq)
			for _, w := range o.tail {
				w.stamp = o.stamp
				undo = append(undo, w)
			}
		}
	}
	if len(n.writes) == 0 && horizon == math.MaxInt {
		return nil
	}
	fate := []fate{allLost, allLost, allKept, cutShort, scattered}[r.IntN(5)]
	budget := r.IntN(len(n.writes) + 1)
	stale, short := make(map[int64]bool), false // the sectors that lost a write; whether an append was lost
	n.flush(func(w write) bool {
		budget--
		kept := fate == allKept || fate == cutShort && budget >= 0 || fate == scattered && r.IntN(2) == 0
		// A journaling file system makes a file longer only after it has written the data.
		leavesGap := short && w.end() > n.size && !d.opts.Strict
		if kept && w.seq < horizon && !stale[w.off/sectorSize] && !leavesGap {
			return true
		}
		stale[w.off/sectorSize], short = true, short || w.appends
		return false
	})
	was := n.stat()
	if d.opts.Strict && fate == scattered && was.Size > n.size {
		n.size += r.Int64N(was.Size - n.size + 1)
	}

	undo = append(undo, n.writes...)
	slices.SortStableFunc(undo, func(a, b write) int { return cmp.Compare(b.seq, a.seq) })
	for _, w := range undo {
		if w.off < n.size {
			_, err := syscall.Pwrite(n.fd, w.old, w.off)
			d.check("undo a write", err)
		}
	}
	d.check("restore the size of a file", syscall.Ftruncate(n.fd, n.size))
	d.setTime(n.path(), time.Unix(was.Mtim.Unix()))

	var ranges []powerloss.Range
	for _, w := range n.writes {
		ranges = append(ranges, powerloss.Range{From: w.off, To: w.end()})
	}
	if ranges == nil && was.Size == n.size { // a truncation and an extension were undone
		for _, w := range undo {
			ranges = append(ranges, powerloss.Range{From: w.off, To: w.end()})
		}
	}
	return powerloss.Contents("", ranges, was.Size, n.size)
}
