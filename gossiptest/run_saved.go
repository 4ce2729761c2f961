package gossiptest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// triesOfSaved is how often a saved failure is tried if the code does not repeat itself.
const savedReplays = 5

// savedFailure is the JSON form of a saved failure.
type savedFailure struct {
	Test    string `json:"test"`
	Seed    uint64 `json:"seed"`
	Explore bool   `json:"explore"`
	Failure string `json:"failure"` // first line of the first failure
	override
	Tried  []uint64 `json:"tried,omitzero"`  // what the search for fewer faults and operations has tried; nil: it is complete
	Varies bool     `json:"varies,omitzero"` // the code does not repeat itself
}

// filePrefix returns the prefix of the names of the test's files. It contains no characters that are
// special in filepath.Glob or in file systems. The contents of the files distinguish tests whose
// names differ only in such characters.
func (r *runner) filePrefix() string {
	return strings.Map(func(c rune) rune {
		if strings.ContainsRune(`/\:*?"<>|[]`, c) {
			return '-'
		}
		return c
	}, r.name)
}

// save saves a failure at a path, and returns whether it has.
func (r *runner) save(path string, a attempt, d shrinkResult) bool {
	if !r.settings.save || r.settings.seedGiven {
		return false
	}
	data, err := json.MarshalIndent(savedFailure{r.name, a.seed, a.explore, firstLine(d.o.failures[0].text), d.override, d.tried, d.o.unchecked}, "", "\t")
	if err != nil || os.MkdirAll(r.dir, 0o777) != nil {
		return false
	}
	return os.WriteFile(path, append(data, '\n'), 0o666) == nil // false if the directory is not writable
}

// pathFor returns the path of the file for a failure.
func (r *runner) pathFor(o outcome) string {
	return filepath.Join(r.dir, fmt.Sprintf("%s-%016x.json", r.filePrefix(), o.log.Hash()))
}

// replaySaved replays the saved failures. It returns false if one still fails.
func (r *runner) replaySaved() bool {
	r.t.Helper()
	if r.settings.seedGiven {
		return true
	}
	paths, _ := filepath.Glob(filepath.Join(r.dir, r.filePrefix()+"-*.json"))
	slices.Sort(paths)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		var k savedFailure
		if err == nil {
			err = json.Unmarshal(data, &k)
		}
		if err != nil {
			r.fail(fmt.Sprintf("gossiptest: %s: %v", path, err))
			return false
		}
		if k.Test != r.name {
			continue
		}
		a := attempt{k.Seed, k.Explore, &k.override, nil}
		o := r.run(a)
		for i := 1; i < savedReplays && (k.Varies || o.mayVary()) && !o.failed(); i++ {
			o = r.run(a)
		}
		o.unchecked = o.unchecked || k.Varies
		if !o.failed() {
			what := "passes: delete it"
			switch {
			case o.unusedFaults:
				what = "contains faults that no longer fit this test: delete it"
			case o.mayVary():
				what = fmt.Sprintf("passes %d times: delete it if the bug is fixed", savedReplays)
			}
			r.t.Logf("gossiptest: %s %s", path, what)
			continue
		}
		still, d := "still fails", shrinkResult{override: k.override, o: o}
		switch {
		case !o.failedWith(k.Failure):
			still = fmt.Sprintf("fails differently than when it was saved, with %q", k.Failure)
		case k.Tried != nil && r.settings.shrink:
			d = r.shrink(a, o, k.Tried)
			r.save(path, a, d)
		}
		if d.headline == "" && o.inputKinds() != "" {
			d.headline = "with these " + o.inputKinds() + ":"
		}
		r.fail(fmt.Sprintf("%s %s: seed %d, trace %016x\n%s  replay: go test %s-run '%s' .\n%s", path, still, k.Seed, d.o.log.Hash(),
			r.describe(d), tags(), pattern(r.name), r.diagramText(d.o)))
		return false
	}
	return true
}

// failedWith reports whether the line is the first failure, apart from numbers. Failures at the same
// instant may come in any order. It ignores folders, since assertion libraries may begin with the path
// of the test. Older files have an empty line for texts that begin with a line break.
func (o outcome) failedWith(line string) bool {
	known := func(text string) string { return filepath.Base(withoutNumbers(text)) }
	return line == "" || o.anyFirst(func(f failure) bool { return known(f.text) == known(line) })
}
