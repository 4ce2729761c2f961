package infodb_test

import (
	"encoding/json"
	"fmt"
	"hash/maphash"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// current stands for the code in this directory where a release's number is expected.
const current = 0

// A bound limits the histories of a search.
type bound struct{ faults, writes int }

// bounds returns the sizes of the searches. GRAPEVINE_EXHAUSTIVE=1 selects the full size.
func bounds(isMixed bool) []bound {
	isFull := os.Getenv("GRAPEVINE_EXHAUSTIVE") != ""
	switch {
	case isFull && isMixed:
		return []bound{{3, 2}, {1, 3}}
	case isFull:
		return []bound{{3, 2}, {2, 3}, {1, 4}}
	case testing.Short():
		return []bound{{1, 2}, {2, 1}}
	}
	return []bound{{1, 3}, {2, 2}}
}

// beginnings are the writes, without faults, that precede each history. They leave an empty store, a tail that the next
// append merges, an index that the next chunk outgrows, and data of several chunks.
var beginnings = []string{"", "aaa", "aa", "l"}

// TestStoreFaults tries every history of a few writes and any number of restarts, with every placement of a few faults:
// a crash or a failure at any Put or Delete, which may then take effect late; a store that is full for a while; a key that
// is unreadable during one start or Write; and a damaged copy of the index.
//
// It checks every start and Write for the problems that search_process_test.go lists. If a Get has returned the result of a
// failed write, and that result vanishes again, it excuses a false report of damage, loss or another process, and a
// leftover chunk. storage.Store states those limits.
// It never excuses a lost entry, or one that returns. Every state must also pass checkRecovery.
func TestStoreFaults(t *testing.T) { searchAll(t, []int{current}, nil) }

// TestStoreFaultsAcrossReleases is like TestStoreFaults, but an earlier release runs the first or the last processes. These
// releases have faults of their own, so the search leaves out:
//   - an upgrade of a store that the release itself could no longer read correctly;
//   - faults after a rollback, and damaged indexes;
//   - failed writes that are still pending after release 9 has started.
//
// It also excuses what no start can foresee, because those releases do not keep the invariants:
//   - a false report of damage, if a pending write of a chunk may leave a gap. At an upgrade, that is a Delete, or a Put after
//     a missing chunk. At a rollback, it is any write;
//   - a false report of another process during the recovery, if an interrupted cleanup of the release has left chunks after a gap above
//     the index. Once an append has closed the gap, they look exactly like those of a running process, so the node takes the store over.
//     TestChunksAfterGap in package persisttest checks that this loses nothing;
//   - a false report of loss during the recovery, if the first index of the release was pending at the upgrade. The node may see it, and
//     then a shorter one that an earlier process of the current code has left pending. It rewrites the log;
//   - a deleted entry that returns, if a Delete of release 9 was pending at the upgrade, and the primary index is then unreadable;
//   - an entry that is lost or returns, if release 10 has left a pending index that ends too early, and a failed write also vanishes.
func TestStoreFaultsAcrossReleases(t *testing.T) {
	if len(released()) == 0 {
		t.Skip("needs the code of earlier releases; run .ci/released/stores")
	}
	t.Run("finds the faults of release 10", func(t *testing.T) {
		s := newSearch(nil)
		s.code[current] = s.code[10]
		s.explore(s.begin(t, "aa", bound{faults: 2, writes: 1}), nil)
		t.Logf("%d runs: %v", s.runs, s.counts)
		if s.counts[deletedIndex] == 0 || s.counts[lostEntry] == 0 {
			t.Error("want a deleted index and a lost entry")
		}
	})
	releases := slices.Sorted(maps.Keys(released()))
	t.Run("upgrade", func(t *testing.T) { searchAll(t, releases, nil) })
	t.Run("rollback", func(t *testing.T) { searchAll(t, []int{current}, releases) })
}

// searchAll searches the histories that begin with any release in from, continue with the current code, and may end with any release
// in to. One search covers all of those releases, because their histories have most states in common.
func searchAll(t *testing.T, from, to []int) {
	for _, b := range bounds(from[0] != current || to != nil) {
		for _, beginning := range beginnings {
			t.Run(fmt.Sprintf("faults=%d/writes=%d/after=%s", b.faults, b.writes, beginning), func(t *testing.T) {
				t.Parallel()
				s := newSearch(to)
				for _, s.from = range from {
					s.explore(s.begin(t, beginning, b), nil)
				}
				t.Logf("%d states, %d runs, %d excused, %d states left out", len(s.visited), s.runs, s.excused, s.leftOut)
				for _, problem := range slices.Sorted(maps.Keys(s.counts)) {
					var lines strings.Builder
					for _, e := range s.examples[problem] {
						fmt.Fprintln(&lines, e)
					}
					t.Errorf("in %d runs, %s. For example:\n%s", s.counts[problem], problem, &lines)
				}
			})
		}
	}
}

// A search visits every state that a store can have between two processes. A run is the life of one process.
type search struct {
	from      int   // the release with which the current history has begun
	to        []int // the releases with which it may end
	code      map[int]startFunc
	visited   map[uint64]bool // by state.hash
	running   map[uint64]bool // the processes whose further writes have been tried, by process.hash
	recovered map[uint64]bool // the states without faults from which a new process has recovered, by state.hash
	seed      maphash.Seed

	runs, excused, leftOut int
	counts                 map[string]int     // by problem
	examples               map[string][]event // the shortest history with each problem
}

func newSearch(to []int) *search {
	s := &search{to: to, code: map[int]startFunc{current: startCurrent},
		visited: map[uint64]bool{}, running: map[uint64]bool{}, recovered: map[uint64]bool{},
		seed: maphash.MakeSeed(), counts: map[string]int{}, examples: map[string][]event{}}
	maps.Copy(s.code, released())
	return s
}

// begin returns the state after the given writes, with the faults and writes of b still to come.
func (s *search) begin(t *testing.T, writes string, b bound) state {
	first := state{disk: disk{cells: map[string]cell{}}, promises: map[string]promise{}, release: s.from}
	p := newProcess(&first, new(chooser))
	p.start(s.code[s.from])
	for _, kind := range writes {
		p.write(kind)
	}
	if len(p.problems) > 0 {
		t.Fatalf("without any fault: %q", p.problems)
	}
	first.faultsLeft, first.writesLeft = b.faults, b.writes
	return first
}

// explore tries every run that can follow before, and explores the states that they leave. history has led to before.
func (s *search) explore(before state, history []event) {
	if !s.isNew(s.visited, before.hash(s.seed)) {
		return
	}
	isBeforeUpgrade := before.release != current && before.release == s.from
	next := before
	hasPut, hasDelete := before.pendingChunks()
	switch {
	case isBeforeUpgrade && !s.isIntact(before):
		s.leftOut++
		return
	case isBeforeUpgrade:
		next.release, next.mayGetGap, next.hasOrphans = current, hasDelete, before.mayHaveOrphans()
		primary := before.cells[primaryKey]
		next.hasLateFirst = primary.value == "" && slices.ContainsFunc(primary.pending, isIndex)
		if s.from == 10 {
			next.mayGetGap, next.mayShrink = hasDelete || before.hasPutAfterGap(), before.hasShorterIndex()
		}
		s.explore(next, history)
	case before.release == current:
		next.mayGetGap, next.faultsLeft, next.isFull = hasPut || hasDelete, 0, false
		for _, next.release = range s.to {
			s.explore(next, history)
		}
	}

	for c, more := new(chooser), true; more; more = c.next() {
		after := before.clone()
		p := s.run(&after, c, true)
		s.runs++
		history := append(history, p.store.log...)
		problems := slices.DeleteFunc(slices.Clone(p.problems), after.excuses)
		if len(problems) < len(p.problems) {
			s.excused++
		}
		if !isBeforeUpgrade {
			s.record(problems, history)
		}
		if len(problems) == 0 || slices.Equal(problems, []string{deletedIndex}) { // go on, to show what the deletion leads to
			s.checkRecovery(p, history)
			s.explore(after, history)
		}
	}
}

// isNew adds hash to seen, and reports whether it was not there yet.
func (s *search) isNew(seen map[uint64]bool, hash uint64) bool {
	wasSeen := seen[s.keyOf(hash)]
	seen[s.keyOf(hash)] = true
	return !wasSeen
}

// keyOf returns the key for a hash in the maps of s.
func (s *search) keyOf(hash uint64) uint64 {
	if s.from == 9 {
		return hash + 1 // run treats the histories of this release differently
	}
	return hash
}

// record counts the problems of the last run of history.
func (s *search) record(problems []string, history []event) {
	for _, problem := range problems {
		s.counts[problem]++
		if known := s.examples[problem]; known == nil || len(history) < len(known) {
			s.examples[problem] = slices.Clone(history)
		}
	}
}

// excuses reports whether the comments of the tests allow the given problem in s.
func (s state) excuses(problem string) bool {
	switch problem {
	case falseDamage:
		return s.hasVanished || s.mayGetGap
	case falseAlarm: // a Get has returned a failed write that is now gone, so the node may really have lost entries
		return s.hasVanished || s.mayGetGap || s.hasReverted
	case falseIntruder: // an index that returns, or a chunk that returns with its successor, looks exactly like a running process
		return s.hasGoneBack
	case leakedChunk:
		return s.hasVanished
	case returnedEntry:
		return s.mayUseDoomed || s.mayShrink && s.hasVanished
	case lostEntry:
		return s.mayShrink && s.hasVanished
	}
	return false
}

// isIntact reports whether the release of st can read the store correctly, given no further faults.
func (s *search) isIntact(st state) bool {
	st.faultsLeft, st.writesLeft, st.isFull = 0, 0, false
	for c, more := new(chooser), true; more; more = c.next() {
		after := st.clone()
		if len(s.run(&after, c, false).problems) > 0 {
			return false
		}
	}
	return true
}

// run starts a process, and lets it write until it stops or crashes. With prunes, it stops a process that is
// identical to an earlier one, because many orders of reads and late writes have the same result.
func (s *search) run(st *state, c *chooser, prunes bool) *process {
	p := newProcess(st, c)
	p.isUnmixed = s.from == current && s.to == nil
	if st.release == current {
		p.store.begin("start")
	} else {
		p.store.begin(fmt.Sprint("start of release ", st.release))
	}
	if p.isUnmixed {
		p.store.mayDamage()
	}
	if st.release == 9 {
		p.store.settle()
	}
	isRunning := p.start(s.code[st.release])
	if s.from == 9 && st.mayGetGap && slices.Contains(p.store.unreadable, primaryKey) {
		st.mayUseDoomed = true
	}
	// A start that sees a key change must allow for a running process, and leaves the cleanup to the first write.
	isFlawless := isRunning && !p.store.hasFailed && len(p.store.unreadable) == 0 && !p.store.hasShownChange
	if isFlawless && p.isUnmixed {
		p.check(!hasLeftovers(st.disk, true, false), leakedChunk)
	}
	for isRunning && !p.store.isCrashed && st.writesLeft > 0 {
		isFirstVisit := c.at == len(c.path) // otherwise, c is on its way to a later choice
		if prunes && isFirstVisit && len(p.problems) == 0 && !s.isNew(s.running, p.hash(s.seed)) {
			break
		}
		kind := []rune{0, appendSmall, appendLarge, rewriteAll, appendLast}[c.choose(5)]
		if kind == 0 {
			break
		}
		st.writesLeft--
		p.write(kind)
		isRunning = kind != appendLast
	}
	p.check(st.release != current || !p.store.hasDeletedIndex, deletedIndex)
	return p
}

// hasLeftovers reports whether d is certain to hold a chunk below or above the range of its primary index, as the arguments select. A
// start must leave the chunks above the range alone, because they may be those of a running process.
func hasLeftovers(d disk, below, above bool) bool {
	var index struct{ First, Next int }
	if primary := d.cells[primaryKey]; len(primary.pending) > 0 || json.Unmarshal([]byte(primary.value), &index) != nil {
		return false
	}
	for key, c := range d.cells {
		n, err := strconv.Atoi(strings.TrimPrefix(key, primaryKey+"."))
		isCertain := err == nil && c.value != "" && len(c.pending) == 0
		if isCertain && (below && n < index.First || above && n >= index.Next) {
			return true
		}
	}
	return false
}

// hash identifies s. It is a sum, so it does not depend on the order of the maps.
func (s state) hash(seed maphash.Seed) uint64 {
	sum := maphash.String(seed, fmt.Sprint(s.faultsLeft, s.isFull, s.mayGetGap, s.mayUseDoomed, s.mayShrink, s.hasVanished, s.hasReverted,
		s.hasGoneBack, s.hasOrphans, s.hasLateFirst, s.writesLeft, s.release))
	for key, c := range s.cells {
		if c.value == "" && len(c.pending) == 0 {
			continue
		}
		var h maphash.Hash
		h.SetSeed(seed)
		maphash.WriteComparable(&h, c.seen)
		for _, text := range append([]string{key, c.value}, c.pending...) {
			maphash.WriteComparable(&h, maphash.String(seed, text))
		}
		sum += h.Sum64()
	}
	for key, p := range s.promises {
		sum += maphash.Comparable(seed, struct {
			string
			promise
		}{key, p})
	}
	return sum
}
