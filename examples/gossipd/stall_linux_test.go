package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/storage/filestore"
)

// A stall is a node whose store can be stalled with FIFOs. Opening a FIFO blocks until its other end is opened, and reading
// it blocks until it is written.
type stall struct {
	*process
	dir string
}

func newStall(t *testing.T, args ...string) stall {
	dir := t.TempDir()
	args = append([]string{"--cluster=test", "--name=a", "--listen=127.0.0.1:0", "--store=" + dir, "--keep=flag:"}, args...)
	return stall{newProcess(t, "a", args...), dir}
}

// block replaces a file of the store with a FIFO. It waits until a write in progress has renamed its temporary file.
func (s stall) block(name string) string {
	path := filepath.Join(s.dir, name)
	s.until("the FIFO is created", func() bool { return syscall.Mkfifo(path, 0o600) == nil })
	return path
}

func (s stall) until(what string, f func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(100 * time.Second); !f(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// startBlocked starts the process, and returns once that is reading the named file. The read ends when the result is closed.
func (s stall) startBlocked(name string) (writer *os.File) {
	path := s.block(name)
	s.cmd = command(s.t, s.args...)
	s.cmd.Stderr = &s.logs
	if err := s.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.until("gossipd opens "+name, func() bool {
		writer, _ = os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0) // fails without a reader
		return writer != nil
	})
	s.t.Cleanup(func() { writer.Close() })
	return writer
}

// startUnwritable starts the process, and then makes its next write to the store block.
func (s stall) startUnwritable() {
	s.start()
	s.want("", "put", "--stored", "flag:a", "on")
	s.block("new")
}

// wantExit waits for the process, and checks its status and its log. A process that hangs is killed; see command.
func (s stall) wantExit(code int, text string) {
	s.t.Helper()
	s.cmd.Wait()
	if got := s.cmd.ProcessState.ExitCode(); got != code || !strings.Contains(s.logs.text.String(), text) {
		s.t.Errorf("gossipd ends with %v, want the status %d, and %q in the log", s.cmd.ProcessState, code, text)
	}
}

func TestStalledStore(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	atStartup := func(file, want string, args ...string) func(*testing.T) {
		return func(t *testing.T) {
			s := newStall(t, args...)
			s.startBlocked(file)
			s.signal(syscall.SIGTERM)
			s.wantExit(1, "--store "+s.dir+" is stuck in "+want)
		}
	}
	var wg sync.WaitGroup // the cases only wait, so they need not share the few slots of t.Parallel
	for name, test := range map[string]func(*testing.T){
		"owner":    atStartup("key-gossip.infos", "checking which node owns it"),
		"check":    atStartup("key-gossip.infos", "checking which node owns it", "--check"),
		"metadata": atStartup("key-gossipd.meta", `reading "gossipd.meta"`),
		"load":     atStartup("key-gossip.incarnation", `reading "gossip.incarnation"`),
		"slow startup": func(t *testing.T) {
			s := newStall(t)
			writer := s.startBlocked("key-gossipd.meta")
			s.signal(syscall.SIGTERM)
			time.Sleep(6 * time.Second) // longer than a node waits for its store
			writer.Close()
			s.wantExit(0, "node stopped")
		},
		"SIGHUP": func(t *testing.T) {
			s := newStall(t)
			s.startUnwritable()
			s.want("", "put", "flag:a", "off")
			s.signal(syscall.SIGHUP)
			s.wantExit(129, "is stuck in writing")
		},
		"leave": func(t *testing.T) {
			s := newStall(t)
			s.startUnwritable()
			s.want("", "put", "flag:a", "off")
			if out, code := s.run("leave"); code != 1 || !strings.Contains(out, "waiting for put infos into the store") {
				t.Errorf("gossipd leave exits with status %d, %q, want status 1 and the stuck write", code, out)
			}
			if store, err := filestore.Open(s.dir); err == nil {
				store.Close()
				t.Error("the directory was unlocked while a write was stuck in it")
			}
			s.wantExit(1, "is stuck in writing")
		},
		"ban": func(t *testing.T) {
			addr := freeAddrs(t)[0]
			other := newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+addr)
			other.start()
			s := newStall(t, "--seeds="+addr)
			s.startUnwritable()
			s.want("", "put", "--replicas=1", "flag:a", "off")
			other.want("", "bar", "a", "test")
			s.wantExit(78, "is stuck in writing")
		},
		"handler": func(t *testing.T) {
			s := newStall(t)
			s.startUnwritable()
			set := command(t, "meta", "--set", "blue", s.api)
			if err := set.Start(); err != nil {
				t.Fatal(err)
			}
			defer set.Wait()
			s.until("the metadata is published", func() bool {
				out, _ := s.run("meta")
				return strings.Contains(out, "blue")
			})
			s.signal(syscall.SIGINT)
			s.wantExit(1, "is stuck in writing")
		},
		"status": func(t *testing.T) {
			s := newStall(t)
			s.startUnwritable()
			s.want("", "put", "flag:a", "off")
			if row := s.notStored(); !strings.Contains(row, "the store has stalled") || !strings.HasSuffix(row, "check the disk") {
				t.Errorf("the status says %q, want a stall, and the advice to check the disk", row)
			}
		},
	} {
		wg.Go(func() { t.Run(name, test) })
	}
	wg.Wait()
}

// notStored waits until "gossipd status" has the row "not stored", and returns the rest of the row.
func (s stall) notStored() (row string) {
	s.until("the status shows a problem of the store", func() bool {
		out, _ := s.run("status")
		_, rest, found := strings.Cut(out, "not stored")
		if !found {
			time.Sleep(time.Second)
		}
		row, _, _ = strings.Cut(rest, "\n")
		return found
	})
	return row
}

// TestSharedStore copies the index of one node into the directory of another, as happens on a shared volume without locks.
func TestSharedStore(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a, b := newStall(t), newStall(t, "--name=b")
	for _, s := range []stall{a, b} {
		s.start()
		s.want("", "put", "--stored", "flag:a", "on")
	}
	b.stop(syscall.SIGTERM)
	moveSegments := func(from, to string) {
		segments, err := filepath.Glob(filepath.Join(from, "key-gossip.log.*"))
		for _, path := range segments {
			err = errors.Join(err, os.Rename(path, filepath.Join(to, filepath.Base(path))))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	moveSegments(a.dir, t.TempDir())
	moveSegments(b.dir, a.dir)
	a.want("", "put", "flag:a", "off")
	row := a.notStored()
	a.stop(syscall.SIGTERM)
	for where, text := range map[string]string{"status": row, "log": a.logs.text.String()} {
		if !strings.Contains(text, "give each node its own --store") ||
			strings.Contains(text, "KeepNodeID") || strings.Contains(text, "check the disk") {
			t.Errorf("the %s says %q, want only advice about the flags", where, text)
		}
	}
}
