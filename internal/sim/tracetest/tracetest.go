// Package tracetest compares simulations with recorded traces, to show that a
// refactoring has not changed the behavior of the core.
//
// A trace file has one line for each run: its name, its number of steps, and the
// running hash at evenly spaced checkpoints. That narrows a difference down to a
// range of steps. To find the exact step, run the test with -trace-steps=DIR
// twice: first on a commit where it passes, which saves every step in DIR, and
// then on the commit where it fails.
//
// After an intended change of behavior, run the test with -rewrite-traces.
package tracetest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/sim/tracehash"
)

var (
	rewrite  = flag.Bool("rewrite-traces", false, "record the traces of TestTracesAreRecorded again")
	stepsDir = flag.String("trace-steps", "", "`directory` in which TestTracesAreRecorded saves the steps of passing runs, to compare failing runs with")
)

const (
	checkpoints = 12 // hashes recorded for each run
	maxFailures = 3  // Check stops after this many runs have failed
)

// A Run is a deterministic simulation that passes each step to [tracehash.Step].
type Run struct {
	Name string // unique in its file, without spaces
	Do   func(t *testing.T)
}

// Check executes every n-th run as a subtest and compares it with its line in
// file. The calling test must not be parallel.
func Check(t *testing.T, file string, runs []Run, n int) {
	text, err := os.ReadFile(file)
	if err != nil && !*rewrite {
		t.Fatal(err)
	}
	recorded := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, trace, _ := strings.Cut(strings.TrimSpace(line), " ")
		recorded[name] = trace
	}
	failures := 0
	for i := 0; i < len(runs) && failures < maxFailures; i += n {
		run := runs[i]
		if !t.Run(run.Name, func(t *testing.T) {
			got := record(t, run)
			if *rewrite {
				recorded[run.Name] = got.summary()
			}
			compare(t, got, recorded[run.Name], filepath.Join(*stepsDir, run.Name))
		}) {
			failures++
		}
	}
	if *rewrite {
		text = nil
		for _, run := range runs {
			text = fmt.Appendln(text, run.Name, recorded[run.Name])
		}
		if err := os.WriteFile(file, text, 0o666); err != nil {
			t.Fatal(err)
		}
	}
}

// record executes a run and returns its steps.
func record(t *testing.T, run Run) (steps trace) {
	var sum uint64
	tracehash.OnStep = func(node int, hash uint64, now core.Now, in *core.Input, out *core.Outputs) {
		sum = simnet.Hash(sum, uint64(node), hash)
		steps = append(steps, step{sum, now.Mono, out.Next, int32(node), in.Link, in.Kind, in.More,
			uint16(len(out.Sends)), uint16(len(out.Dials)), uint16(len(out.Closes)), uint16(len(out.Changes)), uint16(len(out.Events))})
	}
	defer func() { tracehash.OnStep = nil }()
	run.Do(t)
	return steps
}

// compare fails the test if got differs from the recorded summary. stepsFile is
// the file for this run under -trace-steps.
func compare(t *testing.T, got trace, recorded, stepsFile string) {
	switch {
	case recorded == "":
		t.Error("no trace is recorded for this run; use -rewrite-traces")
	case got.summary() != recorded:
		if saved, err := os.ReadFile(stepsFile); *stepsDir != "" && err == nil {
			t.Error(got.firstDifference(strings.Split(string(saved), "\n")))
			return
		}
		t.Errorf("%s\nTo find the exact step, run go test -run '%s$' -trace-steps=DIR on a commit that passes, and then on this one."+
			"\nIf the change is intended, use -rewrite-traces.", got.differingRange(recorded), t.Name())
	case *stepsDir != "":
		var text []byte
		for i := range got {
			text = fmt.Appendln(text, got.describe(i))
		}
		if err := os.MkdirAll(*stepsDir, 0o777); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(stepsFile, text, 0o666); err != nil {
			t.Fatal(err)
		}
	}
}

// step summarizes one input of a core and the resulting outputs.
type step struct {
	sum                                   uint64 // running hash of the run, including this step
	at, next                              int64  // monotonic time of the step, and of the next deadline
	node                                  int32
	link                                  core.LinkID
	kind                                  core.Kind
	more                                  bool
	sends, dials, closes, changes, events uint16
}

var inputNames = map[core.Kind]string{
	core.InStart: "start", core.InPersisted: "persisted", core.InDeadline: "deadline", core.InDialed: "dialed",
	core.InDialFailed: "dial failed", core.InAccepted: "accepted", core.InFrame: "frame", core.InBadFrame: "bad frame",
	core.InSent: "sent", core.InDown: "link down", core.InResolved: "resolved", core.InCommand: "command",
	core.InResume: "resume", core.InLinked: "linked",
}

// trace holds the steps of all nodes of a run, in order.
type trace []step

// describe returns one line of text for step i, counted from 0.
func (tr trace) describe(i int) string {
	if i >= len(tr) {
		return ""
	}
	s := tr[i]
	return fmt.Sprintf("step %d at %v, node %d: %s (link %d, more %t) -> %d sends, %d dials, %d closes, %d changes, %d events, next %v, hash %08x",
		i+1, time.Duration(s.at), s.node, inputNames[s.kind], s.link, s.more,
		s.sends, s.dials, s.closes, s.changes, s.events, time.Duration(s.next), uint32(s.sum))
}

// checkpoint returns how many steps precede the k-th checkpoint in a run of n steps. The checkpoints are evenly
// spaced and numbered from 1.
func checkpoint(k, n int) int { return (k*n + checkpoints - 1) / checkpoints }

// hashes returns the hashes at the checkpoints of a run of n steps. Only the
// last hash has to detect every difference, so the others are shortened.
func (tr trace) hashes(n int) (list []string) {
	for k := 1; k <= checkpoints; k++ {
		switch i := checkpoint(k, n) - 1; {
		case i < 0 || i >= len(tr):
			list = append(list, "-")
		case k < checkpoints:
			list = append(list, fmt.Sprintf("%03x", tr[i].sum&0xfff))
		default:
			list = append(list, fmt.Sprintf("%016x", tr[i].sum))
		}
	}
	return list
}

// summary returns the trace in the form in which it is recorded.
func (tr trace) summary() string {
	return fmt.Sprint(len(tr), " ", strings.Join(tr.hashes(len(tr)), " "))
}

// differingRange describes the last checkpoint at which the trace matches a
// recorded summary.
func (tr trace) differingRange(recorded string) string {
	var n int
	_, _ = fmt.Sscan(recorded, &n) // if the line is damaged, n stays 0 and no checkpoint matches
	got, want := tr.hashes(n), strings.Fields(recorded)[1:]
	k := 0
	for k < min(len(got), len(want)) && got[k] == want[k] {
		k++
	}
	from := checkpoint(k, n)
	return fmt.Sprintf("the first difference is in steps %d to %d (the run has %d steps, the recording %d), which begin with\n  %s",
		from+1, max(checkpoint(min(k+1, checkpoints), n), from+1), len(tr), n, orEnd(tr.describe(from)))
}

// firstDifference describes the first step that differs from the saved lines.
func (tr trace) firstDifference(saved []string) string {
	for i, want := range saved {
		if got := tr.describe(i); got != want {
			return fmt.Sprintf("first difference:\n   got %s\n  want %s", orEnd(got), orEnd(want))
		}
	}
	return "the run matches the steps under -trace-steps, but not the recorded trace"
}

func orEnd(step string) string {
	if step == "" {
		return "the end of the run"
	}
	return step
}
