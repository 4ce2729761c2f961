package kittest

// These tests run the go command on testdata/replay, as a user would.

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	locks     = "go run github.com/grapevine-go/grapevine/gossiptest/locks"
	perturbed = `go test -overlay="$(` + locks + ` -seeded)" -tags grapevine_perturb`
)

// A userModule is the directory of a module that requires this one.
type userModule string

func newUserModule(t *testing.T) userModule {
	t.Helper()
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("compiles the standard library with each runtime overlay; set GRAPEVINE_FULL=1")
	}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/replay")); err != nil {
		t.Fatal(err)
	}
	const library = "github.com/grapevine-go/grapevine"
	m := userModule(dir)
	script := fmt.Sprintf("cp %[1]q/go.mod %[1]q/go.sum . && go mod edit -module=example.com/user -require=%[2]s@v0.0.0 -replace=%[2]s=%[1]q",
		root, library)
	if out, err := m.shell(script); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return m
}

// shell runs a command in the module's root directory, without the settings of the calling test.
func (m userModule) shell(command string) (string, error) {
	cmd := exec.Command("sh", "-c", command)
	cmd.Dir = string(m)
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "GOSSIPTEST_") || strings.HasPrefix(v, "GOFLAGS=")
	})
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestReplayLine(t *testing.T) {
	m := newUserModule(t)
	replayLine := regexp.MustCompile(`replay: (.*)`)
	failedTest := regexp.MustCompile(`--- FAIL: (\S+)`)
	for _, tt := range []struct {
		name, command string
		lines         int
		want          string
	}{
		{"names", "GOSSIPTEST_SAVE=0 go test -short -tags 'a b' -run Names ./...", 7, "planted"},
		{"strict", "GOSSIPTEST_STRICT=1 go test -run Strict ./...", 1, "tested too little"},
		{"overlay", `GOSSIPTEST_SAVE=0 go test -overlay "$(` + locks + `)" -run Mutex ./...`, 1, "planted"},
		{"GOFLAGS", `GOFLAGS="-overlay=$(` + locks + ` -seeded)" go test -run Seeded ./...`, 1, "planted"},
		{"saved", `GOFLAGS="-overlay=$(` + locks + ` -seeded)" go test -run Seeded ./...`, 1, "still fails"}, // saved by the previous case
		{"perturbed", perturbed + " -run GoroutineRace ./...", 1, "two different runs"},
	} {
		out, _ := m.shell(tt.command)
		lines := replayLine.FindAllStringSubmatch(out, -1)
		if len(lines) != tt.lines {
			t.Fatalf("%s: %d replay lines, want %d:\n%s", tt.name, len(lines), tt.lines, out)
		}
		failed := failedTest.FindAllString(out, -1)
		failed = failed[len(failed)-len(lines):] // without the parent of subtests
		for i, line := range lines {
			again, _ := m.shell(line[1])
			isSameFailure := strings.Contains(again, failed[i]+" ") && strings.Contains(again, tt.want)
			if !isSameFailure || strings.Count(again, "replay: ") != 1 || !strings.Contains(again, line[0]) {
				t.Errorf("%s: %s does not repeat exactly %s:\n%s", tt.name, line[1], failed[i], again)
			}
		}
	}
}

func TestPerturbedBuild(t *testing.T) {
	m := newUserModule(t)
	out, _ := m.shell(perturbed + " -run TimerRace ./...")
	if n := strings.Count(out, "produced two different runs"); n != 30 {
		t.Errorf("%d of 30 seeds find the race between two timers:\n%s", n, out)
	}
	if out, err := m.shell(perturbed + " -run HostTimers ./..."); err != nil {
		t.Errorf("a test without a race fails: %v\n%s", err, out)
	}
	if out, _ := m.shell("go test -tags grapevine_perturb -run HostTimers ./..."); !strings.Contains(out, "needs the seeded runtime overlay") {
		t.Errorf("without the overlay, a perturbed build does not ask for it:\n%s", out)
	}
}
