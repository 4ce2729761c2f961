package defaultstest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// inWorld runs a script, and reports the promises that it has broken.
func inWorld(t *testing.T, hasHosts bool, script func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(time.Millisecond, hasHosts)
		script(w)
		w.judge(newRand(1), true)
		if len(w.failures) > 0 {
			t.Error(w.report())
		}
	})
}

// run starts a process that must become ready.
func (w *world) run(address string, seeds ...string) *process {
	p := w.start(address, seeds)
	if !w.await(p) {
		panic(w.report())
	}
	return p
}

// Each new node names the one before it, and only the first of them can tell that the holder of the data is out of reach.
func TestChainOfNewNodesWaitsForTheFirstSeed(t *testing.T) {
	for _, size := range []int{2, 12} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			inWorld(t, true, func(w *world) {
				w.write(w.run("n0"), false)
				time.Sleep(time.Second)
				w.cut(time.Minute, "n0")
				for i := range size {
					w.start(fmt.Sprint("n", i+1), []string{fmt.Sprint("n", i)})
				}
				time.Sleep(50 * time.Second)
				if got := len(w.running()) - 1; got > 0 {
					t.Errorf("%d of the new nodes are ready without the entry", got)
				}
			})
		})
	}
}

// Two nodes stop together some seconds into a partition. For some delays, they take the third for failed during their handover.
func TestMemberThatFailsDuringTheHandoverIsReported(t *testing.T) {
	for delay := 4 * time.Second; delay < 12*time.Second; delay += 250 * time.Millisecond {
		inWorld(t, true, func(w *world) {
			a := w.run("a")
			b := w.run("b", "a")
			w.run("c", "a")
			w.cut(20*time.Second, "c")
			w.write(a, false)
			time.Sleep(delay)
			w.tasks.Go(func() { w.stop(b, byClose) })
			w.stop(a, byClose)
		})
	}
}

// The restarted first node hears of c only from b, and so never learns that c has left too.
func TestLastNodeIsQuietIfItHasMissedADeparture(t *testing.T) {
	inWorld(t, false, func(w *world) {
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
				t.Errorf("Close of %s: %v\n%s", p.address, p.closeErr, w.report())
			}
		}
	})
}

func TestNewClusterIsReadySoonAfterItsLastSeed(t *testing.T) {
	inWorld(t, true, func(w *world) {
		var seeds []string
		for i := range 12 {
			seeds = append(seeds, fmt.Sprint("n", i))
		}
		for _, address := range seeds {
			time.Sleep(300 * time.Millisecond)
			w.start(address, seeds)
		}
		time.Sleep(4 * time.Second)
		if got := len(w.running()); got != len(seeds) {
			t.Errorf("%d of %d nodes are ready", got, len(seeds))
		}
	})
}
