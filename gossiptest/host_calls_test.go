package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestCall checks successful and failing calls. Each host responds with its name.
func TestCall(t *testing.T) {
	type result struct {
		answer string
		err    error
		took   time.Duration
	}
	call := func(s *Sim, c *Cluster[appFunc], request string) (r result) {
		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
		defer cancel()
		begin := s.Now()
		answer, err := c.Host(0).Call(ctx, 1, []byte(request))
		return result{string(answer), err, s.Now() - begin}
	}
	attempts(t, 3, func(s *Sim) {
		s.Network(NetworkModel{Latency: 10 * time.Millisecond, Jitter: -1})
		c := NewCluster(s, 2, func(h *Host) appFunc {
			return func(ctx context.Context) error {
				h.Serve(ctx, func(from int, request []byte) []byte {
					if string(request) == "slow" {
						time.Sleep(time.Minute)
					}
					return fmt.Appendf(nil, "%v says hello to n%d and %s", h, from, request)
				})
				return nil
			}
		})
		if r := call(s, c, "all"); r != (result{"n1 says hello to n0 and all", nil, 20 * time.Millisecond}) {
			s.Errorf("Call() = %+v", r)
		}
		if r := call(s, c, "slow"); !errors.Is(r.err, context.DeadlineExceeded) || r.took != 10*time.Second {
			s.Errorf("a slow Call() = %+v", r)
		}
		s.At(s.Now()+time.Second, func() { c.Crash(1) })
		if r := call(s, c, "slow"); r.err == nil || r.took > 2*time.Second {
			s.Errorf("Call() of a host that crashes = %+v", r)
		}
		c.Start(1)
		s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: time.Second, Nodes: []int{1}})
		s.RunFor(0)
		if r := call(s, c, "all"); r.err == nil {
			s.Errorf("Call() of a host that is cut off = %+v", r)
		}
	})
}

// TestCallEndsInFlight checks that the request of a canceled Call is not delivered to Receive as a message.
func TestCallEndsInFlight(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		s.Network(NetworkModel{Latency: 10 * time.Millisecond, Jitter: -1})
		c := NewCluster(s, 2, newListener)
		ctx, cancel := context.WithTimeout(s.Context(), 5*time.Millisecond)
		defer cancel()
		if _, err := c.Host(0).Call(ctx, 1, []byte("request")); !errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("Call: %v, want %v", err, context.DeadlineExceeded)
		}
		s.RunFor(time.Second)
		if c.App(1).received() != "" {
			s.Errorf("n1 has received %q, and nobody has sent a message", c.App(1).received())
		}
	})
}
