package conformance

import (
	"encoding/binary"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
)

// A dirWatch records the changes to the files under a directory. Unlike polling, it misses no temporary file, however
// briefly that exists. It does not see into subdirectories that are created later.
type dirWatch struct {
	fd   int              // of an inotify instance
	dirs map[int32]string // by watch descriptor
}

// watchDir starts watching dir. It returns nil if the system does not allow that.
func watchDir(dir string) *dirWatch {
	fd, err := syscall.InotifyInit1(syscall.IN_NONBLOCK | syscall.IN_CLOEXEC)
	if err != nil {
		return nil
	}
	w := &dirWatch{fd: fd, dirs: make(map[int32]string)}
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		wd, err := syscall.InotifyAddWatch(fd, path, syscall.IN_CREATE|syscall.IN_MODIFY|syscall.IN_MOVE|syscall.IN_DELETE)
		w.dirs[int32(wd)] = path
		return err
	})
	if err != nil {
		w.close()
		return nil
	}
	return w
}

func (w *dirWatch) close() { syscall.Close(w.fd) }

// changes returns the changes since the last call, in order.
func (w *dirWatch) changes() (all []fileChange) {
	sources := make(map[uint32]string) // by the cookie that links the two halves of a rename
	buf := make([]byte, 16<<10)
	for {
		n, err := syscall.Read(w.fd, buf)
		if err != nil || n == 0 {
			return all
		}
		for event := buf[:n]; len(event) > 0; { // see struct inotify_event
			field := func(i int) uint32 { return binary.NativeEndian.Uint32(event[4*i:]) }
			wd, mask, cookie := int32(field(0)), field(1), field(2)
			end := syscall.SizeofInotifyEvent + int(field(3))
			path := filepath.Join(w.dirs[wd], strings.TrimRight(string(event[syscall.SizeofInotifyEvent:end]), "\x00"))
			event = event[end:]

			switch mask { // the events of directories have another bit set
			case syscall.IN_CREATE:
				all = append(all, fileChange{kind: fileCreated, path: path})
			case syscall.IN_MODIFY:
				all = append(all, fileChange{kind: fileWritten, path: path})
			case syscall.IN_MOVED_FROM:
				sources[cookie] = path
			case syscall.IN_MOVED_TO:
				all = append(all, fileChange{kind: fileRenamed, path: sources[cookie], to: path})
			default:
				all = append(all, fileChange{path: path})
			}
		}
	}
}
