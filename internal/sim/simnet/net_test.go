package simnet

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const ms = time.Millisecond

// script is a Driver that logs its events. It sends frames numbered from 1 to until
// on a link, each as soon as the previous frame has left.
type script struct {
	n         *Net
	log       []string
	at, until byte
}

func (s *script) note(host int, format string, args ...any) {
	s.log = append(s.log, fmt.Sprintf("%v n%d ", s.n.Now(), host)+fmt.Sprintf(format, args...))
}

func (s *script) send(host int, l ID) {
	if s.at < s.until {
		s.at++
		s.n.Send(host, l, []byte{s.at})
	}
}

func (s *script) Start(host int)                     { s.n.Boot(host); s.note(host, "starts") }
func (s *script) Deadline(host int)                  { s.note(host, "deadline") }
func (s *script) Dialed(host int, dial uint64, l ID) { s.note(host, "dialed %d: %d", dial, l) }
func (s *script) DialFailed(host int, dial uint64)   { s.note(host, "dial %d failed", dial) }
func (s *script) Accepted(host int, l ID)            { s.note(host, "accepted %d", l) }
func (s *script) Frame(host int, l ID, frame []byte) { s.note(host, "frame %d", frame[0]) }
func (s *script) Sent(host int, l ID)                { s.send(host, l) }
func (s *script) Down(host int, l ID, broken bool) {
	s.note(host, "%s %d", map[bool]string{false: "down", true: "broken"}[broken], l)
}

// scripted returns a network whose hosts are up, and its driver.
func scripted(opts Options) (*Net, *script) {
	s := &script{}
	opts.Driver = s
	opts.Latency, opts.DialTimeout = 10*ms, time.Second
	s.n = New(opts)
	for i := range opts.Hosts {
		s.n.Boot(i)
	}
	return s.n, s
}

func run(n *Net, d time.Duration) {
	for until := n.Now() + d; n.Step(until); {
	}
}

// TestStreamLossDelaysLaterFrames checks that a lost frame is delayed by its retransmissions, and
// holds up all later frames.
func TestStreamLossDelaysLaterFrames(t *testing.T) {
	n, s := scripted(Options{Hosts: 2, Seed: 5, Loss: 0.2})
	l, _ := n.Link(0, 1)
	s.until = 60
	s.send(0, l)
	run(n, 10*time.Second)
	worst, lost := int64(0), 0
	var want []string
	for i := range int(s.until) {
		times := n.resent(pathOf(0, 1, 1, 0), uint32(i))
		worst, lost = max(worst, times), lost+int(times)
		want = append(want, fmt.Sprintf("%v n1 frame %d", 10*ms+time.Duration(worst)*40*ms, i+1))
	}
	if !slices.Equal(s.log, want) || lost == 0 || n.Counts().Resent != lost {
		t.Errorf("%d losses:\n%q, want %d:\n%q", n.Counts().Resent, s.log, lost, want)
	}
}

// TestExploreOrdersTasksBySeed checks the order of tasks due at one instant: by class, host and
// key, or derived from the seed. Neither may depend on the order in which the tasks were queued.
func TestExploreOrdersTasksBySeed(t *testing.T) {
	order := func(seed uint64, explore, backwards bool) (got []int) {
		n, _ := scripted(Options{Hosts: 4, Seed: seed, Explore: explore})
		tasks := make([]int, 12)
		for i := range tasks {
			tasks[i] = i
		}
		if backwards {
			slices.Reverse(tasks)
		}
		for _, i := range tasks {
			n.Task(ms, Enter, i/3, uint64(i%3), func() { got = append(got, i) })
		}
		run(n, ms)
		return got
	}
	sorted := order(1, false, false)
	if !slices.IsSorted(sorted) || len(sorted) != 12 || !slices.Equal(sorted, order(2, false, true)) {
		t.Errorf("in order of keys: %v, and backwards %v", sorted, order(2, false, true))
	}
	first := order(1, true, false)
	if !slices.Equal(first, order(1, true, true)) {
		t.Errorf("explored: %v, and backwards %v", first, order(1, true, true))
	}
	if slices.Equal(first, order(2, true, false)) || slices.IsSorted(first) {
		t.Errorf("seeds 1 and 2 give the same order: %v", first)
	}
	slices.Sort(first)
	if !slices.Equal(first, sorted) {
		t.Errorf("explored, sorted: %v", first)
	}
}

// TestAfterKeepsOrder checks that functions passed to After run in call order, even with
// Explore.
func TestAfterKeepsOrder(t *testing.T) {
	n, _ := scripted(Options{Hosts: 1, Explore: true})
	var got []int
	for i := range 20 {
		n.After(ms, func() { got = append(got, i) })
	}
	run(n, ms)
	if len(got) != 20 || !slices.IsSorted(got) {
		t.Errorf("got %v", got)
	}
}

