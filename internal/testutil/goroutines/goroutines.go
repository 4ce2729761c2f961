// Package goroutines reads the stacks of goroutines.
package goroutines

import (
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
)

// All returns the stacks of all goroutines, the calling one first.
func All() []string {
	for size := 1<<16 + 1<<11*runtime.NumGoroutine(); ; size *= 2 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return strings.Split(strings.TrimSpace(string(buf[:n])), "\n\n")
		}
	}
}

// Stack returns the stack of the goroutine with an ID, "" if it has ended.
func Stack(id string) string {
	for _, g := range All() {
		if strings.HasPrefix(g, "goroutine "+id+" ") {
			return g
		}
	}
	return ""
}

// ID returns the ID of the calling goroutine.
func ID() string {
	var buf [32]byte
	fields := strings.Fields(string(buf[:runtime.Stack(buf[:], false)]))
	return fields[1]
}

// Own returns the beginning of the stack of the calling goroutine.
func Own() string {
	buf := make([]byte, 1<<10)
	return string(buf[:runtime.Stack(buf, false)])
}

// Bubble returns the number of the bubble in a stack, "" if there is none.
func Bubble(stack string) string {
	head, _, _ := strings.Cut(stack, "\n")
	_, rest, _ := strings.Cut(head, "synctest bubble ")
	return rest[:len(rest)-len(strings.TrimLeft(rest, "0123456789"))]
}

// Functions returns the functions in a stack without their arguments.
func Functions(stack string) string {
	var b strings.Builder
	_, calls, _ := strings.Cut(stack, "\n")
	for line := range strings.Lines(calls) {
		if !strings.HasPrefix(line, "\t") {
			name, _, _ := strings.Cut(line, "(0x")
			name, _, _ = strings.Cut(name, " in goroutine ")
			b.WriteString(name + "\n")
		}
	}
	return b.String()
}

// Package returns the package of TopFunction, "" if there is none.
func Package(stack string) string {
	pkg, _ := TopFunction(stack)
	return strings.ReplaceAll(pkg, "%2e", ".")
}

// TopFunction returns the package and name of the topmost function in a stack that belongs neither to the
// standard library nor to this module, except for its tests. They are "" if there is none.
func TopFunction(stack string) (pkg, name string) {
	lines := strings.Split(stack, "\n")
	for i, line := range lines[:len(lines)-1] {
		if strings.HasPrefix(line, "created by") {
			break
		}
		start := strings.LastIndexByte(line, '/') + 1
		dir := line[:start]
		last, function, ok := strings.Cut(line[start:], ".")
		pkg := dir + last
		ours := strings.HasPrefix(dir, "github.com/grapevine-go/grapevine/") && !strings.HasSuffix(pkg, "_test")
		if !ok || ours || !strings.HasPrefix(lines[i+1], "\t") || isStandard(pkg, lines[i+1][1:]) {
			continue
		}
		if strings.Trim(last, "0123456789") == "v" { // a major version
			last = filepath.Base(dir)
		}
		return pkg, last + "." + function[:max(strings.LastIndexByte(function, '('), 0)]
	}
	return "", ""
}

// isStandard reports whether a package with this file belongs to the standard library. If the program was
// built with -trimpath, it takes any package without a domain for one.
func isStandard(pkg, file string) bool {
	domain, _, _ := strings.Cut(pkg, "/")
	gc := runtime.FuncForPC(reflect.ValueOf(runtime.GC).Pointer())
	known, _ := gc.FileLine(gc.Entry())
	return !strings.Contains(domain, ".") && strings.HasPrefix(file, known[:strings.LastIndex(known, "runtime/")])
}
