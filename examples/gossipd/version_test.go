package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

func TestVersion(t *testing.T) {
	const unknown = "unknown: it was built without version control"
	clone := &debug.Module{Path: "../..", Version: "(devel)"}
	for _, c := range []struct {
		name, own string
		replace   *debug.Module // replacement for the library module
		want      string
	}{
		{"go install", "v0.0.0-2-b", nil, "v0.0.0-2-b, with Grapevine v0.0.0-1-a"},
		{"in a clone", "v0.0.0-3-c+dirty", clone, "v0.0.0-3-c+dirty, with Grapevine of the same commit"},
		{"in a copy without .git", "(devel)", clone, unknown},
		{"in a test", "", clone, unknown},
	} {
		build := &debug.BuildInfo{
			Main: debug.Module{Version: c.own},
			Deps: []*debug.Module{
				{Path: "github.com/spf13/cobra", Version: "v1.0.0"},
				{Path: "github.com/grapevine-go/grapevine", Version: "v0.0.0-1-a", Replace: c.replace},
			},
		}
		if got := version(build); got != c.want {
			t.Errorf("%s: version = %q, want %q", c.name, got, c.want)
		}
	}
	if got := version(nil); got != unknown {
		t.Errorf("without information, version = %q, want %q", got, unknown)
	}
}

// TestDockerfile builds gossipd with the Dockerfile's command and checks that it reports the given VERSION.
func TestDockerfile(t *testing.T) {
	skipIfShort(t)
	testenv.NeedUnix(t, "Unix paths, which the Dockerfile's command uses")
	text, err := os.ReadFile("Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	_, command, _ := strings.Cut(string(text), "RUN ")
	command, _, _ = strings.Cut(command, " && ")
	binary := filepath.Join(t.TempDir(), "gossipd")
	build := exec.CommandContext(t.Context(), "sh", "-c", strings.Replace(command, "/gossipd .", binary+" .", 1))
	build.Dir = "../.."
	build.Env = append(os.Environ(), "VERSION=v1.2.3")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v, %s", command, err, out)
	}
	out, err := exec.CommandContext(t.Context(), binary, "--version").Output()
	if want := "gossipd version v1.2.3\n"; string(out) != want || err != nil {
		t.Errorf("gossipd --version prints %q, %v, want %q", out, err, want)
	}

	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	page := hosts[0] + ":" + freePort(t)
	p.binary, p.api = binary, "--api="+page
	p.args[len(p.args)-1] = p.api
	p.start()
	p.want("ready", "check", "--wait=1m")
	if state := get(t, "http://"+page+"/state.json"); !strings.Contains(state, `"program": "gossipd v1.2.3"`) {
		t.Errorf("the status page has %s, want its version", state)
	}
}
