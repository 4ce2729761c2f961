package main

import (
	"bufio"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

func TestHoldCommand(t *testing.T) {
	skipIfShort(t)
	testenv.NeedUnix(t, "SIGTERM")
	t.Parallel()
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	a.start()
	a.want("ready", "check", "--wait=30s")
	changes := a.follow("watch")
	for signal, code := range map[os.Signal]int{syscall.SIGTERM: 0, os.Kill: -1} {
		cmd := command(t, "hold", "k", "--file=-", a.api)
		cmd.Stdin = strings.NewReader("up")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		changes("added k = up")
		cmd.Process.Signal(signal)
		cmd.Wait()
		if cmd.ProcessState.ExitCode() != code {
			t.Errorf("after %v, hold exits with status %d, want %d", signal, cmd.ProcessState.ExitCode(), code)
		}
		changes("deleted k")
	}

	persistent := a.follow("hold", "--reconnect", "line\nbreak", "v")
	persistent(`held "line\nbreak"`)
	a.want("", "delete", "line\nbreak")
	persistent(`deleted "line\nbreak" by a`)
	persistent("held")
	for args, want := range map[string]string{
		"hold --reconnect node:1 v": "reserved", "hold k v --ttl=1ms": "invalid ttl", "hold k": "usage",
		"hold k " + strings.Repeat("x", 64<<10+1): "64KiB",
	} {
		if out, code := a.run(strings.Fields(args)...); code != 1 || !strings.Contains(out, want) {
			t.Errorf("gossipd %.40s: exit status %d, %q, want 1 and %q", args, code, out, want)
		}
	}

	plain := command(t, "hold", "--json", "plain", "v", a.api)
	out, err := plain.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := plain.Start(); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); !strings.HasPrefix(line, `{"event":"held","key":"plain",`) {
		t.Fatalf("hold --json prints %q, %v", line, err)
	}
	a.stop(os.Kill)
	plain.Wait()
	if plain.ProcessState.ExitCode() != 1 {
		t.Errorf("after a crash of the daemon, hold exits with status %d, want 1", plain.ProcessState.ExitCode())
	}
	a.start()
	persistent("held")
	a.want("v", "get", "line\nbreak")
	if out, _ := a.run("status"); !strings.Contains(strings.Join(strings.Fields(out), " "), " holds 1 ") {
		t.Errorf("gossipd status prints %q, want 1 hold", out)
	}
}
