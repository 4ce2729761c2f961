package gossiptest

// This file gets the seed into the output of a process that exits during a run. DESIGN.md gives the reasons.

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
)

// exitNotes holds the texts that are printed if the process exits now. It is safe for concurrent use.
type exitNotes struct {
	// mu guards the following fields. It is held while writing, so that the printer receives the changes in order.
	mu      sync.Mutex
	printer io.Writer // see startExitPrinter; nil if there is none
	texts   map[*runner]string
}

// processExitNotes returns the notes that all tests of the process share. The first call must be outside a synctest bubble.
var processExitNotes = sync.OnceValue(func() *exitNotes {
	return &exitNotes{printer: startExitPrinter(), texts: make(map[*runner]string)}
})

// set replaces the text of r, or removes it if text is "".
func (n *exitNotes) set(r *runner, text string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.printer == nil || n.texts[r] == text {
		return
	}
	n.texts[r] = text
	if text == "" {
		delete(n.texts, r)
	}
	all := strings.Join(slices.Sorted(maps.Values(n.texts)), "")
	// An error means that the printer has been killed, which is no reason to fail a test.
	_, _ = io.WriteString(n.printer, strings.NewReplacer(`\`, `\\`, "\n", `\n`).Replace(all)+"\n")
}

// setExitNote arranges for the seed of a to be printed if the process exits before the next call, or before clearExitNote.
func (r *runner) setExitNote(a attempt) {
	replay := r.replayText(a)
	if a.replacement != nil { // a saved failure, which is replayed first
		replay = r.replayLine("")
	}
	processExitNotes().set(r, fmt.Sprintf("gossiptest: the process exited while %s was running with seed %d\n%s%s",
		r.name, a.seed, r.unreportedText(), replay))
}

func (r *runner) clearExitNote() { processExitNotes().set(r, "") }

// noteFailure records the failure o of the run a, which is about to be replayed, because a replay may hang or end the process.
func (r *runner) noteFailure(a attempt, o outcome) {
	text := "  It was replaying a run that had already failed (GOSSIPTEST_SHRINK=0 GOSSIPTEST_CHECK=none shows that run):\n" + o.briefFailure()
	r.unreported.Store(&text)
	r.setExitNote(a)
}

// unreportedText returns the lines about the failure that was passed to noteFailure, or "" if there is none.
func (r *runner) unreportedText() string {
	if text := r.unreported.Load(); text != nil {
		return *text
	}
	return ""
}

// logBase prints GOSSIPTEST_BASE, if that has chosen the seeds, for the cases in which no exit note is printed. Without a base, the
// next execution of the test has the same seeds.
func (r *runner) logBase() {
	r.t.Helper()
	if r.settings.base == "" || r.settings.seedGiven {
		return
	}
	text := "gossiptest: the seeds derive from GOSSIPTEST_BASE=" + os.Getenv("GOSSIPTEST_BASE")
	if processExitNotes().printer == nil {
		fmt.Fprintf(os.Stderr, "%s: %s\n", r.name, text)
		return
	}
	r.t.Log(text) // go test -v prints this immediately, so it survives the end of a whole container
}
