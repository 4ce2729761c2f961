// Package powerloss computes what a directory tree may contain after a power failure.
//
// It makes only the guarantees of POSIX: syncing a file makes its contents durable, syncing a directory makes its
// entries durable, and a rename is atomic. A [Disk] does not observe writes. It takes a snapshot at each sync, and
// compares the snapshots with the real tree at the time of the failure. It requires the /proc file system of Linux.
package powerloss

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
)

// sectorSize is the number of bytes that a disk writes atomically.
const sectorSize = 512

// A Disk records the durable state of a directory tree. It is not safe for concurrent use.
type Disk struct {
	root   *inode
	inodes []*inode
	limit  int // length of inodes at which to close those that are unreachable
}

// An inode is a regular file, directory or symbolic link, under any of its names.
type inode struct {
	info fs.FileInfo
	// The open file keeps a deleted inode readable, and keeps the kernel from reusing its number. It is nil for a
	// symbolic link.
	file   *os.File
	target string // of a symbolic link

	data    []byte            // contents of a regular file at its last sync
	entries map[string]*inode // entries of a directory at its last sync
	always  bool              // the file was opened with O_SYNC or O_DSYNC, so all writes count as durable
}

func (n *inode) path() string { return FDPath(int(n.file.Fd())) }

// FDPath returns a symbolic link to the file that the descriptor fd refers to.
func FDPath(fd int) string { return fmt.Sprint("/proc/self/fd/", fd) }

