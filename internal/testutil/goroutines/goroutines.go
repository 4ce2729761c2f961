// Package goroutines captures and parses goroutine stack traces.
package goroutines

import (
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
)

// All returns the stack traces of all goroutines, starting with the calling goroutine.
func All() []string {
	for size := 1<<16 + 1<<11*runtime.NumGoroutine(); ; size *= 2 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return strings.Split(strings.TrimSpace(string(buf[:n])), "\n\n")
		}
	}
}

// Stack returns the stack trace of the goroutine with the given ID, or "" if that goroutine has exited.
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

// Own returns the first kilobyte of the calling goroutine's stack trace.
func Own() string {
	buf := make([]byte, 1<<10)
	return string(buf[:runtime.Stack(buf, false)])
}

// Bubble returns the number of the synctest bubble named in a stack trace, or "" if the goroutine is not in a
// bubble.
func Bubble(stack string) string {
	head, _, _ := strings.Cut(stack, "\n")
	_, rest, _ := strings.Cut(head, "synctest bubble ")
	return rest[:len(rest)-len(strings.TrimLeft(rest, "0123456789"))]
}

// Functions returns the function names in a stack trace, one per line, without arguments or file positions.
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

// Package returns the import path of the function that [TopFunction] finds, or "" if it finds no function.
func Package(stack string) string {
	pkg, _ := TopFunction(stack)
	return strings.ReplaceAll(pkg, "%2e", ".")
}

// TopFunction returns the package and name of the innermost user function in a stack trace. It skips the standard
// library and this module, except for the module's external test packages. It returns empty strings if no function
// remains.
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
		if !ok || ours || !strings.HasPrefix(lines[i+1], "\t") || IsStandard(pkg, lines[i+1][1:]) {
			continue
		}
		if strings.Trim(last, "0123456789") == "v" { // the last path element is a major version suffix, such as v2
			last = filepath.Base(dir)
		}
		return pkg, last + "." + function[:max(strings.LastIndexByte(function, '('), 0)]
	}
	return "", ""
}

// IsLibrary reports whether a function, which is defined in the given file, is part of Grapevine, and not of a test, an
// example or another module. The arguments are two consecutive lines of a stack trace.
func IsLibrary(function, file string) bool {
	rest, ok := strings.CutPrefix(function, "github.com/grapevine-go/grapevine")
	return ok && strings.IndexAny(rest, "/.") == 0 && !strings.HasPrefix(rest, "/examples/") &&
		!strings.Contains(rest, "/testdata/") && !strings.Contains(file, "_test.go:")
}

// IsStandard reports whether pkg, whose source includes the given file, is part of the standard library. In a
// program built with -trimpath, it treats every import path without a domain name as standard.
func IsStandard(pkg, file string) bool {
	domain, _, _ := strings.Cut(pkg, "/")
	gc := runtime.FuncForPC(reflect.ValueOf(runtime.GC).Pointer())
	known, _ := gc.FileLine(gc.Entry())
	return !strings.Contains(domain, ".") && strings.HasPrefix(file, known[:strings.LastIndex(known, "runtime/")])
}
