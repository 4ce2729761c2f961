package grapevine_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// stall makes every open of the file name in dir block in the kernel, as on a volume that has stopped responding. The returned
// function ends that, and waits until the directory is unlocked.
func stall(t *testing.T, dir, name string) (thaw func()) {
	path := filepath.Join(dir, name)
	nodetest.Must(t, syscall.Mkfifo(path, 0o600))
	return func() {
		pipe, err := os.OpenFile(path, os.O_RDWR, 0)
		nodetest.Must(t, err)
		_ = os.Remove(path) // the call that was stuck may be faster
		pipe.Close()
		for {
			store, err := filestore.Open(dir)
			if !errors.Is(err, filestore.ErrInUse) {
				nodetest.Must(t, errors.Join(err, store.Close()))
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func stalledConfig(dir string) grapevine.Config {
	return grapevine.Config{Cluster: "c", Name: "a", Listen: anyPort, Dir: dir, Persist: []string{"k"}, Logger: slog.New(slog.DiscardHandler),
		Configure: func(c *gossip.Config) { c.Timers.Shutdown = 300 * time.Millisecond }}
}

func wantLocked(t *testing.T, dir string) {
	t.Helper()
	if _, err := filestore.Open(dir); !errors.Is(err, filestore.ErrInUse) {
		t.Errorf("Open during the stall = %v, want ErrInUse", err)
	}
}

// TestStalledDirDoesNotHangTheEnd stalls a write. Each way to end the node must return, and leave the directory locked.
func TestStalledDirDoesNotHangTheEnd(t *testing.T) {
	for name, end := range map[string]func(*grapevine.Node, context.Context) error{
		"Close":    func(n *grapevine.Node, _ context.Context) error { return n.Close() },
		"Shutdown": (*grapevine.Node).Shutdown,
		"Stop":     (*grapevine.Node).Stop,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			n, err := grapevine.Start(t.Context(), stalledConfig(dir))
			nodetest.Must(t, err)
			defer stall(t, dir, "new")()
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			nodetest.Must(t, n.Put(t.Context(), "k", nil, nil))
			if err := n.WaitStored(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("WaitStored = %v, want the error of the deadline", err)
			}

			if err := end(n, t.Context()); err == nil || !strings.Contains(err.Error(), "Config.Dir") {
				t.Errorf("%s = %v, want an error that names Config.Dir", name, err)
			}
			wantLocked(t, dir)
		})
	}
}

func TestStalledReadDoesNotHangStart(t *testing.T) {
	shortrun.Skip(t, "the deadline of Start is in real time")
	t.Parallel()
	dir := t.TempDir()
	defer stall(t, dir, "key-gossip.incarnation")()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if _, err := grapevine.Start(ctx, stalledConfig(dir)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Start = %v, want the error of the deadline", err)
	}
	wantLocked(t, dir)
}

// TestStalledOpenDoesNotHangStart lets a lease on the lock file block filestore.Open in the kernel.
func TestStalledOpenDoesNotHangStart(t *testing.T) {
	shortrun.Skip(t, "waits five seconds of real time")
	t.Parallel()
	dir := t.TempDir()
	lock, err := os.Create(filepath.Join(dir, "lock"))
	nodetest.Must(t, err)
	defer lock.Close()
	if _, _, errno := syscall.Syscall(syscall.SYS_FCNTL, lock.Fd(), syscall.F_SETLEASE, syscall.F_WRLCK); errno != 0 {
		t.Skip("the file system has no leases:", errno)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := grapevine.Start(ctx, stalledConfig(dir)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Start = %v, want the error of the deadline", err)
	}
}
