package gossiptest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// savedReplays is the number of times a saved failure is replayed when the code under test is not deterministic.
const savedReplays = 5

// savedFailure is the JSON format of a failure saved in testdata/gossiptest.
type savedFailure struct {
	Test    string `json:"test"`
	Seed    uint64 `json:"seed"`
	Explore bool   `json:"explore"`
	Failure string `json:"failure"` // first line of the first failure message
	override
	// Tried lets a later test run resume an unfinished search for a minimal failure (see shrinker). It holds a hash
	// of each combination of faults and operations that did not reproduce the failure. It is nil if the search
	// finished.
	Tried []uint64 `json:"tried,omitzero"`
	// Varies is set if the code under test is not deterministic.
	Varies bool `json:"varies,omitzero"`
}

// filePrefix returns the prefix of the test's saved-failure file names: the test name, with characters that are
// special to filepath.Glob or to file systems replaced by hyphens. Two tests can share a prefix, so each file also
// records the full test name.
func (r *runner) filePrefix() string {
	return strings.Map(func(c rune) rune {
		if strings.ContainsRune(`/\:*?"<>|[]`, c) {
			return '-'
		}
		return c
	}, r.name)
}

// save writes a failure to path and reports whether it succeeded. It writes nothing if saving is disabled or
// GOSSIPTEST_SEED is set.
func (r *runner) save(path string, a attempt, d shrinkResult) bool {
	if !r.settings.save || r.settings.seedGiven {
		return false
	}
	data, err := json.MarshalIndent(savedFailure{r.name, a.seed, a.explore, firstLine(d.o.failures[0].text), d.override, d.tried, d.o.unchecked}, "", "\t")
	if err != nil || os.MkdirAll(r.dir, 0o777) != nil {
		return false
	}
	return os.WriteFile(path, append(data, '\n'), 0o666) == nil // a read-only directory is not a test failure
}

// pathFor returns the path of the file in which to save a failed run.
func (r *runner) pathFor(o outcome) string {
	return filepath.Join(r.dir, fmt.Sprintf("%s-%016x.json", r.filePrefix(), o.log.Hash()))
}

// replaySaved replays the test's saved failures. If one still fails or cannot be read, replaySaved reports it and
// returns false.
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
		a := attempt{seed: k.Seed, explore: k.Explore, replacement: &k.override}
		o := r.run(a)
		if r.t.Skipped() {
			return false
		}
		for i := 1; i < savedReplays && (k.Varies || o.mayVary()) && !o.failed(); i++ {
			o = r.run(a)
		}
		o.unchecked = o.unchecked || k.Varies
		if !o.failed() {
			what := "passes now: delete it"
			switch {
			case o.unusedFaults:
				what = "contains faults that no longer fit this test: delete it"
			case o.mayVary():
				what = fmt.Sprintf("passed %d replays: delete it if the bug is fixed", savedReplays)
			}
			r.t.Logf("gossiptest: %s %s", path, what)
			continue
		}
		still, d := "still fails", shrinkResult{override: k.override, o: o}
		switch {
		case !o.failedWith(k.Failure):
			still = fmt.Sprintf("fails differently now (the saved failure was %q)", k.Failure)
		case k.Tried != nil && r.settings.shrink:
			r.announceFailure(a, o)
			d = r.shrink(a, o, k.Tried)
			r.save(path, a, d)
		}
		if d.headline == "" && o.inputKinds() != "" {
			d.headline = "with these " + o.inputKinds() + ":"
		}
		head := fmt.Sprintf("%s %s: seed %d, trace %016x\n", path, still, k.Seed, d.o.log.Hash())
		r.failWith(r.describe(head, d, r.replayLine(""))...)
		return false
	}
	return true
}

// failedWith reports whether the run's first failure matches the given line, which is the message stored in a saved
// failure. The comparison ignores numbers and directory names; assertion libraries may begin a message with the
// path of the test file. An empty line matches any failure, because a saved file may have an empty line for a
// message that began with a newline.
func (o outcome) failedWith(line string) bool {
	known := func(text string) string { return filepath.Base(withoutNumbers(text)) }
	return line == "" || o.anyFirst(func(f failure) bool { return known(f.text) == known(line) })
}