// TestExploreKeepsLinksInOrder checks that frames arrive in the order in which they were sent, even
// if many are due at one instant.
func TestExploreKeepsLinksInOrder(t *testing.T) {
	for seed := range uint64(20) {
		n, s := scripted(Options{Hosts: 2, Seed: seed, Explore: true, Loss: 0.5})
		l, _ := n.Link(0, 1)
		s.until = 30
		s.send(0, l)
		n.Pause(1)
		run(n, ms)
		n.Close(0, l)
		run(n, 20*time.Second)
		n.Resume(1)
		run(n, 0)
		var want []string
		for i := range 30 {
			want = append(want, fmt.Sprintf("20.001s n1 frame %d", i+1))
		}
		want = append(want, "20.001s n1 down 1")
		if got := s.log[1:]; s.log[0] != "1ms n0 down 1" || !slices.Equal(got, want) {
			t.Fatalf("seed %d:\n%q, want\n%q", seed, got, want)
		}
	}
}

// TestTaskOfEarlierRunIsDropped checks that a task does not outlive the run of its host.
func TestTaskOfEarlierRunIsDropped(t *testing.T) {
	n, _ := scripted(Options{Hosts: 1})
	n.Task(ms, Timer, 0, 0, func() { t.Error("a task scheduled before the restart was run") })
	n.Crash(0)
	n.Boot(0)
	run(n, time.Second)
}

// TestOneWayCutsNamedPairsOnly checks that one-way cuts stop frames between the named pairs only,
// until Heal.
func TestOneWayCutsNamedPairsOnly(t *testing.T) {
	const hosts = 20
	n, _ := scripted(Options{Hosts: hosts})
	cut := func(from, to, round int) bool { return from != to && (from*hosts+to)%3 == round }
	check := func(round int, healed bool) {
		t.Helper()
		for i := range hosts {
			for j := range hosts {
				if got, want := n.Reaches(i, j), healed || !cut(i, j, round); got != want {
					t.Errorf("from n%d to n%d passes: %v, want %v; healed: %v", i, j, got, want, healed)
				}
			}
		}
	}
	for round := range 2 {
		for i := range hosts {
			for j := range hosts {
				if cut(i, j, round) {
					n.OneWay([]int{i}, []int{j})
				}
			}
		}
		check(round, false)
		n.Heal()
		check(round, true)
	}
}

// TestBrokenOrClosedLink checks which links a host sees as broken: those that went down
// without the peer calling Close or Crash.
func TestBrokenOrClosedLink(t *testing.T) {
	cut := func(n *Net) { n.Partition(func(host int) int { return host }) }
	for _, tt := range []struct {
		name string
		do   func(n *Net, near, far ID)
		want []string // events logged by host 0
	}{
		{name: "closed", do: func(n *Net, _, far ID) { n.Close(1, far) }, want: []string{"10ms n0 down 1"}},
		{name: "crash", do: func(n *Net, _, _ ID) { n.Crash(1) }, want: []string{"10ms n0 down 1"}},
		{name: "Break", do: func(n *Net, _, _ ID) { n.Break(0, 1) }, want: []string{"10ms n0 broken 1"}},
		{name: "Reset", do: func(n *Net, near, _ ID) {
			cut(n)
			n.Send(0, near, []byte{1})
			n.Heal()
			n.Reset()
		}, want: []string{"10ms n0 broken 1"}},
		{name: "silence", do: func(n *Net, _, _ ID) { n.Silence(1) }},
		{name: "a frame to one that was silent", do: func(n *Net, near, _ ID) {
			n.Silence(1)
			n.Boot(1)
			n.Send(0, near, []byte{1})
		}, want: []string{"20ms n0 broken 1"}},
		{name: "a frame to one that has crashed behind a cut", do: func(n *Net, near, _ ID) {
			cut(n)
			n.Crash(1)
			n.Heal()
			n.Send(0, near, []byte{1})
		}, want: []string{"20ms n0 broken 1"}},
		{name: "a frame to one that has closed it behind a cut", do: func(n *Net, near, far ID) {
			cut(n)
			n.Close(1, far)
			run(n, 0)
			n.Heal()
			n.Send(0, near, []byte{1})
		}},
		{name: "a dial of one that crashes", do: func(n *Net, _, _ ID) {
			n.Dial(0, 7, 1)
			run(n, ms)
			n.Crash(1)
		}, want: []string{"0s n0 dialed 7: 2", "11ms n0 down 1", "20ms n0 broken 2"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n, s := scripted(Options{Hosts: 2})
			near, far := n.Link(0, 1)
			tt.do(n, near, far)
			run(n, time.Second)
			got := slices.DeleteFunc(s.log, func(note string) bool { return !strings.Contains(note, " n0 ") })
			if !slices.Equal(got, tt.want) || n.Err() != nil {
				t.Errorf("got %q, %v, want %q", got, n.Err(), tt.want)
			}
		})
	}
}

// TestGrowAllowsMoreEvents checks that new hosts raise the limit on events of the current instant.
func TestGrowAllowsMoreEvents(t *testing.T) {
	n, _ := scripted(Options{})
	n.Grow(2)
	for range 2 * eventsPerHost {
		n.After(0, func() {})
	}
	run(n, 0)
	if n.Err() != nil {
		t.Error(n.Err())
	}
}