// Open returns a Disk for the tree at dir, whose present contents count as durable. The caller must close the Disk.
func Open(dir string) (*Disk, error) {
	d := new(Disk)
	var err error
	d.root, err = d.follow(dir)
	for i := 0; err == nil && i < len(d.inodes); i++ { // syncing a directory appends its entries
		err = d.sync(d.inodes[i])
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// Close releases the files that d holds open.
func (d *Disk) Close() {
	for _, n := range d.inodes {
		n.file.Close()
	}
	d.inodes = nil
}

// Sync makes the file or directory at path durable. If always is set, later writes to the file are durable too.
func (d *Disk) Sync(path string, always bool) error {
	n, err := d.follow(path)
	if n == nil {
		return err
	}
	n.always = n.always || always
	if err := d.sync(n); err != nil || len(d.inodes) < d.limit {
		return err
	}
	return d.prune()
}

func (d *Disk) sync(n *inode) (err error) {
	switch {
	case n.info.IsDir():
		n.entries, err = d.list(n)
	case n.file != nil:
		n.data, err = os.ReadFile(n.path())
	}
	return err
}

// follow returns the inode that path leads to.
func (d *Disk) follow(path string) (*inode, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	return d.inode(path, info, nil)
}

// inode returns the inode of the file at path, which is likely to be hint. It returns nil for a socket, pipe or
// device.
func (d *Disk) inode(path string, info fs.FileInfo, hint *inode) (n *inode, err error) {
	n = &inode{info: info}
	same := func(o *inode) bool {
		return o != nil && os.SameFile(o.info, info) && o.info.Mode().Type() == info.Mode().Type() && o.target == n.target
	}
	switch info.Mode().Type() {
	case fs.ModeSymlink:
		n.target, err = os.Readlink(path)
	case fs.ModeDir, 0:
	default:
		return nil, nil
	}
	if same(hint) {
		return hint, nil
	}
	if i := slices.IndexFunc(d.inodes, same); i >= 0 {
		return d.inodes[i], nil
	}
	if err == nil && n.target == "" {
		n.file, err = os.Open(path)
	}
	if err != nil {
		return nil, err
	}
	d.inodes = append(d.inodes, n)
	return n, nil
}

// list returns the present entries of a directory.
func (d *Disk) list(dir *inode) (map[string]*inode, error) {
	list, err := os.ReadDir(dir.path())
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a deleted directory is empty
		return nil, err
	}
	entries := make(map[string]*inode)
	for _, e := range list {
		info, err := e.Info()
		if err != nil {
			return nil, err
		}
		n, err := d.inode(filepath.Join(dir.path(), e.Name()), info, dir.entries[e.Name()])
		if err != nil {
			return nil, err
		}
		if n != nil {
			entries[e.Name()] = n
		}
	}
	return entries, nil
}

// A link is a name in a directory, with its inode at the last sync and at present. Either may be nil.
type link struct {
	dir         *inode
	name, path  string // path is relative to the root
	synced, now *inode
}

// links returns all names that can be reached from the root after some power failure, in a deterministic order.
func (d *Disk) links() (links []link, reachable map[*inode]bool, err error) {
	reachable = map[*inode]bool{d.root: true}
	for dirs, paths := []*inode{d.root}, []string{""}; len(dirs) > 0; dirs, paths = dirs[1:], paths[1:] {
		dir := dirs[0]
		now, err := d.list(dir)
		if err != nil {
			return nil, nil, err
		}
		names := maps.Clone(now)
		maps.Copy(names, dir.entries)
		for _, name := range slices.Sorted(maps.Keys(names)) {
			path := filepath.Join(paths[0], name)
			links = append(links, link{dir, name, path, dir.entries[name], now[name]})
			for _, n := range []*inode{dir.entries[name], now[name]} {
				if n != nil && !reachable[n] {
					reachable[n] = true
					if n.info.IsDir() {
						dirs, paths = append(dirs, n), append(paths, path)
					}
				}
			}
		}
	}
	return links, reachable, nil
}

// prune closes the inodes that no power failure can bring back.
func (d *Disk) prune() error {
	_, reachable, err := d.links()
	if err != nil {
		return err
	}
	d.inodes = slices.DeleteFunc(d.inodes, func(n *inode) bool {
		if !reachable[n] {
			n.file.Close()
		}
		return !reachable[n]
	})
	d.limit = 2*len(d.inodes) + 16
	return nil
}

// Fail creates the directory to, and fills it with a state that a power failure could leave. It uses r to choose
// the state, and does not change the original tree. It returns the changes that the state lacks.
func (d *Disk) Fail(to string, r *rand.Rand) ([]Loss, error) {
	links, _, err := d.links()
	if err != nil {
		return nil, err
	}
	entries, reverted := survivors(links, r)
	im := image{root: to, rand: r, entries: entries, written: make(map[*inode]string), lost: lostNames(reverted)}
	err = im.write(d.root, to)
	return im.lost, err
}

// survivors decides which unsynced changes to directories reached the disk, and returns the resulting entries of
// each directory and the links that reverted. Changes that involve the same inode share their fate, so
// a rename never loses both names.
func survivors(links []link, r *rand.Rand) (_ map[*inode][]link, reverted []link) {
	parent := make(map[*inode]*inode) // a disjoint-set forest
	find := func(n *inode) *inode {
		for parent[n] != nil {
			n = parent[n]
		}
		return n
	}
	for _, l := range links {
		if a, b := find(l.synced), find(l.now); a != nil && b != nil && a != b {
			parent[a] = b
		}
	}
	lost, entries := make(map[*inode]bool), make(map[*inode][]link)
	for _, l := range links {
		set := find(l.now)
		if set == nil {
			set = find(l.synced)
		}
		if _, ok := lost[set]; !ok {
			lost[set] = r.IntN(2) == 0
		}
		if lost[set] && l.now != l.synced {
			reverted = append(reverted, l)
			l.now = l.synced
		}
		if l.now != nil {
			entries[l.dir] = append(entries[l.dir], l)
		}
	}
	return entries, reverted
}

// An image is the tree that a power failure leaves.
type image struct {
	root    string
	lost    []Loss
	rand    *rand.Rand
	entries map[*inode][]link
	written map[*inode]string // the first path of each inode
}

func (im *image) write(n *inode, path string) error {
	if n.file == nil {
		return os.Symlink(n.target, path)
	}
	if first, ok := im.written[n]; ok {
		if n.info.IsDir() { // syncing only one side of a move leaves a directory with two names; fsck removes one
			return nil
		}
		return os.Link(first, path)
	}
	im.written[n] = path
	info, err := n.file.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() {
		err = os.MkdirAll(path, 0o777)
		for _, l := range im.entries[n] {
			err = errors.Join(err, im.write(l.now, filepath.Join(path, l.name)))
		}
	} else {
		var data []byte
		if data, err = os.ReadFile(n.path()); err != nil {
			return err
		}
		if !n.always {
			left := damage(n.data, data, im.rand)
			name, _ := filepath.Rel(im.root, path)
			im.lost = append(im.lost, Contents(name, differences(data, left), int64(len(data)), int64(len(left)))...)
			data = left
		}
		err = os.WriteFile(path, data, 0o600)
	}
	return errors.Join(err, os.Chmod(path, info.Mode().Perm()))
}

// damage returns what remains of a file, given its contents at the last sync and at present. The changes are lost,
// kept or torn. A torn file has a length between the two, and each sector is either old or new. Sectors that the
// file did not have at the sync read as zeros if they are old.
func damage(synced, now []byte, r *rand.Rand) []byte {
	if bytes.Equal(synced, now) {
		return now
	}
	fate := r.IntN(5)
	switch fate {
	case 0, 1:
		return synced
	case 2:
		return now
	}
	short, long := min(len(synced), len(now)), max(len(synced), len(now))
	torn := make([]byte, short+r.IntN(long-short+1))
	copy(torn, synced)
	for i := 0; i < min(len(torn), len(now)); i += sectorSize {
		if fate == 3 || r.IntN(2) == 0 { // fate 3 tears only the length
			copy(torn[i:], now[i:min(i+sectorSize, len(now))])
		}
	}
	return torn
}
