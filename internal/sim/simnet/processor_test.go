package simnet

import (
	"slices"
	"testing"
	"time"
)

// TestWorkDelaysEvents checks that the events of hosts that share a processor wait in order
// while it is busy, and that other hosts are not delayed.
func TestWorkDelaysEvents(t *testing.T) {
	n, s := scripted(Options{Hosts: 4})
	n.ShareProcessor([]int{0, 1})
	n.SetWork(0, 3*ms)
	n.SetWork(1, 2*ms)
	n.SetDeadline(0, int64(10*ms))
	n.SetDeadline(1, int64(11*ms))
	n.SetDeadline(2, int64(12*ms))
	n.Task(12*ms, Timer, 0, 0, func() { s.note(0, "timer, %v late", n.Waited()) })
	run(n, 14*ms)
	n.SetWork(0, 0)
	n.SetDeadline(0, int64(20*ms))
	n.SetDeadline(1, int64(20*ms))
	run(n, time.Second)
	want := []string{
		"10ms n0 deadline", "12ms n2 deadline", "13ms n1 deadline", "15ms n0 timer, 3ms late",
		"20ms n0 deadline", "20ms n1 deadline",
	}
	if !slices.Equal(s.log, want) {
		t.Errorf("%q, want %q", s.log, want)
	}
}

// TestWorkOfDials checks that opening a link costs more processor time than a frame, and that a dial fails if it waits
// for too long.
func TestWorkOfDials(t *testing.T) {
	n, s := scripted(Options{Hosts: 2})
	n.SetWork(0, 50*ms)
	for dial := range uint64(3) {
		n.Dial(0, dial+1, 1)
	}
	run(n, 10*time.Second)
	want := []string{
		"0s n0 dialed 1: 1", "10ms n1 accepted 1", "600ms n0 dialed 2: 2", "610ms n1 accepted 2",
		"1.2s n0 dial 3 failed",
	}
	if !slices.Equal(s.log, want) {
		t.Errorf("%q, want %q", s.log, want)
	}
}

// TestPausedHostLeavesProcessor checks that a paused host does not block other hosts on its processor.
func TestPausedHostLeavesProcessor(t *testing.T) {
	n, s := scripted(Options{Hosts: 2})
	n.ShareProcessor([]int{0, 1})
	n.SetWork(0, 5*ms)
	n.SetDeadline(0, int64(10*ms))
	run(n, 10*ms)
	n.SetDeadline(0, int64(11*ms))
	n.SetDeadline(1, int64(12*ms))
	run(n, 2*ms)
	n.Pause(0)
	run(n, 18*ms)
	n.Resume(0)
	run(n, time.Second)
	if want := []string{"10ms n0 deadline", "15ms n1 deadline", "30ms n0 deadline"}; !slices.Equal(s.log, want) {
		t.Errorf("%q, want %q", s.log, want)
	}
}
