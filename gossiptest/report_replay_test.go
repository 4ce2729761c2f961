package gossiptest

import (
	"os/exec"
	"strings"
	"testing"
)

// Package kittest runs whole replay lines, which takes too long for every change.
func TestReplayLineQuotesTheName(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("there is no POSIX shell")
	}
	r := &runner{name: `TestA/it's_$HOME`}
	line := strings.TrimPrefix(r.replayText(attempt{seed: 7}), "  replay: ")
	const fakeGo = `go() { printf '%s\n' "$GOSSIPTEST_SEED" "$@"; }; `
	out, err := exec.Command("sh", "-c", fakeGo+line).Output()
	const wantEnd = "-run\n^TestA$/^it's_\\$HOME$\ngithub.com/grapevine-go/grapevine/gossiptest\n"
	if got := string(out); err != nil || !strings.HasPrefix(got, "7\ntest\n") || !strings.HasSuffix(got, wantEnd) {
		t.Errorf("for the line %s the shell passes %q, %v", line, got, err)
	}
}

// The go command splits GOFLAGS at spaces that are not quoted.
func TestOverlayAdviceQuotesThePath(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("there is no POSIX shell")
	}
	_, command, _ := strings.Cut(overlayAdvice, ": ")
	out, err := exec.Command("sh", "-c", `go() { echo '/a b/c'; }; `+command+`printf %s "$GOFLAGS"`).Output()
	if want := "'-overlay=/a b/c'"; err != nil || string(out) != want {
		t.Errorf("GOFLAGS is %s, %v; want %s", out, err, want)
	}
}
