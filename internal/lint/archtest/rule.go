package archtest

import (
	"slices"
	"strings"
)

// A Rule restricts what the packages that match a pattern may import and do.
//
// Patterns are directories relative to the module root. The segment "*" matches any one segment, and a trailing "..."
// matches zero or more segments. In Module, wildcards do not match internal packages, and "./..." matches the
// directory that the rule's own pattern matched (without its "/...") and everything below it.
type Rule struct {
	Package string   // pattern of the packages that the rule applies to
	Module  []string // patterns of the packages in this module that they may import
	Libs    []string // packages of other modules that they may import, including subpackages; "*" allows all
	Std     []string // standard library packages that they may import; nil allows all
	Testing bool     // whether non-test files may import test support, such as package testing

	// Public marks packages that must use the library as a user would: not even their tests may import its
	// internal packages. They may import internal packages of their own.
	Public bool

	// Pure marks deterministic packages. They must not use goroutines, channels, the clock, global randomness or
	// map iteration order, and must not panic on bad input.
	Pure bool

	// Sealed marks packages whose exported signatures must not mention an internal type of the module.
	Sealed bool
}

// find returns the first rule whose pattern matches dir, and the directory that "./..." refers to in that rule.
func find(rules []Rule, dir string) (rule *Rule, root string) {
	for i := range rules {
		if match(rules[i].Package, dir) {
			pattern := strings.TrimSuffix(rules[i].Package, "/...")
			n := strings.Count(pattern, "/") + 1
			return &rules[i], strings.Join(strings.Split(dir, "/")[:n], "/")
		}
	}
	return nil, ""
}

// allowed reports whether a package that r applies to may import the package in dir. The argument root is the
// directory that "./..." refers to, as returned by the function find.
func (r *Rule) allowed(root, dir string) bool {
	return slices.ContainsFunc(r.Module, func(pattern string) bool {
		if pattern == "./..." {
			return match(root+"/...", dir)
		}
		return match(pattern, dir) && (!internal(dir) || internal(pattern))
	})
}

// match reports whether pattern matches dir.
func match(pattern, dir string) bool {
	want, have := strings.Split(pattern, "/"), strings.Split(dir, "/")
	for i, segment := range want {
		switch {
		case segment == "...":
			return true
		case i >= len(have) || segment != "*" && segment != have[i]:
			return false
		}
	}
	return len(want) == len(have)
}

// internal reports whether path has a segment "internal".
func internal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

// ownsInternal reports whether dir is an internal package of the same program as importer. For example, examples/a
// owns examples/a/internal/x. No program owns the module's top-level internal directory.
func ownsInternal(importer, dir string) bool {
	owner, _, nested := strings.Cut(dir+"/", "/internal/")
	return nested && !internal(owner) && below(importer, []string{owner})
}

// below reports whether the import path is one of roots or a subpackage of one. The root "*" matches every path.
func below(path string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool {
		return root == "*" || path == root || strings.HasPrefix(path, root+"/")
	})
}

// testSupport lists the packages that only tests and the test kit may import.
var testSupport = []string{
	"testing",
	"net/http/httptest",
	"github.com/golang/mock",
	"github.com/google/go-cmp",
}
