package gossiptest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simdisk"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// dirs manages the directories returned by Host.Dir.
type dirs struct {
	temp    func() string // creates a directory that is deleted after the run
	root    string        // created by calling temp; empty until a host calls Dir
	version map[int]int   // for each host index, the numeric suffix of its current directory; see nextDir
	disks   *disks        // nil unless the runtime reports syncs
	fs      *simdisk.FS   // replaces version and disks under Sim.Machines
}

func (d *dirs) path(host, version int) string {
	return filepath.Join(d.root, fmt.Sprintf("%s-%d", simhost.Name(host), version))
}

// Dir returns a real directory that serves as the host's disk. Like the Store, its contents survive crashes and are
// erased by [fault.Wipe], but the faults that make a Store slow or fail do not affect it. The directory is
// deleted at the end of the run, after the hosts have stopped.
//
// Call Dir again after a restart, because the host then gets a copy of the directory at a different path. With
// [Sim.Machines], the path stays the same for the whole run, and Dir requires Linux on amd64 or arm64.
//
// Disk I/O takes real time. Setting TMPDIR=/dev/shm can make tests of databases several times faster.
//
// A crash keeps everything that was written, except that with the runtime overlay and without Sim.Machines, it may lose what was not
// synced. With Sim.Machines, a crash also closes every file in the directory, even those that the test has opened, and only a power
// loss loses data; see [FileSystem].
func (h *Host) Dir() string {
	s := h.sim
	if m, ok := s.machines(); ok {
		disks, err := s.machineDisks(m)
		if err != nil {
			s.Fatalf("Host.Dir: %v", err)
		}
		return disks.Mount(simhost.Name(h.index), simnet.Hash(s.seed, saltDisk, uint64(h.index)))
	}
	s.mu.Lock()
	if s.dirs.root == "" {
		s.dirs.root, s.losses = s.dirs.temp(), new(lossLog)
		if d := newDisks(s, s.dirs.root); seeded.SetDisk(d) {
			s.dirs.disks = d
		}
	}
	path, disks := s.dirs.path(h.index, h.dir), s.dirs.disks
	s.mu.Unlock()
	err := os.MkdirAll(path, 0o777)
	if err == nil && disks != nil {
		err = disks.track(path)
	}
	if err != nil {
		s.Fatal(err)
	}
	return path
}

// machineDisks returns the disks of a run that uses Sim.Machines. The first call creates them.
func (s *Sim) machineDisks(m MachineModel) (*simdisk.FS, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dirs.fs == nil {
		disks, err := simdisk.New(s.dirs.temp(), simdisk.Options{
			Strict: m.FileSystem == StrictPOSIX, MinSync: minSyncTime, MaxSync: maxSyncTime,
			Caller:  callingHost,
			OnError: func(err error) { s.Errorf("simulate Host.Dir: %v", err) },
		})
		if err != nil {
			return nil, err
		}
		seeded.SetDisk(disks)
		s.dirs.fs, s.losses = disks, new(lossLog)
	}
	return s.dirs.fs, nil
}

// callingHost returns the name of the host that the calling goroutine belongs to, or "".
func callingHost() string {
	if r, ok := seeded.Owner().(*simhost.Run); ok {
		return r.HostName()
	}
	return ""
}

func (s *Sim) dirVersion(host int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dirs.version[host]
}

// nextDir prepares the directory for a host's next start. If keep is set, the directory holds what a crash of kind k
// leaves of its contents; otherwise it is empty.
func (s *Sim) nextDir(host int, k fault.Kind, keep bool) {
	s.mu.Lock()
	n, used, disks, machines := s.dirs.version[host], s.dirs.root != "", s.dirs.disks, s.dirs.fs
	s.dirs.version[host]++
	from, to := s.dirs.path(host, n), s.dirs.path(host, n+1)
	s.mu.Unlock()
	var err error
	switch {
	case machines != nil && !keep:
		machines.Wipe(simhost.Name(host))
	case machines != nil && k == fault.PowerLoss:
		s.losses.add(host, s.Now(), machines.PowerLoss(simhost.Name(host)))
	case machines != nil:
		machines.Kill(simhost.Name(host))
	case disks != nil:
		var lost []powerloss.Loss
		lost, err = disks.fail(from, to, keep)
		s.losses.add(host, s.Now(), lost)
	case used && keep:
		err = copyDir(from, to)
	}
	if err != nil {
		s.Fatal(err)
	}
}

// copyDir copies a directory tree, preserving file modes. It skips sockets, pipes and files that are deleted during
// the copy.
func copyDir(from, to string) error {
	var chmods []func() error // applied last, because a directory's mode may forbid writing to it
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
