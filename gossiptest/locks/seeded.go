package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// seededGo is the Go release whose scheduler the patches of -seeded were verified against. Matching text is not
// enough, because another release can make a goroutine runnable in a place that the patches do not cover.
const seededGo = "go1.26"

// seededChanges returns the patches for -seeded, which include the basic ones. It returns an error if they are not
// known to work with g.
func seededChanges(g goInstallation) (map[string]change, error) {
	if !strings.HasPrefix(g.GOVERSION, seededGo+".") {
		return nil, fmt.Errorf("%s is not supported with -seeded: use %s, or a newer gossiptest/locks", g.GOVERSION, seededGo)
	}
	all := maps.Clone(changes)
	for _, set := range []map[string]change{schedulerChanges, randomChanges, diskChanges, netChanges} {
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
