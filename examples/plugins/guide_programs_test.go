package main

// This file runs the two programs to which docs/brokers.md links, and follows the steps on that page.

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// buildGuideProgram builds a program of testdata/guide, with a copy of redis.go beside it.
func buildGuideProgram(t *testing.T, name string) (program string) {
	t.Helper()
	dir := t.TempDir()
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{"testdata/guide/" + name + "/redis.go": "redis.go"}})
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600))
	program = filepath.Join(dir, name)
	build := exec.Command("go", "build", "-overlay", filepath.Join(dir, "overlay.json"), "-o", program, "./testdata/guide/"+name)
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	return program
}

// guideKey is the key of the programs' cluster.
const guideKey = "a-key-that-only-this-test-knows"

// A guideProcess is a running program of the guide.
type guideProcess struct {
	cmd    *exec.Cmd
	exited chan struct{} // closed once cmd.ProcessState is set
	output journal
	addr   string // of its HTTP server, if it has one
	admin  string // of its HTTP server for operators, if it has one
}

func startGuideProgram(t *testing.T, program string, s *server, env ...string) *guideProcess {
	t.Helper()
	p := &guideProcess{cmd: exec.CommandContext(t.Context(), program), exited: make(chan struct{}), addr: closedPort(t), admin: closedPort(t)}
	p.cmd.Env = append([]string{"REDIS_URL=" + s.url(), "CLUSTER_KEY=" + guideKey, "LISTEN=" + p.addr, "ADMIN=" + p.admin}, env...)
	p.cmd.Stdout, p.cmd.Stderr = &p.output, &p.output
	check(t, p.cmd.Start())
	go func() {
		_ = p.cmd.Wait() // cmd.ProcessState has the result
		close(p.exited)
	}()
	t.Cleanup(func() { <-p.exited }) // the end of the test has killed it
	return p
}

func (p *guideProcess) stop(t *testing.T) {
	t.Helper()
	check(t, p.cmd.Process.Signal(syscall.SIGTERM))
	receive(t, p.exited, "the program to stop")
	if !p.cmd.ProcessState.Success() {
		t.Fatalf("%v\n%s", p.cmd.ProcessState, &p.output)
	}
}

func (p *guideProcess) kill(t *testing.T) {
	t.Helper()
	check(t, p.cmd.Process.Kill())
	<-p.exited
}

// request returns an error unless the response has the given status, and contains text.
func (p *guideProcess) request(method, path string, status int, text string) error {
	return p.requestAt(p.addr, method, path, status, text)
}

// requestAt is like request, for the server at addr.
func (p *guideProcess) requestAt(addr, method, path string, status int, text string) error {
	req, err := http.NewRequest(method, "http://"+addr+path, nil)
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, &p.output)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != status || !strings.Contains(string(body), text) {
		return fmt.Errorf("%s %s = %s, %q, %v, want %d with %q", method, path, res.Status, body, err, status, text)
	}
	return nil
}

func (p *guideProcess) awaitProbe(t *testing.T, status int, text string) {
	t.Helper()
	eventually(t, func() error { return p.request("GET", "/ready", status, text) })
}

func TestGuideWorkers(t *testing.T) {
	s := startServer(t, kindRedis)
	program := buildGuideProgram(t, "workers")
	awaitLines := func(p *guideProcess, kind string, n int) {
		t.Helper()
		eventually(t, func() error {
			if strings.Count(strings.ToLower(p.output.String()), kind+" online:") != n {
				return fmt.Errorf("the output does not have %d lines with %q:\n%s", n, kind, &p.output)
			}
			return nil
		})
	}
	first := startGuideProgram(t, program, s)
	awaitLines(first, "added", 1)
	second := startGuideProgram(t, program, s)
	awaitLines(first, "added", 2)
	awaitLines(second, "added", 2)
	first.stop(t)
	awaitLines(second, "deleted", 1)
	second.stop(t)
}

// A settingsNode is the name and the directory of a process of the program "settings".
type settingsNode struct{ name, dir string }

func (n settingsNode) start(t *testing.T, program string, s *server) *guideProcess {
	t.Helper()
	return startGuideProgram(t, program, s, "NODE_NAME="+n.name, "DATA_DIR="+n.dir)
}

// bootstrapSettings starts two nodes, bootstraps the first, and waits until both are ready.
func bootstrapSettings(t *testing.T, program string, s *server, a, b settingsNode) (first, second *guideProcess) {
	t.Helper()
	first, second = a.start(t, program, s), b.start(t, program, s)
	eventually(t, func() error {
		return first.requestAt(first.admin, "GET", "/ready", http.StatusServiceUnavailable, "only others that are waiting too")
	})
	check(t, first.request("POST", "/ready?bootstrap", http.StatusForbidden, ""))
	check(t, first.requestAt(first.admin, "POST", "/ready?bootstrap", http.StatusAccepted, ""))
	first.awaitProbe(t, http.StatusOK, "")
	second.awaitProbe(t, http.StatusOK, "")
	return first, second
}

func (p *guideProcess) wantColor(t *testing.T, color string) {
	t.Helper()
	p.awaitProbe(t, http.StatusOK, "")
	check(t, p.request("GET", "/settings/color", http.StatusOK, color))
}

func TestGuideSettings(t *testing.T) {
	s := startServer(t, kindRedis)
	program := buildGuideProgram(t, "settings")
	newNode := func(t *testing.T, name string) settingsNode { return settingsNode{name, t.TempDir()} }

	t.Run("deploys", func(t *testing.T) {
		a, b := bootstrapSettings(t, program, s, newNode(t, "a"), newNode(t, "b"))
		check(t, a.request("PUT", "/settings/color?value=green", http.StatusOK, "green"))

		// A rolling update.
		keeper := newNode(t, "c")
		c := keeper.start(t, program, s)
		c.wantColor(t, "green")
		a.stop(t)
		b.stop(t)

		// The return from zero nodes. The node that is bootstrapped has an empty disk.
		c.stop(t)
		d, c := bootstrapSettings(t, program, s, newNode(t, "d"), keeper)
		d.wantColor(t, "green")
		c.wantColor(t, "green")
	})

	t.Run("all nodes crash after a write", func(t *testing.T) {
		nodeA, nodeB := newNode(t, "a"), newNode(t, "b")
		a, b := bootstrapSettings(t, program, s, nodeA, nodeB)
		for _, color := range []string{"red", "green"} { // the node may store the first write without delay
			check(t, a.request("PUT", "/settings/color?value="+color, http.StatusOK, color))
		}
		a.kill(t)
		b.kill(t)
		a, b = bootstrapSettings(t, program, s, nodeA, nodeB)
		a.wantColor(t, "green")
		b.wantColor(t, "green")
	})

	// The loss of one machine would lose such a write.
	t.Run("a write that reaches no other node is not confirmed", func(t *testing.T) {
		a, _ := bootstrapSettings(t, program, s, newNode(t, "a"), newNode(t, "b"))
		check(t, a.request("PUT", "/settings/color?value=green", http.StatusOK, "green"))
		s.kill()
		a.wantColor(t, "green")
		check(t, a.request("PUT", "/settings/color?value=red", http.StatusServiceUnavailable, ""))
	})

	t.Run("a node needs a disk", func(t *testing.T) {
		p := startGuideProgram(t, program, s, "NODE_NAME=a")
		eventually(t, func() error {
			if !strings.Contains(p.output.String(), "DATA_DIR") {
				return fmt.Errorf("the program does not ask for DATA_DIR:\n%s", &p.output)
			}
			return nil
		})
	})
}
