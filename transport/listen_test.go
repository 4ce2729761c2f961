package transport_test

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/system"
	"github.com/grapevine-go/grapevine/internal/testutil/socketdir"
	"github.com/grapevine-go/grapevine/transport"
)

// abandon creates a stale socket file, as a crashed process would leave.
func abandon(t *testing.T, path string) {
	t.Helper()
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	l.Close()
}

// TestListenReplacesStaleSocket checks that Listen replaces a stale socket file, but not a socket in use or a regular
// file.
func TestListenReplacesStaleSocket(t *testing.T) {
	path := filepath.Join(socketdir.New(t), "s")
	abandon(t, path)
	l, err := transport.Listen("unix:" + path)
	if err != nil {
		t.Fatalf("Listen at a socket that a crash has left: %v", err)
	}
	defer l.Close()
	if second, err := transport.Listen("unix:" + path); err == nil {
		second.Close()
		t.Error("Listen at a socket in use = nil, want an error")
	}
	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatalf("after that, the first listener cannot be dialed: %v", err)
	}
	conn.Close()

	file := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(file, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if l, err := transport.Listen("unix:" + file); err == nil {
		l.Close()
		t.Error("Listen at a file = nil, want an error")
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "mine" {
		t.Errorf("then the file has %q, error %v, want it as it was", b, err)
	}
}

// TestListenWhileAnotherProcessStarts checks that Listen fails while another process is starting to listen on the same
// socket.
func TestListenWhileAnotherProcessStarts(t *testing.T) {
	path := filepath.Join(socketdir.New(t), "s")
	abandon(t, path)
	unlock, err := system.Lock(path + ".starting") // simulates the other process
	if err != nil {
		t.Fatal(err)
	}
	if l, err := transport.Listen("unix:" + path); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("Listen = %v, %v, want an error that wraps %v", l, err, syscall.EADDRINUSE)
	}
	if err := unlock(); err != nil {
		t.Fatal(err)
	}
	l, err := transport.Listen("unix:" + path)
	if err != nil {
		t.Fatalf("Listen after that: %v", err)
	}
	l.Close()
	if left, err := os.ReadDir(filepath.Dir(path)); len(left) > 0 || err != nil {
		t.Errorf("files after Close: %v, %v, want none", left, err)
	}
}

// TestListenConcurrently checks that exactly one of ten concurrent Listen calls on a stale socket succeeds.
func TestListenConcurrently(t *testing.T) {
	path := filepath.Join(socketdir.New(t), "s")
	for range 20 {
		abandon(t, path)
		results := make(chan net.Listener)
		for range 10 {
			go func() {
				l, err := transport.Listen("unix:" + path)
				if err != nil && !errors.Is(err, syscall.EADDRINUSE) {
					t.Errorf("Listen: %v, want an error that wraps %v", err, syscall.EADDRINUSE)
				}
				results <- l
			}()
		}
		listening := 0
		for range 10 {
			if l := <-results; l != nil {
				defer l.Close()
				listening++
			}
		}
		if listening != 1 {
			t.Fatalf("%d of 10 listen, want 1", listening)
		}
		os.Remove(path)
	}
}

// TestCloseAfterReplacement deletes the file of a socket in use, as startup scripts often do, and listens there
// again. Closing the first listener must not remove the second listener's file.
func TestCloseAfterReplacement(t *testing.T) {
	address := "unix:" + filepath.Join(socketdir.New(t), "s")
	before, err := transport.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(before.Addr().String()); err != nil {
		t.Fatal(err)
	}
	after, err := transport.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	defer after.Close()
	if err := before.Close(); err != nil {
		t.Error(err)
	}
	conn, err := net.Dial("unix", after.Addr().String())
	if err != nil {
		t.Fatalf("after the first listener is closed, the second cannot be dialed: %v", err)
	}
	conn.Close()
}

func TestListenAtLongPath(t *testing.T) {
	_, err := transport.Listen("unix:" + filepath.Join(socketdir.New(t), strings.Repeat("s", 120)))
	if err == nil || !strings.Contains(err.Error(), "a socket path must be shorter than ") {
		t.Errorf("Listen at a long path: %v, want an error that names the limit", err)
	}
}

// TestListenErrorsArePortable checks errors for which Windows has codes of its own.
func TestListenErrorsArePortable(t *testing.T) {
	for address, want := range map[string]error{
		"unix:" + filepath.Join(socketdir.New(t), "missing", "s"): fs.ErrNotExist,
		"198.51.100.1:0": syscall.EADDRNOTAVAIL, // reserved for documentation, so no machine has it
	} {
		if l, err := transport.Listen(address); !errors.Is(err, want) {
			t.Errorf("Listen(%q) = %v, %v, want an error that wraps %v", address, l, err, want)
		}
	}
}
