package main

import (
	"fmt"
	"go/version"
	"maps"
	"slices"
	"strings"
)

// releases lists the Go releases that -seeded supports, with the patches that differ between them. Matching text is
// not enough to support a release, because it can make a goroutine runnable in a place that the patches do not cover.
// gossiptest/DESIGN.md describes how to add one.
var releases = map[string]map[string]change{
	"go1.27": {
		"hash/maphash/maphash.go":              {edits: nameEdits},
		"internal/runtime/maps/runtime_alg.go": {edits: hashKeyEdits, add: mixCode},
	},
}

// release returns the major release of g, such as "go1.27", or "" if its version is not valid.
func (g goInstallation) release() string {
	v, _, _ := strings.Cut(g.GOVERSION, " ") // experiments or a vendor's name may follow
	return version.Lang(v)
}

// seededChanges returns the patches for -seeded, which include the basic ones. It returns an error if they are not
// known to work with g.
func seededChanges(g goInstallation) (map[string]change, error) {
	specific, ok := releases[g.release()]
	if !ok {
		known := strings.Join(slices.Sorted(maps.Keys(releases)), " or ")
		return nil, fmt.Errorf("%s is not supported with -seeded: use %s, or a newer gossiptest/locks", g.GOVERSION, known)
	}
	all := maps.Clone(changes)
	for _, set := range []map[string]change{schedulerChanges, processChanges, clockChanges, randomChanges, diskChanges, netChanges, specific} {
		for path, c := range set {
			all[path] = change{slices.Concat(all[path].edits, c.edits), all[path].add + c.add}
		}
	}
	// The number of iterations of a spin loop depends on real time, so the loop must not affect the schedule.
	mutex := all["internal/sync/mutex.go"]
	mutex.add = strings.ReplaceAll(mutex.add, "runtime.Gosched()", "runtime.SeededSpin()")
	all["internal/sync/mutex.go"] = mutex
	return all, nil
}

// after returns an edit that inserts text after old.
func after(old, text string) edit { return edit{old, old + text} }

// before returns an edit that inserts text before old.
func before(old, text string) edit { return edit{old, text + old} }
