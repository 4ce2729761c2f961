package flags_test

import (
	"testing"
	"time"

	"example.com/flags"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// newGRPCServer is like newServer, but runs the production gRPC transport over simulated connections.
func newGRPCServer(h *gossiptest.Host) *server {
	tr, err := grpctransport.Listen("", &grpctransport.Options{Listener: h.Listen(), Dialer: h.Dial})
	if err != nil {
		h.Sim().Fatal(err)
	}
	cfg := h.Config()
	cfg.Transport = tr
	return serverOf(h, cfg)
}

// TestOverGRPC checks that the servers converge after a partition and a crash when they use real gRPC. It covers
// about half a minute of virtual time.
func TestOverGRPC(t *testing.T) {
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, newGRPCServer)
		s.Faults(
			fault.Fault{Kind: fault.Partition, At: 2 * time.Second, For: 10 * time.Second, Nodes: []int{2}},
			fault.Fault{Kind: fault.Crash, At: 5 * time.Second, For: 3 * time.Second, Nodes: []int{1}},
		)
		set := func(server, percent int) {
			if err := c.App(server).Set("dark", flags.Flag{On: true, Percent: percent}); err != nil {
				s.Errorf("n%d: %v", server, err)
			}
		}
		set(1, 10)
		s.RunFor(time.Second)
		if got, want := c.App(0).Get("dark"), (flags.Flag{On: true, Percent: 10}); got != want {
			s.Errorf("n0 has %v, want %v", got, want)
		}
		s.RunFor(3 * time.Second)
		set(2, 20) // Server 2 is partitioned at this point.
		s.RunFor(3 * time.Second)
		if got, want := c.App(0).Get("dark"), (flags.Flag{On: true, Percent: 10}); got != want {
			s.Errorf("n0 has %v through a partition, want %v", got, want)
		}
		s.RunFor(3 * time.Second)
		set(1, 30) // Server 1 has crashed and restarted by now.
		s.RunFor(10 * time.Second)
		c.Converged(10*time.Second, (*server).seen)
		if got, want := c.App(2).Get("dark"), (flags.Flag{On: true, Percent: 30}); got != want {
			s.Errorf("n2 has %v, want %v", got, want)
		}
	})
}
