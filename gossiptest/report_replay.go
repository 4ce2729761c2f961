package gossiptest

import (
	"fmt"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// replayText returns the report line with the command that repeats a run.
func (r *runner) replayText(a attempt) string {
	return r.replayLine(fmt.Sprintf("GOSSIPTEST_SEED=%d ", a.seed))
}

// replayLine returns the report line with the shell command that runs the test as it was built and run. The variables precede
// the command, and end with a space.
func (r *runner) replayLine(variables string) string {
	tags, pkg := buildSettings()
	words := []string{"go", "test"}
	if command := seeded.OverlayCommand(); command != "" { // the path of the overlay would be valid only on this machine
		words = append(words, `-overlay="$(`+command+`)"`)
	}
	if tags != "" {
		words = append(words, "-tags", tags)
	}
	if testing.Short() { // the test may choose its workload by it
		words = append(words, "-short")
	}
	words = append(words, "-run", shellQuote(pattern(r.name)), pkg)
	return "  replay: " + variables + strings.Join(words, " ") + "\n"
}

// buildSettings returns the build tags of the test binary, and its package as an argument of go test. An import path is valid in any
// directory of the module, so "." is used only for the module's root package, or if the path is unknown.
func buildSettings() (tags, pkg string) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "", "."
	}
	for _, s := range info.Settings {
		if s.Key == "-tags" {
			tags = s.Value
		}
	}
	pkg = strings.TrimSuffix(info.Path, ".test")
	if !strings.HasPrefix(pkg, info.Main.Path+"/") {
		pkg = "."
	}
	return tags, pkg
}

// pattern returns a pattern for go test -run that matches only the test with this name.
func pattern(name string) string {
	parts := strings.Split(name, "/")
	for i, p := range parts {
		parts[i] = "^" + regexp.QuoteMeta(p) + "$"
	}
	return strings.Join(parts, "/")
}

// shellQuote returns text as one word of a POSIX shell.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
