package kittest

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

func readyServers(ctx context.Context, s *gossiptest.Sim) *gossiptest.Cluster[*grapevine.Node] {
	return gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *grapevine.Node {
		n, err := grapevine.Start(ctx, grapevine.Config{Cluster: "c", Name: h.String(), Host: h, WaitReady: true})
		if err != nil {
			s.Fatal(err)
		}
		return n
	})
}

func TestOutageBesideClient(t *testing.T) {
	for before := range 2 { // the number of clients that precede the servers
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			s.MaxSteps(100_000)
			newClient := func(h *gossiptest.Host) slowServer { return slowServer{h} }
			gossiptest.NewCluster(s, before, newClient)
			c := readyServers(s.Context(), s)
			gossiptest.NewCluster(s, 1, newClient)
			s.Faults(fault.Fault{Kind: fault.Crash, At: s.Now() + time.Second, For: time.Second, Nodes: []int{before, before + 1, before + 2}})
			s.RunFor(10 * time.Second)
			if !c.Up(0) {
				s.Fatal("the first server has not started")
			}
			if addrs, err := c.Host(0).Resolver().Resolve(s.Context()); len(addrs) != before+4 {
				s.Errorf("for the application, Resolve() = %v, %v, want the clients too", addrs, err)
			}
		})
	}
}

func TestReportShowsStartingHost(t *testing.T) {
	for _, end := range shortrun.Rows(4, []string{"error", "fatal", "return", "uncanceled", "recovery"}) {
		t.Run(end, func(t *testing.T) {
			report := checkReport(t, "\n  n0 is still starting: *no seed has answered", func(s *gossiptest.Sim) {
				ctx := s.Context()
				if end == "uncanceled" {
					ctx = context.Background()
				}
				c := readyServers(ctx, s)
				for i := range c.Len() {
					c.Crash(i)
				}
				s.At(s.Now(), func() { c.Start(0) })
				s.RunFor(5 * time.Second)
				switch end {
				case "error":
					s.Fail()
				case "fatal":
					s.FailNow()
				case "recovery":
					s.Fail()
					s.At(s.Now(), func() { c.Start(1) })
					c.Start(2)
					s.RunFor(5 * time.Second)
				}
			})
			if strings.Contains(report, "Run did not return") {
				t.Errorf("the report blames Run, which was not called:\n%s", report)
			}
		})
	}
}
