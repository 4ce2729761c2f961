package main

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// TestHTTPServerErrorsAreLogged makes the control API run out of file descriptors. The error that net/http logs must appear in
// the daemon's log, in the configured format.
func TestHTTPServerErrorsAreLogged(t *testing.T) {
	testenv.NeedUnix(t, "limit on open files")
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0", "--log-format=json", "--max-connections=100")
	node := command(t, p.args...)
	p.cmd = exec.CommandContext(t.Context(), "sh", append([]string{"-c", `ulimit -n 30 && exec "$0" "$@"`}, node.Args...)...)
	logs, err := p.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p.want("ready", "check", "--wait=1m")
	defer time.AfterFunc(time.Minute, func() { logs.Close() }).Stop()
	for range 30 {
		conn, err := net.Dial("unix", strings.TrimPrefix(p.api, "--api=unix:"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	var line struct{ Level, Msg string }
	for lines := json.NewDecoder(logs); !strings.Contains(line.Msg, "too many open files"); {
		if err := lines.Decode(&line); err != nil {
			t.Fatalf("after %+v, the log has a line that is not JSON: %v", line, err)
		}
	}
	if line.Level != "WARN" {
		t.Errorf("%q has the level %s, want WARN", line.Msg, line.Level)
	}
}

// TestLogLinesIdentifyLocalNode checks that every log line, from the daemon or from the library, has exactly one
// "self" key and the node's name, and that the last line has the ID of the node even if that ID came from the store.
func TestLogLinesIdentifyLocalNode(t *testing.T) {
	t.Parallel()
	for _, keepID := range []string{"--keep-id=false", "--keep-id=true"} {
		p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0", "--store="+t.TempDir(), keepID,
			"--zone=") // causes a warning before the node exists
		p.start()
		out, _ := p.run("check", "--wait=1m", "--json")
		var status api.Status
		if err := json.Unmarshal([]byte(out), &status); err != nil {
			t.Fatalf("check --json prints %q: %v", out, err)
		}
		p.stop(syscall.SIGTERM)
		for line := range strings.Lines(p.logs.text.String()) {
			if strings.Count(line, " self=") != 1 || strings.Count(line, " self_name=a\n") != 1 {
				t.Errorf("with %s, log line %q does not have exactly one self key and the node's name", keepID, line)
			}
		}
		if want := fmt.Sprintf(`msg="node stopped" self=%d name=a`, status.NodeID); !strings.Contains(p.logs.text.String(), want) {
			t.Errorf("with %s, the log does not contain %s", keepID, want)
		}
	}
}

// TestBlockedLogDoesNotStallNode runs a node that logs to a full pipe, and one that logs to a pipe without a reader. Both
// must accept a write and exit cleanly on SIGTERM.
func TestBlockedLogDoesNotStallNode(t *testing.T) {
	t.Parallel()
	for _, readerExits := range []bool{false, true} {
		t.Run(fmt.Sprintf("readerExits=%t", readerExits), func(t *testing.T) {
			t.Parallel()
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			defer w.Close()
			if readerExits {
				r.Close()
			} else {
				testenv.NeedUnix(t, "write deadlines on pipes, which tell when one is full")
				for w.SetWriteDeadline(time.Now().Add(50*time.Millisecond)) == nil && err == nil {
					_, err = w.Write([]byte("full\n"))
				}
			}
			p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0")
			p.cmd = command(t, p.args...)
			p.cmd.Stderr = w
			if err := p.cmd.Start(); err != nil {
				t.Fatal(err)
			}
			w.Close()
			p.want("ready", "check", "--wait=1m")
			p.want("", "put", "color", "red")
			if code := p.stop(syscall.SIGTERM); code != 0 {
				t.Errorf("exit status %d after SIGTERM, want 0", code)
			}
		})
	}
}
