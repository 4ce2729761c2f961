package kittest

// These tests create a cluster before the one that starts the first node.

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A script is an application that runs a function, and then idles.
type script func(ctx context.Context)

func (f script) Run(ctx context.Context) error {
	f(ctx)
	<-ctx.Done()
	return nil
}

// A role is what a host does in its Run method.
type role func(ctx context.Context, h *gossiptest.Host)

func addCluster(s *gossiptest.Sim, n int, r role) {
	gossiptest.NewCluster(s, n, func(h *gossiptest.Host) script { return func(ctx context.Context) { r(ctx, h) } })
}

// after returns a role that begins with a pause.
func after(d time.Duration, r role) role {
	return func(ctx context.Context, h *gossiptest.Host) {
		select {
		case <-time.After(d):
			r(ctx, h)
		case <-ctx.Done():
		}
	}
}

func idle(context.Context, *gossiptest.Host) {}

func answer(ctx context.Context, h *gossiptest.Host) {
	h.Serve(ctx, func(int, []byte) []byte { return nil })
}

// serve runs a node that provides the key "config".
func serve(ctx context.Context, h *gossiptest.Host) { serveAfterSetup(ctx, h, 0) }

func serveAfterSetup(ctx context.Context, h *gossiptest.Host, setupTime time.Duration) {
	n, err := grapevine.Start(ctx, grapevine.Config{Cluster: "c", Name: h.String(), Host: h, WaitReady: true,
		Setup: func(n *grapevine.Node) error {
			time.Sleep(setupTime)
			return n.AddInfo("config", nil, 0)
		}})
	if err == nil {
		_ = n.Run(ctx) // the workers show the outcome
	}
}

// A readiness describes the moment at which a worker became ready.
type readiness struct {
	at      time.Duration
	hasData bool
}

// startWorker starts a node, calls onReady, and returns the rest of the application.
func startWorker(ctx context.Context, h *gossiptest.Host, onReady func(readiness)) script {
	n, err := grapevine.Start(ctx, grapevine.Config{Cluster: "c", Name: h.String(), Host: h, WaitReady: true})
	if err != nil {
		return func(context.Context) {}
	}
	_, err = n.GetInfo("config")
	onReady(readiness{h.Sim().Now(), err == nil})
	return func(ctx context.Context) { _ = n.Run(ctx) }
}

// addWorkers adds two hosts that start their nodes in the given way, and call onReady.
func addWorkers(s *gossiptest.Sim, way string, onReady func(readiness)) {
	if way == "newApp" {
		gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) script { return startWorker(s.Context(), h, onReady) })
		return
	}
	addCluster(s, 2, func(ctx context.Context, h *gossiptest.Host) { startWorker(ctx, h, onReady)(ctx) })
}

// The checks report to the *testing.T, so an abandoned attempt must not reach them.
func TestWorkersWaitOnlyForServers(t *testing.T) {
	call := func(ctx context.Context, h *gossiptest.Host) { _, _ = h.Call(ctx, 1, nil) }
	for _, tt := range shortrun.Rows(4, []struct {
		name  string
		first []role        // one for each earlier cluster
		wait  time.Duration // how long the servers prepare, or 0 if the workers must not wait
	}{
		{"server", []role{after(10*time.Second, serve)}, 10 * time.Second},
		{"slow Setup", []role{func(ctx context.Context, h *gossiptest.Host) { serveAfterSetup(ctx, h, 10*time.Second) }}, 10 * time.Second},
		{"client and server", []role{idle, after(3*time.Second, serve)}, 3 * time.Second},
		{"server that loads", []role{
			answer,
			after(5*time.Second, func(ctx context.Context, h *gossiptest.Host) {
				if _, err := h.Call(ctx, 0, nil); err == nil {
					serve(ctx, h)
				}
			})}, 5 * time.Second},
		{"idle client", []role{idle}, 0},
		{"active client", []role{call}, 0},
		{"slow client", []role{after(5*time.Second, call)}, 0},
		{"client that calls and joins", []role{after(5*time.Second, func(ctx context.Context, h *gossiptest.Host) {
			ctx1s, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			call(ctx1s, h)
			serve(ctx, h)
		})}, 0},
		{"dial-only client", []role{after(5*time.Second, func(ctx context.Context, h *gossiptest.Host) {
			if n, err := grapevine.Start(ctx, grapevine.Config{Cluster: "c", Name: h.String(), Host: h, DialOnly: true}); err == nil {
				_ = n.Run(ctx)
			}
		})}, 0},
		{"client that joins much later", []role{after(time.Minute, serve)}, 0},
	}) {
		for way, startTime := range map[string]time.Duration{"newApp": time.Second, "Run": 4 * time.Second} {
			t.Run(tt.name+"/"+way, func(t *testing.T) {
				if tt.wait > 0 {
					startTime = 5 * time.Second
				}
				gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
					s.MaxSteps(100_000)
					for _, r := range tt.first {
						addCluster(s, 1, r)
					}
					ready := make(chan readiness, 2)
					addWorkers(s, way, func(r readiness) {
						if r.hasData != (tt.wait > 0) || r.at > tt.wait+startTime {
							t.Errorf("a worker is ready at %v, with data: %t; want it to wait for %v", r.at, r.hasData, tt.wait)
						}
						ready <- r
					})
					s.RunFor(tt.wait + startTime)
					if len(ready) != 2 {
						t.Errorf("%d workers are ready, want 2", len(ready))
					}
				})
			})
		}
	}
}

