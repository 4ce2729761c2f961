//go:build seeded

package overlaytest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

type diskApp struct{}

func (diskApp) Run(ctx context.Context) error { <-ctx.Done(); return nil }

// A diskRig performs file operations in the directory of the first of two hosts.
type diskRig struct {
	*gossiptest.Sim
	c *gossiptest.Cluster[diskApp]
}

func newDiskRig(s *gossiptest.Sim) diskRig {
	return diskRig{s, gossiptest.NewCluster(s, 2, func(*gossiptest.Host) diskApp { return diskApp{} })}
}

// onBothFileSystems runs body with each FileSystem.
func onBothFileSystems(t *testing.T, seeds int, body func(r diskRig, strict bool)) {
	for _, system := range []gossiptest.FileSystem{gossiptest.Journaling, gossiptest.StrictPOSIX} {
		gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
			s.Machines(gossiptest.MachineModel{FileSystem: system})
			body(newDiskRig(s), system == gossiptest.StrictPOSIX)
		})
	}
}

func (r diskRig) check(err error) {
	if err != nil {
		r.Fatal(err)
	}
}

func (r diskRig) path(name string) string { return filepath.Join(r.c.Host(0).Dir(), name) }

func (r diskRig) open(name string, flag int) *os.File {
	f, err := os.OpenFile(r.path(name), flag, 0o600)
	r.check(err)
	return f
}

func (r diskRig) mmap(f *os.File, size int) []byte {
	m, err := syscall.Mmap(int(f.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	r.check(err)
	return m
}

func (r diskRig) checkSyscall(_, _ uintptr, errno syscall.Errno) {
	if errno != 0 {
		r.Fatal(errno)
	}
}

// run executes commands that are separated by semicolons. Offsets are in pages. It leaves its files open.
func (r diskRig) run(script string) {
	page := os.Getpagesize()
	var memory []byte
	for command := range strings.SplitSeq(script, ";") {
		w := append(strings.Fields(command), "", "", "")
		number := func(i int) int { n, _ := strconv.Atoi(w[i]); return n }
		var err error
		switch w[0] {
		case "write":
			_, err = r.open(w[1], os.O_CREATE|os.O_RDWR).WriteAt([]byte(w[2]), int64(number(3)*page))
		case "osync":
			_, err = r.open(w[1], os.O_SYNC|os.O_RDWR).WriteString(w[2])
		case "append":
			_, err = r.open(w[1], os.O_APPEND|os.O_RDWR).WriteString(w[2])
		case "rewrite":
			err = os.WriteFile(r.path(w[1]), []byte(w[2]), 0o600)
		case "cp":
			_, err = io.Copy(r.open(w[2], os.O_RDWR), r.open(w[1], 0))
		case "truncate":
			err = os.Truncate(r.path(w[1]), int64(number(2)))
		case "fallocate":
			err = syscall.Fallocate(int(r.open(w[1], os.O_RDWR).Fd()), uint32(number(2)), 0, int64(number(3)))
		case "fsync":
			err = r.open(w[1], 0).Sync()
		case "fdatasync":
			err = syscall.Fdatasync(int(r.open(w[1], 0).Fd()))
		case "beginsync":
			go r.open(w[1], 0).Sync()
			time.Sleep(100 * time.Microsecond)
		case "sync":
			syscall.Sync()
		case "hostsync":
			_, err = r.c.Ask(number(1), func(diskApp) (any, error) { syscall.Sync(); return nil, nil })
		case "syncfs":
			r.checkSyscall(syscall.Syscall(map[string]uintptr{"amd64": 306, "arm64": 267}[runtime.GOARCH], r.open(".", 0).Fd(), 0, 0))
		case "mmap":
			memory = r.mmap(r.open(w[1], os.O_RDWR), 2*page)
		case "munmap":
			err = syscall.Munmap(memory)
		case "store":
			copy(memory[number(2)*page:], w[1])
		case "msync":
			r.checkSyscall(syscall.Syscall(syscall.SYS_MSYNC, uintptr(unsafe.Pointer(&memory[number(1)*page])), 1, syscall.MS_SYNC))
		case "masync":
			r.checkSyscall(syscall.Syscall(syscall.SYS_MSYNC, uintptr(unsafe.Pointer(&memory[0])), 1, syscall.MS_ASYNC))
		case "mkdir":
			err = os.Mkdir(r.path(w[1]), 0o700)
		case "mv":
			err = os.Rename(r.path(w[1]), r.path(w[2]))
		case "rm":
			err = os.RemoveAll(r.path(w[1]))
		case "sleep":
			r.RunFor(time.Duration(number(1)) * time.Second)
		case "crash":
			r.c.Crash(0)
			r.c.Start(0)
		case "poweroff":
			r.c.PowerOff(0)
			r.c.Start(0)
		default:
			r.Fatalf("unknown command %q", command)
		}
		r.check(err)
	}
}

// state describes the tree. An underscore stands for any number of zero bytes.
func (r diskRig) state() string {
	var all []string
	r.check(fs.WalkDir(os.DirFS(r.path(".")), ".", func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || path == ".":
		case e.Type().IsRegular():
			var b []byte
			b, err = os.ReadFile(r.path(path))
			b = slices.CompactFunc(b, func(a, b byte) bool { return a == 0 && b == 0 })
			all = append(all, path+"="+strings.ReplaceAll(string(b), "\x00", "_"))
		default:
			all = append(all, path)
		}
		return err
	}))
	return strings.Join(all, " ")
}

