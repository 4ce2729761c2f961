package gossiptest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// listener records the messages that its host receives.
type listener struct {
	*Host
	mu  sync.Mutex // guards got
	got []string
}

func newListener(h *Host) *listener { return &listener{Host: h} }

func (l *listener) Run(ctx context.Context) error {
	for from, message := range l.Receive(ctx) {
		l.mu.Lock()
		l.got = append(l.got, fmt.Sprintf("%s from n%d", message, from))
		l.mu.Unlock()
		clear(message) // the receiver may modify the message
	}
	return nil
}

func (l *listener) received() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.got, ", ")
}

// TestMessages checks how faults affect messages. Host 0 sends the numbers 1 to 6 to host 1, one per second.
func TestMessages(t *testing.T) {
	at := func(k fault.Kind, amount float64, nodes ...int) fault.Fault {
		return fault.Fault{Kind: k, At: 2500 * time.Millisecond, For: 2 * time.Second, Nodes: nodes, Amount: amount}
	}
	for _, tt := range []struct {
		name   string
		faults []fault.Fault
		want   string
	}{
		{"no fault", nil, "1 2 3 4 5 6"},
		{"the receiver is cut off", []fault.Fault{at(fault.Partition, 0, 1)}, "1 2 5 6"},
		{"the receiver is down", []fault.Fault{at(fault.Crash, 0, 1)}, "5 6"}, // the restart loses the messages received before the crash
		{"the receiver is silent", []fault.Fault{at(fault.Silence, 0, 1)}, "6"},
		{"the sender restarts", []fault.Fault{{Kind: fault.Restart, At: 2500 * time.Millisecond, Nodes: []int{0}}}, "1 2 3 4 5 6"},
		{"the receiver is paused", []fault.Fault{at(fault.Pause, 0, 1)}, "1 2 3 4 5 6"},
		{"messages are lost", []fault.Fault{at(fault.Datagrams, 1)}, "1 2 5 6"},
		{"messages arrive twice", []fault.Fault{at(fault.Duplicate, 1)}, "1 2 3 3 4 4 5 6"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			text := failing(t, func(s *Sim) {
				c := NewCluster(s, 2, newListener)
				for i := 1; i <= 6; i++ {
					s.At(time.Duration(i)*time.Second, func() {
						message := fmt.Append(nil, i)
						c.Host(0).Send(1, message)
						clear(message)
					})
				}
				s.Faults(tt.faults...)
				s.RunFor(7 * time.Second)
				want := strings.ReplaceAll(tt.want, " ", " from n0, ") + " from n0"
				if got := c.App(1).received(); got != want {
					s.Errorf("n1 has received %s, want %s", got, want)
				}
			})
			if text != "" {
				t.Error(text)
			}
		})
	}
}

// TestMessagesAfterCut checks that a message sent after a partition ends is delivered, even if the dial for an
// earlier message is still pending. The earlier message is lost, and the failure report shows that.
func TestMessagesAfterCut(t *testing.T) {
	text := failing(t, func(s *Sim) {
		c := NewCluster(s, 2, newListener)
		s.Faults(fault.Fault{Kind: fault.Partition, At: 0, For: time.Second, Nodes: []int{1}})
		s.At(500*time.Millisecond, func() { c.Host(0).Send(1, []byte("early")) })
		s.At(1200*time.Millisecond, func() { c.Host(0).Send(1, []byte("late")) })
		s.RunFor(3 * time.Second)
		if got := c.App(1).received(); got != "late from n0" {
			s.Errorf("n1 has received %q", got)
		}
		c.Converged(time.Second, func(l *listener) any { return l.received() })
	})
	for _, part := range []string{"at 4s: not converged", `drop  n0 -> n1  "early" (no answer)`, `recv  n0 -> n1  "late"`} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// TestBroadcast checks that a broadcast reaches all other hosts.
func TestBroadcast(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		c := NewCluster(s, 3, newListener)
		c.Host(1).Broadcast([]byte("news"))
		s.RunFor(time.Second)
		for i, want := range []string{"news from n1", "", "news from n1"} {
			if got := c.App(i).received(); got != want {
				s.Errorf("n%d has received %q, want %q", i, got, want)
			}
		}
	})
}

// TestInvalidMessages checks that a message to a host that does not exist, and one that is too large, are
// failures.
func TestInvalidMessages(t *testing.T) {
	large := make([]byte, maxSimFrame+1)
	for want, body := range map[string]func(c *Cluster[*listener]){
		"n0 sent a message to host 2, but there are only 2 hosts\n":              func(c *Cluster[*listener]) { c.Host(0).Send(2, nil) },
		"n0 sent 4194305 bytes to n1, but the maximum message size is 4194304\n": func(c *Cluster[*listener]) { c.Host(0).Send(1, large) },
		"n1 sent 4194305 bytes to n0, but the maximum message size is 4194304\n": func(c *Cluster[*listener]) {
			go c.Host(1).Serve(c.sim.Context(), func(int, []byte) []byte { return large })
			_, _ = c.Host(0).Call(c.sim.Context(), 1, nil)
		},
	} {
		text := failing(t, func(s *Sim) {
			s.MaxSteps(10_000)
			body(NewCluster(s, 2, newListener))
			s.RunFor(time.Second)
		})
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}
