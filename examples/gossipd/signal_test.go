//go:build unix

package main

import (
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestStopKeepsWrites stops a node by each signal, right after a write. It ends in good order, and the next run
// has the value.
func TestStopKeepsWrites(t *testing.T) {
	t.Parallel()
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // or, under nohup, the nodes would inherit that it is ignored
	t.Cleanup(func() { signal.Stop(hangups) })
	for sig, want := range map[syscall.Signal]int{syscall.SIGTERM: 0, syscall.SIGINT: 0, syscall.SIGHUP: 129} {
		t.Run(sig.String(), func(t *testing.T) {
			t.Parallel()
			p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0",
				"--store="+t.TempDir(), "--keep=config:")
			p.start()
			p.want("", "put", "config:color", "red")
			p.cmd.Process.Signal(sig) // shells send SIGHUP more than once, and timeout any
			if code := p.end(sig); code != want {
				t.Errorf("exit status %d, want %d", code, want)
			}
			if why := "why=SIGHUP"; strings.Contains(p.logs.text.String(), why) != (sig == syscall.SIGHUP) {
				t.Errorf("after %v, the log is %q, want %s in it for SIGHUP only", sig, &p.logs.text, why)
			}
			p.start()
			p.end(sig) // before it has written what is on its disk
			p.start()
			p.want("red", "get", "config:color")
		})
	}
}

// TestSignalEndsCommands stops commands that wait for their input, or for a node.
func TestSignalEndsCommands(t *testing.T) {
	t.Parallel()
	for _, args := range []string{"put color -", "import", "check --wait=1m"} {
		cmd := command(t, append(strings.Fields(args), "--api=unix:"+t.TempDir()+"/api")...)
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(200 * time.Millisecond) // by now, most have begun to wait
		cmd.Process.Signal(syscall.SIGTERM)
		if _, err := cmd.Process.Wait(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestNohup starts a node as nohup does. It ignores SIGHUP.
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
	if code := p.end(syscall.SIGTERM); code != 0 {
		t.Errorf("exit status %d after SIGTERM, want 0", code)
	}
}

// TestSecondSignal has gossipd read settings that do not end, so that it cannot stop. The second SIGTERM ends it.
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
	settings, err := os.OpenFile(pipe, os.O_WRONLY, 0) // returns once gossipd reads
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
		case <-time.After(10 * time.Millisecond): // two signals at once would count as one
		}
	}
	if s := cmd.ProcessState.Sys().(syscall.WaitStatus); s.Signal() != syscall.SIGTERM {
		t.Errorf("gossipd ends with %v, want SIGTERM", cmd.ProcessState)
	}
}
