package conformance

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// maxStacks is the number of distinct stacks that a failure shows.
const maxStacks = 4

// suitePackage is the prefix of this package's function names in a stack trace.
const suitePackage = "github.com/grapevine-go/grapevine/gossiptest/conformance."

var (
	runtimeFunc = regexp.MustCompile(`^(runtime|sync|time|internal/[a-z/]+)\.`)

	// plumbingFunc matches the functions of this package that say nothing about what a case was doing.
	plumbingFunc = regexp.MustCompile(`^` + regexp.QuoteMeta(suitePackage) +
		`(\(\*trial\)\.try|background|concurrently|\(?\*?counted|\w+Case\.)`)
)

// A frame is one call in a stack trace, without its arguments and program counter.
type frame struct{ function, position string }

// A stack is the parsed trace of one goroutine.
type stack struct {
	state   string  // such as "chan receive"
	frames  []frame // innermost first
	creator frame   // the go statement that started the goroutine
}

func parseStack(text string) stack {
	var s stack
	lines := strings.Split(text, "\n")
	_, s.state, _ = strings.Cut(lines[0], "[")
	for _, end := range []string{"]", ","} {
		s.state, _, _ = strings.Cut(s.state, end)
	}
	for i := 2; i < len(lines); i++ {
		position, ok := strings.CutPrefix(lines[i], "\t")
		if !ok {
			continue
		}
		position, _, _ = strings.Cut(position, " +0x")
		if function, ok := strings.CutPrefix(lines[i-1], "created by "); ok {
			function, _, _ = strings.Cut(function, " in goroutine ")
			s.creator = frame{function, position}
			break
		}
		s.frames = append(s.frames, frame{lines[i-1][:max(0, strings.LastIndexByte(lines[i-1], '('))], position})
	}
	return s
}

// suiteFrame returns the index of the innermost frame that belongs to this package, or -1.
func (s stack) suiteFrame() int {
	return slices.IndexFunc(s.frames, func(f frame) bool { return strings.HasPrefix(f.function, suitePackage) })
}

// call returns the function under test that the case has called on this goroutine, or "" if there is none.
func (s stack) call() string {
	i := s.suiteFrame()
	if i < 1 || runtimeFunc.MatchString(s.frames[i-1].function) {
		return ""
	}
	return shortName(s.frames[i-1].function)
}

// shortName removes the directory of the package from a function name.
func shortName(function string) string { return function[strings.LastIndexByte(function, '/')+1:] }

func (s stack) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "[%s]:", s.state)
	for _, f := range s.frames {
		if !runtimeFunc.MatchString(f.function) && !plumbingFunc.MatchString(f.function) {
			fmt.Fprintf(&b, "\n%s\n\t%s", shortName(f.function), f.position)
		}
	}
	if s.suiteFrame() < 0 {
		fmt.Fprintf(&b, "\ncreated by %s\n\t%s", shortName(s.creator.function), s.creator.position)
	}
	return b.String()
}

// pending returns the sorted names of the functions under test that have not returned, and the stacks that explain
// a hang: those of these calls, and those that wait for a lock. If there are none, the stacks show where the case
// is waiting. The other goroutines of a plugin are usually idle workers.
func (g trialGoroutines) pending() (calls []string, stacks string) {
	all := slices.Concat(g.locking, g.waiting, g.running)
	var relevant, own []string
	for i, text := range all {
		s := parseStack(text)
		call := s.call()
		if call != "" {
			calls = append(calls, call)
		}
		if call != "" || i < len(g.locking) {
			relevant = append(relevant, text)
		} else if s.suiteFrame() >= 0 {
			own = append(own, text)
		}
	}
	if len(relevant) == 0 {
		relevant = own
	}
	slices.Sort(calls)
	return slices.Compact(calls), showStacks(relevant, all)
}

// showStacks formats the relevant stacks for a failure message. Goroutines with the same stack share one entry. If
// the environment has GOTRACEBACK=all, showStacks instead returns all stacks unabridged.
func showStacks(relevant, all []string) string {
	if os.Getenv("GOTRACEBACK") == "all" {
		return strings.Join(all, "\n\n")
	}
	var distinct []string
	count := make(map[string]int)
	for _, text := range relevant {
		s := parseStack(text).String()
		count[s]++
		if count[s] == 1 {
			distinct = append(distinct, s)
		}
	}
	var entries []string
	omitted := len(all)
	for _, s := range distinct[:min(len(distinct), maxStacks)] {
		omitted -= count[s]
		if count[s] == 1 {
			entries = append(entries, "goroutine "+s)
		} else {
			entries = append(entries, fmt.Sprintf("%d goroutines %s", count[s], s))
		}
	}
	if omitted > 0 {
		entries = append(entries, fmt.Sprintf("(%d of %d goroutines omitted; set GOTRACEBACK=all to see them)", omitted, len(all)))
	}
	return strings.Join(entries, "\n\n")
}