func TestPlainNodesWaitForLateServer(t *testing.T) {
	plain := func(isServer bool) role {
		return func(ctx context.Context, h *gossiptest.Host) {
			g, err := gossip.New(h.Config())
			if err == nil && isServer {
				err = g.AddInfo("config", nil, 0)
			}
			if err != nil {
				t.Error(err)
				return
			}
			stop := g.Start(ctx)
			defer stop()
			if err := g.WaitReady(ctx); err != nil {
				t.Error(err)
			}
			if _, err := g.GetInfo("config"); err != nil {
				t.Errorf("%v is ready at %v: %v", h, h.Sim().Now(), err)
			}
			<-ctx.Done()
		}
	}
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		addCluster(s, 1, after(10*time.Second, plain(true)))
		addCluster(s, 2, plain(false))
		s.RunFor(20 * time.Second)
	})
}

func TestAbandonedAttemptIsNotObserved(t *testing.T) {
	var answers, callbacks, ends int
	t.Setenv("GOSSIPTEST_CHECK", "none")
	t.Setenv("GOSSIPTEST_RUNS", "1")
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		s.At(time.Second, func() { callbacks++ })
		addCluster(s, 1, after(5*time.Second, func(ctx context.Context, h *gossiptest.Host) {
			if _, err := h.Call(ctx, 2, nil); err != nil {
				t.Error(err)
			}
			answers++
		}))
		addCluster(s, 1, serve)
		addCluster(s, 1, answer)
		s.RunFor(10 * time.Second)
		ends++
	})
	if answers != 1 || callbacks != 1 || ends != 1 {
		t.Errorf("%d answers, %d callbacks and %d ends of the test, want one of each", answers, callbacks, ends)
	}
}

func TestFailureBesideLateServerIsShrunk(t *testing.T) {
	t.Setenv("GOSSIPTEST_SHRINK", "10m")
	report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
		addCluster(s, 1, after(3*time.Second, serve))
		addWorkers(s, "Run", func(r readiness) {
			if r.at > 9*time.Second {
				s.Error("a worker is late")
			}
		})
		s.Faults(fault.Fault{Kind: fault.Partition, At: 2900 * time.Millisecond, For: 7 * time.Second, Nodes: []int{0}},
			fault.Fault{Kind: fault.Slow, At: 14 * time.Second, For: time.Second, Nodes: []int{1}, Amount: 2})
		s.RunFor(16 * time.Second)
	})
	for _, want := range []string{"a worker is late", "1 of 2 kept", "nodes waited for the cluster of n0"} {
		if !strings.Contains(report, want) {
			t.Errorf("the report lacks %q:\n%s", want, report)
		}
	}
}

func TestReportNamesRemedyForVeryLateServer(t *testing.T) {
	checkReport(t, "nodes did not wait for the cluster of n0*Config.Setup", func(s *gossiptest.Sim) {
		addCluster(s, 1, after(time.Hour, serve))
		addWorkers(s, "Run", func(r readiness) { s.Fatalf("has data: %t", r.hasData) })
		s.RunFor(10 * time.Second)
	})
}
