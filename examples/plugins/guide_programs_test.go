package main

// This file runs the two programs that docs/guide/brokers.md shows, and follows the steps on that page.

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

// A guideProcess is a running program of the guide.
type guideProcess struct {
	cmd    *exec.Cmd
	output journal
	addr   string // of its HTTP server, if it has one
}

func startGuideProgram(t *testing.T, program string, s *server, env ...string) *guideProcess {
	t.Helper()
	p := &guideProcess{cmd: exec.CommandContext(t.Context(), program), addr: closedPort(t)}
	p.cmd.Env = append(env, "REDIS_URL="+s.url(), "GOSSIP_KEY=a key that only this test knows", "LISTEN="+p.addr)
	p.cmd.Stdout, p.cmd.Stderr = &p.output, &p.output
	check(t, p.cmd.Start())
	t.Cleanup(func() { _ = p.cmd.Wait() }) // the end of the test has killed it
	return p
}

func (p *guideProcess) stop(t *testing.T) {
	t.Helper()
	check(t, p.cmd.Process.Signal(syscall.SIGTERM))
	if err := p.cmd.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, &p.output)
	}
}

// request returns an error unless the response has the given status, and contains text.
func (p *guideProcess) request(method, path string, status int, text string) error {
	req, err := http.NewRequest(method, "http://"+p.addr+path, nil)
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

func TestGuideSettings(t *testing.T) {
	s := startServer(t, kindRedis)
	program := buildGuideProgram(t, "settings")
	withDisk := []string{"NODE_NAME=keeper", "DATA_DIR=" + t.TempDir()}
	wantSetting := func(p *guideProcess) {
		t.Helper()
		p.awaitProbe(t, http.StatusOK, "")
		check(t, p.request("GET", "/settings/color", http.StatusOK, "green"))
	}

	// The first deployment.
	old := startGuideProgram(t, program, s)
	old.awaitProbe(t, http.StatusServiceUnavailable, "waiting for another node to appear on the broker")
	check(t, old.request("POST", "/ready?bootstrap", http.StatusAccepted, ""))
	old.awaitProbe(t, http.StatusOK, "")
	check(t, old.request("PUT", "/settings/color?value=green", http.StatusOK, "green"))

	// A rolling update.
	keeper := startGuideProgram(t, program, s, withDisk...)
	wantSetting(keeper)
	old.stop(t)

	// The return from zero nodes. The node that is bootstrapped has no disk.
	keeper.stop(t)
	keeper = startGuideProgram(t, program, s, withDisk...)
	other := startGuideProgram(t, program, s)
	other.awaitProbe(t, http.StatusServiceUnavailable, "only others that are waiting too")
	check(t, other.request("POST", "/ready?bootstrap", http.StatusAccepted, ""))
	wantSetting(other)
	wantSetting(keeper)
}
