package defaultstest

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// inWorld runs a script as a subtest, and then checks the promises of the search.
func inWorld(t *testing.T, name string, script func(w *world)) {
	t.Helper()
	scenario(t, name, func(s *gossiptest.Sim) {
		w := &world{site: newSite(s, time.Millisecond)}
		script(w)
		w.judge(s.Rand(), true)
	})
}

// run starts a process that must become ready.
func (w *world) run(machine string, seeds ...string) *process {
	w.Helper()
	p := w.start(machine, seeds)
	if !w.await(p) {
		w.Fatalf("%s is not ready", machine)
	}
	return p
}

// Each new node names the one before it, and only the first of them can tell that the holder of the data is out of reach.
func TestChainOfNewNodesWaitsForTheFirstSeed(t *testing.T) {
	for _, size := range sample(1, 2, 12) {
		inWorld(t, fmt.Sprint(size), func(w *world) {
			w.write(w.run("n0"), false)
			w.RunFor(time.Second)
			w.cut(time.Minute, "n0")
			for i := range size {
				w.start(fmt.Sprint("n", i+1), []string{fmt.Sprint("n", i)})
			}
			w.RunFor(50 * time.Second)
			if got := len(w.running()) - 1; got > 0 {
				w.Errorf("%d of the new nodes are ready without the entry", got)
			}
		})
	}
}

// Two nodes stop together some seconds into a partition. For some delays, they take the third for failed during their handover.
func TestMemberThatFailsDuringTheHandoverIsReported(t *testing.T) {
	step := shortrun.Size(250*time.Millisecond, time.Second)
	for delay := 4 * time.Second; delay < 12*time.Second; delay += step {
		inWorld(t, fmt.Sprint("after ", delay), func(w *world) {
			a := w.run("a")
			b := w.run("b", "a")
			w.run("c", "a")
			w.cut(20*time.Second, "c")
			w.write(a, false)
			w.RunFor(delay)
			nodetest.Together(w.Sim, []*process{a, b}, func(p *process) { w.stop(p, byClose) })
		})
	}
}

// A writer that is silent may have crashed, so the node that has its write cannot count on it.
func TestWriteOfASilentWriterIsReported(t *testing.T) {
	for _, delay := range []time.Duration{100 * time.Millisecond, 30 * time.Second} {
		inWorld(t, fmt.Sprint("the writer has had no power for ", delay), func(w *world) {
			w.run("a")
			holder := w.run("b", "a")
			writer := w.run("c", "b")
			w.cut(time.Minute, "a")
			w.write(writer, false)
			w.RunFor(time.Second)
			w.stop(writer, byPowerLoss)
			w.RunFor(delay)
			w.stop(holder, byClose)
		})
	}
	inWorld(t, "the writer has restarted behind a partition", func(w *world) {
		writer := w.run("a")
		holder := w.run("b", "a")
		w.write(writer, false)
		w.RunFor(time.Minute)
		w.cut(time.Minute, "a")
		w.stop(writer, byKill)
		w.run("a")
		w.RunFor(time.Second)
		w.stop(holder, byClose)
	})
}

// The restarted first node hears of c only from b, and so never learns that c has left too.
func TestLastNodeIsQuietIfItHasMissedADeparture(t *testing.T) {
	inWorld(t, "on loopback", func(w *world) {
		w.isLoopback = true
		a := w.run("a")
		b := w.run("b", "a")
		w.write(b, false)
		w.stop(a, byClose)
		c := w.run("c", "b")
		a = w.run("a")
		w.write(a, false)
		for _, p := range []*process{b, c, a} {
			w.stop(p, byClose)
			if p.closeErr != nil {
				w.Errorf("Close of %s: %v", p.machine, p.closeErr)
			}
		}
	})
}

func TestNewClusterIsReadySoonAfterItsLastSeed(t *testing.T) {
	inWorld(t, "12 nodes", func(w *world) {
		seeds := numbered(12)
		for _, machine := range seeds {
			w.RunFor(300 * time.Millisecond)
			w.start(machine, seeds)
		}
		w.RunFor(4 * time.Second)
		if got := len(w.running()); got != len(seeds) {
			w.Errorf("%d of %d nodes are ready", got, len(seeds))
		}
	})
}
