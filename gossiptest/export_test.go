package gossiptest

import (
	"testing"
	"time"
)

// RunWithShortHangTimeout is Run with one seed and a short time limit for hangs.
func RunWithShortHangTimeout(t *testing.T, body func(*Sim)) {
	r := &runner{t: t, name: t.Name(), settings: settings{runs: 1}, dir: t.TempDir(), hangTimeout: 50 * time.Millisecond, body: body, fail: func(s string) { t.Error(s) }}
	r.runAll()
}

// Again reruns the current test in a child process with the given environment variables, and returns its output.
var Again = again

// JournalLen returns the number of writes that d keeps for a failover.
func JournalLen(d *Database) int { return len(d.journal) }
