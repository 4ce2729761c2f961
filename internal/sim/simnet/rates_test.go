package simnet

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// stopwatch is a script that logs completed sends too, and rounds all times to milliseconds.
type stopwatch struct{ script }

func (s *stopwatch) note(host int, what string) {
	s.log = append(s.log, fmt.Sprintf("%v n%d %s", s.n.Now().Round(ms), host, what))
}

func (s *stopwatch) Frame(host int, _ ID, frame []byte) { s.note(host, fmt.Sprint("got ", len(frame))) }
func (s *stopwatch) Down(host int, _ ID, _ bool)        { s.note(host, "down") }

// Sent logs only sends that had to wait.
func (s *stopwatch) Sent(host int, _ ID) {
	if s.n.Now() > 0 {
		s.note(host, "sent")
	}
}

// TestRates checks when frames arrive and sends complete under rates and MTUs. The latency is 10 ms.
func TestRates(t *testing.T) {
	send := func(n *Net, from, to int, sizes ...int) ID {
		l, _ := n.Link(from, to)
		for _, size := range sizes {
			n.Send(from, l, make([]byte, size))
			run(n, 0)
		}
		return l
	}
	for _, tt := range []struct {
		name string
		do   func(n *Net)
		want []string
	}{
		{"a send waits for room in the socket buffer", func(n *Net) {
			n.SetHostRate(0, SocketBuffer)
			send(n, 0, 1, SocketBuffer, 2*SocketBuffer)
		}, []string{"1.01s n1 got 16384", "2s n0 sent", "3.01s n1 got 32768"}},
		{"a small frame does not wait for another link", func(n *Net) {
			n.SetHostRate(0, 1000)
			send(n, 0, 1, 5000)
			send(n, 0, 2, 100)
		}, []string{"210ms n2 got 100", "5.11s n1 got 5000"}},
		{"senders share the line of the receiver, whose own sends are separate", func(n *Net) {
			n.SetHostRate(0, 1000)
			send(n, 1, 0, 1000)
			send(n, 2, 0, 2000)
			send(n, 0, 1, 500)
		}, []string{"510ms n1 got 500", "2.01s n0 got 1000", "3.01s n0 got 2000"}},
		{"a slow link leaves the rest of the line to the others", func(n *Net) {
			n.SetHostRate(0, 1000)
			n.SetLinkRate(1, 0, 100)
			send(n, 0, 1, 200)
			send(n, 0, 2, 900)
		}, []string{"1.01s n2 got 900", "2.01s n1 got 200"}},
		{"a change applies to a frame in progress", func(n *Net) {
			n.SetLinkRate(0, 1, 100)
			send(n, 0, 1, 1100, 5000)
			n.After(time.Second, func() { n.SetLinkRate(0, 1, 1000) })
			n.After(3*time.Second, func() { n.SetLinkRate(0, 1, 0) })
		}, []string{"2.01s n1 got 1100", "3.01s n1 got 5000"}},
		{"a link stalls at the first frame above the MTU", func(n *Net) {
			n.SetMTU(1, 0, 1000)
			send(n, 0, 1, 1000, 1001, 10)
			send(n, 0, 2, 2000)
			n.After(time.Second, func() { n.SetMTU(0, 1, 0) })
		}, []string{"10ms n1 got 1000", "10ms n2 got 2000", "1.01s n1 got 1001", "1.01s n1 got 10"}},
		{"a close neither waits for buffered frames nor overtakes them", func(n *Net) {
			n.SetHostRate(0, SocketBuffer)
			n.Close(0, send(n, 0, 1, 2*SocketBuffer))
		}, []string{"0s n0 down", "2.01s n1 got 32768", "2.01s n1 down"}},
		{"a stalled link is freed once both ends have closed it", func(n *Net) {
			n.SetMTU(0, 1, 1000)
			n.Close(0, send(n, 0, 1, 2*SocketBuffer))
			n.After(time.Second, func() { n.Close(1, 1) })
		}, []string{"0s n0 down", "1s n1 down"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := &stopwatch{}
			s.n = New(Options{Hosts: 3, Driver: s, Latency: 10 * ms})
			for i := range 3 {
				s.n.Boot(i)
			}
			tt.do(s.n)
			run(s.n, time.Minute)
			if err := s.n.Err(); err != nil || !slices.Equal(s.log, tt.want) {
				t.Errorf("events %q and error %v, want %q", s.log, err, tt.want)
			}
			for i := range 3 {
				s.n.Crash(i)
			}
			run(s.n, time.Minute)
			if links, events := s.n.Held(); links+events != 0 {
				t.Errorf("%d links and %d events remain after all hosts have crashed, want none", links, events)
			}
		})
	}
}

// TestFirewall checks that dials to a host behind a firewall time out, and that the host can still dial.
func TestFirewall(t *testing.T) {
	n, s := scripted(Options{Hosts: 2})
	n.SetFirewall(0, true)
	n.Dial(1, 1, 0)
	n.Dial(0, 2, 1)
	run(n, 2*time.Second)
	n.SetFirewall(0, false)
	n.Dial(1, 3, 0)
	run(n, time.Second)
	want := []string{"0s n0 dialed 2: 1", "10ms n1 accepted 1", "1s n1 dial 1 failed", "2s n1 dialed 3: 2", "2.01s n0 accepted 2"}
	if !slices.Equal(s.log, want) {
		t.Errorf("events %q, want %q", s.log, want)
	}
}
