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

// A bound limits the histories of a search.
type bound struct{ faults, writes int }

// bounds returns the sizes of the searches. GRAPEVINE_EXHAUSTIVE=1 selects the full size.
func bounds() []bound {
	switch {
	case os.Getenv("GRAPEVINE_EXHAUSTIVE") != "":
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
func TestStoreFaults(t *testing.T) {
	for _, b := range bounds() {
		for _, beginning := range beginnings {
			t.Run(fmt.Sprintf("faults=%d/writes=%d/after=%s", b.faults, b.writes, beginning), func(t *testing.T) {
				t.Parallel()
				s := newSearch()
				s.explore(begin(t, beginning, b), nil)
				t.Logf("%d states, %d runs, %d excused", len(s.visited), s.runs, s.excused)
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
	visited   map[uint64]bool // by state.hash
	running   map[uint64]bool // the processes whose further writes have been tried, by process.hash
	recovered map[uint64]bool // the states without faults from which a new process has recovered, by state.hash
	seed      maphash.Seed

	runs, excused int
	counts        map[string]int     // by problem
	examples      map[string][]event // the shortest history with each problem
}

func newSearch() *search {
	return &search{
		visited: map[uint64]bool{}, running: map[uint64]bool{}, recovered: map[uint64]bool{},
		seed: maphash.MakeSeed(), counts: map[string]int{}, examples: map[string][]event{},
	}
}

// begin returns the state after the given writes, with the faults and writes of b still to come.
func begin(t *testing.T, writes string, b bound) state {
	first := state{disk: disk{cells: map[string]cell{}}, promises: map[string]promise{}}
	p := newProcess(&first, new(chooser))
	p.start()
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
	if !isNew(s.visited, before.hash(s.seed)) {
		return
	}
	for c, more := new(chooser), true; more; more = c.next() {
		after := before.clone()
		p := s.run(&after, c)
		s.runs++
		history := append(history, p.store.log...)
		problems := slices.DeleteFunc(slices.Clone(p.problems), after.excuses)
		if len(problems) < len(p.problems) {
			s.excused++
		}
		s.record(problems, history)
		if len(problems) == 0 || slices.Equal(problems, []string{deletedIndex}) { // go on, to show what the deletion leads to
			s.checkRecovery(p, history)
			s.explore(after, history)
		}
	}
}

// isNew adds hash to seen, and reports whether it was not there yet.
func isNew(seen map[uint64]bool, hash uint64) bool {
	wasSeen := seen[hash]
	seen[hash] = true
	return !wasSeen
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

// excuses reports whether the comment of TestStoreFaults allows the given problem in s.
func (s state) excuses(problem string) bool {
	switch problem {
	case falseDamage:
		return s.hasVanished
	case falseAlarm: // a Get has returned a failed write that is now gone, so the node may really have lost entries
		return s.hasVanished || s.hasReverted
	case falseIntruder: // an index that returns, or a chunk that returns with its successor, looks exactly like a running process
		return s.hasGoneBack
	case leakedChunk:
		return s.hasVanished
	}
	return false
}

// run starts a process, and lets it write until it stops or crashes. It stops a process that is
// identical to an earlier one, because many orders of reads and late writes have the same result.
func (s *search) run(st *state, c *chooser) *process {
	p := newProcess(st, c)
	p.store.begin("start")
	p.store.mayDamage()
	isRunning := p.start()
	// A start that sees a key change must allow for a running process, and leaves the cleanup to the first write.
	isFlawless := isRunning && !p.store.hasFailed && len(p.store.unreadable) == 0 && !p.store.hasShownChange
	if isFlawless {
		p.check(!hasLeftovers(st.disk, true, false), leakedChunk)
	}
	for isRunning && !p.store.isCrashed && st.writesLeft > 0 {
		isFirstVisit := c.at == len(c.path) // otherwise, c is on its way to a later choice
		if isFirstVisit && len(p.problems) == 0 && !isNew(s.running, p.hash(s.seed)) {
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
	p.check(!p.store.hasDeletedIndex, deletedIndex)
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
	sum := maphash.String(seed, fmt.Sprint(s.faultsLeft, s.isFull, s.hasVanished, s.hasReverted, s.hasGoneBack, s.writesLeft))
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
