package gossiptest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// dirs has the folders of the hosts.
type dirs struct {
	temp    func() string // creates a folder that lives as long as the run
	root    string        // the result of temp; "" if no host has called Dir
	version map[int]int   // number of the current folder of each host
}

func (d *dirs) path(host, version int) string {
	return filepath.Join(d.root, fmt.Sprintf("%s-%d", simhost.Name(host), version))
}

// Dir returns a folder on the disk of the host. Like the Store, it survives crashes, and [fault.Wipe] empties
// it. After a crash the next run gets a copy of the folder as it was at that moment, which has another path: so
// what the old run still does has no effect. Faults of the Store do not concern the folder. It is deleted after
// the run of the test, when the hosts have stopped.
//
// Databases wait for the disk in real time. TMPDIR=/dev/shm can make such tests several times as fast.
func (h *Host) Dir() string {
	s := h.sim
	s.mu.Lock()
	if s.dirs.root == "" {
		s.dirs.root = s.dirs.temp()
	}
	path := s.dirs.path(h.index, h.dir)
	s.mu.Unlock()
	if err := os.MkdirAll(path, 0o777); err != nil {
		s.Fatal(err)
	}
	return path
}

func (s *Sim) dirVersion(host int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dirs.version[host]
}

// nextDir gives the next run of a host another folder, with or without a copy of what is in the current one.
func (s *Sim) nextDir(host int, keep bool) {
	s.mu.Lock()
	n, used := s.dirs.version[host], s.dirs.root != ""
	s.dirs.version[host]++
	from, to := s.dirs.path(host, n), s.dirs.path(host, n+1)
	s.mu.Unlock()
	if !used || !keep {
		return
	}
	if err := copyDir(from, to); err != nil {
		s.Fatal(err)
	}
}

// copyDir copies a folder with the modes of its files. It leaves out sockets, pipes and what is deleted
// meanwhile.
func copyDir(from, to string) error {
	var chmods []func() error // set their modes, which may forbid to write
	err := filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if err != nil {
			return unlessDeleted(err)
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, rel)
		switch mode := info.Mode(); {
		case mode.IsDir():
			chmods = append(chmods, func() error { return os.Chmod(target, mode.Perm()) })
			return os.MkdirAll(target, 0o777)
		case mode.IsRegular():
			return unlessDeleted(copyFile(path, target, mode.Perm()))
		case mode.Type() == fs.ModeSymlink:
			link, err := os.Readlink(path)
			if err != nil {
				return unlessDeleted(err)
			}
			return os.Symlink(link, target)
		}
		return nil
	})
	for _, setMode := range slices.Backward(chmods) {
		err = errors.Join(err, setMode())
	}
	return err
}

func copyFile(from, to string, mode fs.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close(), os.Chmod(to, mode))
}

func unlessDeleted(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