// TestPowerLossStates lists every state that a power loss may leave after a script, which starts with the durable
// file a=1. An empty strict means the same states as with Journaling.
func TestPowerLossStates(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "none")
	for _, tt := range []struct{ script, journaling, strict string }{
		{"write a 2", "a=1|a=2", ""},
		{"write a 2; fsync a", "a=2", ""},
		{"write a 2; crash", "a=1|a=2", ""},
		{"write a 2; crash; fdatasync a", "a=2", ""},
		{"write a 2; beginsync a; write a 3; sleep 1", "a=2|a=3", ""},
		{"write a 2; beginsync a; crash; sleep 1", "a=1|a=2", ""},
		{"beginsync .; rm a; sleep 1", "|a=1", ""},
		{"osync a 2; write a 3", "a=2|a=3", ""},
		{"write a 2; hostsync 0", "a=2", ""},
		{"write a 2; hostsync 1", "a=1|a=2", ""},
		{"write b 2; syncfs", "a=1 b=2", ""},
		{"write b 2; sync; cp b a", "a=1 b=2|a=2 b=2", ""},
		{"write a 2; sleep 20", "a=1|a=2", ""},
		{"write a 2; mv a b; sleep 40", "b=2", "a=1|a=2|b=1|b=2"},
		{"append a 2", "a=1|a=12", "a=1|a=12|a=1_"},
		{"rewrite a 2", "a=|a=1|a=2", "a=|a=1|a=2|a=_"},
		{"fallocate a 0 9", "a=1|a=1_", ""},
		{"fallocate a 3 9", "a=1|a=_", ""},
		{"write b 2; fsync b", "a=1 b=2", "a=1|a=1 b=2"},
		{"mkdir d; write d/b 2; fsync d/b; fsync d", "a=1 d d/b=2", "a=1|a=1 d d/b=2"},
		{"write b 2; sync; mv b a", "a=1 b=2|a=2", ""},
		{"write b 2; mv b a; fsync .", "a=|a=2", "a=|a=2|a=_"},
		{"mkdir d; rm a", "a=1|a=1 d|d", "|a=1|a=1 d|d"},
		{"mkdir d; mv a d/a; sync; rm d", "|d|d d/a=1", ""},
		{"mmap a; store 2; msync", "a=2", ""},
		{"mmap a; store 2; fsync a; store 3; munmap", "a=2|a=3", ""},
		{"mmap a; store 2; masync", "a=1|a=2", ""},
		{"write a 1 1; sync; mmap a; store 2; store 2 1; msync 1", "a=1_2|a=2_2", ""},
		{"mmap a; store 2; sleep 45; store 3", "a=2|a=3", "a=1|a=3"},
		{"mmap a; crash; store 2; sync", "a=1", ""},
	} {
		t.Run(tt.script, func(t *testing.T) {
			onBothFileSystems(t, 1, func(r diskRig, strict bool) {
				want, got := tt.journaling, ""
				if strict && tt.strict != "" {
					want = tt.strict
				}
				seen := make(map[string]bool)
				for i := 0; i < 20 || i < 1000 && got != want; i++ { // some states are rare
					r.run("rm a; rm b; rm d; write a 1; sync;" + tt.script + "; poweroff")
					seen[r.state()] = true
					got = strings.Join(slices.Sorted(maps.Keys(seen)), "|")
				}
				if got != want {
					t.Errorf("strict=%v: states = %q, want %q", strict, got, want)
				}
			})
		})
	}
}

// TestRandomNames compares a tree after a power loss with the trees that the real file system showed before. A
// journal must restore one of them. Under StrictPOSIX, the undoing must succeed in any order.
func TestRandomNames(t *testing.T) {
	onBothFileSystems(t, 10, func(r diskRig, strict bool) {
		names := []string{"a", "b", "c", "a/a", "a/b", "b/a", "a/a/a"}
		for range 10 {
			past := []string{r.state()}
			for range 30 {
				x, y := r.path(names[r.Rand().IntN(len(names))]), r.path(names[r.Rand().IntN(len(names))])
				switch r.Rand().IntN(10) { // many of these calls fail, which must leave no trace
				case 0, 1:
					os.Mkdir(x, 0o700)
				case 2:
					os.WriteFile(x, nil, 0o600)
				case 3:
					os.Link(x, y)
				case 4:
					os.Symlink("no/file", x)
				case 5, 6:
					os.Remove(x)
				default:
					syscall.Rename(x, y)
				}
				past = append(past, r.state())
			}
			r.run("poweroff")
			if got := r.state(); !strict && !slices.Contains(past, got) {
				r.Fatalf("state = %q, want one of %q", got, past)
			}
		}
	})
}

