package simhost

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// Log records all steps of a World in order: enough of each to compare two runs, and the names of tasks.
type Log struct {
	steps []step
	hash  uint64
	races map[int]bool // see markRace
	count atomic.Int64 // len(steps), for concurrent readers
}

// step is an event, and what it caused.
type step struct {
	simnet.Event
	name  string // of its task; "" if it has none
	cores uint64 // hash of what the cores did
	raced bool   // it executes a post whose position the Go scheduler may have decided
}

func (l *Log) record(h simnet.Event) {
	l.hash = simnet.Mix(simnet.Mix(simnet.Mix(simnet.Mix(l.hash, uint64(h.At)), h.Key[0]), h.Key[1]), h.Sum)
	l.steps = append(l.steps, step{Event: h})
	l.count.Store(int64(len(l.steps)))
}

func (l *Log) nameStep(name string) { l.steps[len(l.steps)-1].name = name }

// markRace records that several goroutines have posted to one node after the given number of steps.
func (l *Log) markRace(steps int) {
	if l.races == nil {
		l.races = make(map[int]bool)
	}
	l.races[steps] = true
}

// namePost describes the current step, which executes a post that was called after the given number of steps.
func (l *Log) namePost(name string, steps int) {
	s := &l.steps[len(l.steps)-1]
	s.name, s.raced = name, l.races[steps]
}

// addCoreHash adds the hash of one input and output of a core to the current step.
func (l *Log) addCoreHash(hash uint64) {
	l.hash = simnet.Mix(l.hash, hash)
	if n := len(l.steps); n > 0 {
		l.steps[n-1].cores = simnet.Mix(l.steps[n-1].cores, hash)
	}
}

// Hash returns a hash of all steps.
func (l *Log) Hash() uint64 { return l.hash }

// Steps is Len for concurrent use.
func (l *Log) Steps() int { return int(l.count.Load()) }

// Len returns the number of steps.
func (l *Log) Len() int { return len(l.steps) }

// Diff describes the first step in which two runs differ. It returns "" if there is none.
func (l *Log) Diff(m *Log) string {
	for i := range max(len(l.steps), len(m.steps)) {
		a, b := l.describe(i), m.describe(i)
		if a != b {
			return fmt.Sprintf("step %d was %s in the first run, and %s in the second", i+1, a, b)
		}
		how := ""
		switch s, t := l.steps[i], m.steps[i]; {
		case s.Sum != t.Sum:
			how = "the frame has different bytes in the second run"
		case s.Event != t.Event:
			how = "the second run has another event of this kind"
		case s.cores != t.cores:
			how = "a node behaved differently in the second run"
		default:
			continue
		}
		return fmt.Sprintf("step %d, %s: %s", i+1, a, how)
	}
	return ""
}

// DiffersByRace reports whether the first step in which two runs differ executes one of several calls that
// different goroutines made to one node during a single step. The Go scheduler may have ordered those calls.
func (l *Log) DiffersByRace(m *Log) bool {
	for i := range min(len(l.steps), len(m.steps)) {
		if s, t := l.steps[i], m.steps[i]; s != t {
			return s.raced && t.raced
		}
	}
	return false
}

// DiffFrames returns the hashes of the frames in the first step in which two runs differ. They are 0 if
// the runs differ in more than the bytes of a frame.
func (l *Log) DiffFrames(m *Log) (first, second uint64) {
	for i := range min(len(l.steps), len(m.steps)) {
		if s, t := l.steps[i], m.steps[i]; s != t {
			if s.At != t.At || s.Key != t.Key {
				break
			}
			return s.Sum, t.Sum
		}
	}
	return 0, 0
}

func (l *Log) describe(i int) string {
	if i >= len(l.steps) {
		return "nothing"
	}
	s := l.steps[i]
	text := fmt.Sprintf("%v %v", s.At, s.Event)
	if s.name != "" {
		text += fmt.Sprintf(" %q", strings.ReplaceAll(strings.TrimRight(s.name, "\x00"), "\x00", " "))
	}
	return text
}

// Write is a write or deletion by a node of a host.
type Write struct {
	At         time.Duration
	Host       int
	Key, Value string
	Deleted    bool
}

// Writes returns the latest write of each host to each key, in order of time.
func (l *Log) Writes() (writes []Write) {
	type writer struct {
		host int
		key  string
	}
	seen := map[writer]bool{}
	for _, h := range slices.Backward(l.steps) {
		what := strings.SplitN(h.name, "\x00", 3)
		if len(what) < 3 || what[0] != "add" && what[0] != "delete" {
			continue
		}
		if by := (writer{h.Host(), what[1]}); !seen[by] {
			seen[by] = true
			writes = append(writes, Write{h.At, by.host, what[1], what[2], what[0] == "delete"})
		}
	}
	slices.Reverse(writes)
	return writes
}

// tail describes the last n steps.
func (l *Log) tail(n int) (text string) {
	for i := max(len(l.steps)-n, 0); i < len(l.steps); i++ {
		text += "\n  " + l.describe(i)
	}
	return text
}
