package main

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

func TestChaos(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *service {
			app, err := start(s.Context(), grapevine.Config{Name: h.String(), Host: h}, h.String())
			if err != nil {
				s.Fatal(err)
			}
			return app
		})
		s.Chaos(fault.Chaos{Profile: fault.Realistic, Kinds: []fault.Kind{fault.Partition, fault.Loss, fault.Slow}})
		if err := shout.Put(s.Context(), c.App(0), true, nil); err != nil {
			s.Fatal(err)
		}
		for i := range 20 {
			c.App(i % 3).greet()
			s.RunFor(time.Second)
		}
		expect := func(want string) {
			s.Quiet()
			s.RunFor(time.Minute)
			c.Converged(time.Minute, (*service).status)
			if got := c.App(0).status(); got != want {
				s.Fatalf("status is %q, want %q", got, want)
			}
		}
		expect("hits=20 shout=true backends=[n0 n1 n2]")

		c.Crash(2)
		expect("hits=20 shout=true backends=[n0 n1]")
	})
}
