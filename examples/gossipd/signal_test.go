//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// TestShutdownPersistsWrites stops a node with each signal right after a write. The node must shut down cleanly and still
// have the value after a restart.
func TestShutdownPersistsWrites(t *testing.T) {
	t.Parallel()
	for sig, want := range map[syscall.Signal]int{syscall.SIGTERM: 0, syscall.SIGINT: 0, syscall.SIGHUP: 129} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0",
				"--store="+t.TempDir(), "--keep=config:")
			p.start()
			p.want("", "put", "config:color", "red")
			p.cmd.Process.Signal(sig) // send it twice, as shells and the timeout command do
			if code := p.stop(sig); code != want {
				t.Errorf("exit status %d, want %d", code, want)
			}
			if why := "why=SIGHUP"; strings.Contains(p.logs.text.String(), why) != (sig == syscall.SIGHUP) {
				t.Errorf("after %v, the log is %q, want %s in it for SIGHUP only", sig, &p.logs.text, why)
			}
			p.start()
			p.stop(sig) // stop again right away, which must not lose the persisted keys
			p.start()
			p.want("red", "get", "config:color")
		})
	}
}

// TestSignalKillsCommands checks that SIGTERM kills commands that are waiting for input or for a node.
func TestSignalKillsCommands(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0")
	p.start()
	absent := "--api=unix:" + testenv.SocketDir(t) + "/api"
	for args, api := range map[string]string{"put color --file=-": p.api, "import": p.api, "check --wait=1m": absent} {
		cmd := command(t, append(strings.Fields(args), api)...)
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(200 * time.Millisecond) // usually long enough for the command to start waiting
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
		if s := cmd.ProcessState.Sys().(syscall.WaitStatus); s.Signal() != syscall.SIGTERM {
			t.Errorf("gossipd %s ends with %v, want SIGTERM", args, cmd.ProcessState)
		}
	}
}

// TestNohup checks that a node started with SIGHUP ignored, as by nohup, keeps ignoring it.
func TestNohup(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0")
	run := command(t, p.args...)
	script := []string{"-c", `trap "" HUP; exec "$0" "$@"`}
	p.cmd = exec.CommandContext(t.Context(), "sh", append(script, run.Args...)...)
	p.cmd.Stderr = &p.logs
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p.want("ready", "check", "--wait=1m")
	p.cmd.Process.Signal(syscall.SIGHUP)
	p.want("ready", "check")
	if code := p.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("exit status %d after SIGTERM, want 0", code)
	}
}

// TestSecondSignal makes gossipd block on reading its config file, so that it cannot shut down gracefully. A second
// SIGTERM must kill it.
func TestSecondSignal(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "gossipd.yaml")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := command(t, "run", "--config="+pipe)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	settings, err := os.OpenFile(pipe, os.O_WRONLY, 0) // blocks until gossipd opens the pipe
	if err != nil {
		t.Fatal(err)
	}
	defer settings.Close()
	ended := make(chan struct{})
	go func() {
		cmd.Wait()
		close(ended)
	}()
	for running := true; running; {
		cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-ended:
			running = false
		case <-time.After(10 * time.Millisecond): // keep signaling, because signals in quick succession count as one
		}
	}
	if s := cmd.ProcessState.Sys().(syscall.WaitStatus); s.Signal() != syscall.SIGTERM {
		t.Errorf("gossipd ends with %v, want SIGTERM", cmd.ProcessState)
	}
}