// TestRandomContents checks that each byte has a value that it had at some time since the last sync.
func TestRandomContents(t *testing.T) {
	onBothFileSystems(t, 10, func(r diskRig, _ bool) {
		r.run("write a 1; sync")
		read := func() []byte { b, err := os.ReadFile(r.path("a")); r.check(err); return b }
		for range 30 {
			f, past := r.open("a", os.O_RDWR), [][]byte{read()}
			memory := r.mmap(f, 4096)
			for range 8 {
				off, data := r.Rand().IntN(2000), bytes.Repeat([]byte{byte(r.Rand().Int())}, r.Rand().IntN(1000))
				switch size := len(read()); r.Rand().IntN(5) {
				case 0:
					r.check(f.Sync())
					past = nil
				case 1:
					r.check(f.Truncate(int64(off)))
				case 2:
					copy(memory[min(off, size):size], data)
				default:
					_, err := f.WriteAt(data, int64(off))
					r.check(err)
				}
				past = append(past, read())
			}
			r.run("poweroff")
			got := read()
			if !slices.ContainsFunc(past, func(p []byte) bool { return len(p) <= len(got) }) {
				r.Fatalf("size = %d, which is less than at any time since the sync", len(got))
			}
			for i, b := range got {
				if !slices.ContainsFunc(past, func(p []byte) bool { return i < len(p) && p[i] == b || i >= len(p) && b == 0 }) {
					r.Fatalf("byte %d = %d, which it has not been since the sync", i, b)
				}
			}
		}
	})
}

func TestProcessCrashKeepsWrites(t *testing.T) {
	onBothFileSystems(t, 10, func(r diskRig, _ bool) {
		path := r.path(".")
		r.run("write a 1; write b 1; mmap b; store 2; crash")
		if got, want := r.state(), "a=1 b=2"; got != want || r.path(".") != path {
			r.Errorf("after a crash, %s holds %q, want %s with %q", r.path("."), got, path, want)
		}
	})
}

func TestWipeErasesTheDisk(t *testing.T) {
	onBothFileSystems(t, 3, func(r diskRig, _ bool) {
		r.run("write a 1; write b 1; sync; rm a")
		r.Faults(fault.Fault{Kind: fault.Wipe, Nodes: []int{0}, At: time.Second, For: time.Second})
		r.run("sleep 3; poweroff")
		if got := r.state(); got != "" {
			r.Errorf("state = %q, want nothing", got)
		}
	})
}

func TestCrashReleasesFiles(t *testing.T) {
	var files []*os.File // reachable, like those of killed goroutines
	run := func() (descriptors int) {
		onBothFileSystems(t, 2, func(r diskRig, _ bool) {
			for range 3 {
				f := r.open("locked-file", os.O_CREATE|os.O_RDWR)
				files = append(files, f)
				r.check(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))
				r.mmap(f, 1<<30) // a mapping holds the lock too
				r.run("crash")
				if _, err := f.WriteString("late"); !errors.Is(err, syscall.EBADF) {
					r.Errorf("write after the crash = %v, want EBADF", err)
				}
			}
			r.mmap(r.open("locked-file", os.O_RDWR), 1) // is still open when the run ends
		})
		list, _ := os.ReadDir("/proc/self/fd")
		return len(list)
	}
	if before, after := run(), run(); after > before {
		t.Errorf("descriptors grew from %d to %d", before, after)
	}
	if text, _ := os.ReadFile("/proc/self/maps"); bytes.Contains(text, []byte("locked-file")) {
		t.Error("the file is still mapped")
	}
	for _, f := range files {
		if fd := int(f.Fd()); fd != -1 {
			t.Fatalf("a File still has descriptor %d, which its finalizer would close again", fd)
		}
	}
}

func TestLargeSparseFileIsCheap(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	onBothFileSystems(t, 1, func(r diskRig, _ bool) {
		r.run("write a 1; fallocate a 0 64000000; fsync .;" + strings.Repeat("write a 2 7; fdatasync a;", 50) + "crash; truncate a 9; poweroff")
	})
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 32e6 {
		t.Errorf("allocated %d bytes, want less than half the size of the file", n)
	}
}

func TestModificationTimesAreVirtual(t *testing.T) {
	onBothFileSystems(t, 3, func(r diskRig, _ bool) {
		for _, tt := range []struct{ script, name string }{
			{"write a 1", "a"}, {"append a 1", "a"}, {"truncate a 1", "a"}, {"mmap a; store 2; msync", "a"}, {"mkdir d", "d"}, {"mv a d/a", "."},
		} {
			want := time.Now()
			r.run(tt.script + "; sleep 1; sync; poweroff")
			info, err := os.Stat(r.path(tt.name))
			r.check(err)
			if !info.ModTime().Equal(want) {
				r.Errorf("%s: modification time of %s = %v, want %v", tt.script, tt.name, info.ModTime(), want)
			}
		}
	})
}
