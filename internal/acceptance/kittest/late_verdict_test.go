package kittest

// These tests check the verdict of a run in which the first node follows a cluster without one.

import (
	"context"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// Each of these failures would vanish if the nodes made the opposite decision about waiting.
func TestFailureBesideEarlierClusterStands(t *testing.T) {
	t.Run("worker that rejects the data of a late server", func(t *testing.T) {
		checkReport(t, "the config is invalid", func(s *gossiptest.Sim) {
			addCluster(s, 1, after(5*time.Second, serve))
			addWorkers(s, "Run", func(r readiness) {
				if r.hasData {
					s.Error("the config is invalid")
				}
			})
			s.RunFor(10 * time.Second)
		})
	})
	t.Run("late joiner that misses an announcement", func(t *testing.T) {
		checkReport(t, "missed the announcement", func(s *gossiptest.Sim) {
			announced, announce := context.WithCancel(context.Background())
			defer announce()
			addCluster(s, 1, after(61*time.Second, func(ctx context.Context, h *gossiptest.Host) {
				if announced.Err() != nil {
					s.Error("missed the announcement")
				}
				serve(ctx, h)
			}))
			addWorkers(s, "Run", func(readiness) { announce() })
			s.RunFor(62 * time.Second)
		})
	})
}

func TestFailureBeforePreviewStands(t *testing.T) {
	isFirst := true
	checkReport(t, "the first use fails", func(s *gossiptest.Sim) {
		if isFirst {
			s.Error("the first use fails")
		}
		isFirst = false
		addCluster(s, 1, idle)
		addCluster(s, 1, serve)
	})
}

func TestEveryVerdictNamesRemedy(t *testing.T) {
	t.Run("server that looks like a client", func(t *testing.T) {
		checkReport(t, "did not wait for the cluster of n0*Config.Setup", func(s *gossiptest.Sim) {
			addCluster(s, 1, func(ctx context.Context, h *gossiptest.Host) {
				time.Sleep(time.Second)
				_, _ = h.Transport().Dial(ctx, transport.MakeAddr("sim", "metrics"))
				after(10*time.Second, serve)(ctx, h)
			})
			addWorkers(s, "Run", func(r readiness) { s.Fatalf("has data: %t", r.hasData) })
			s.RunFor(20 * time.Second)
		})
	})
	t.Run("Sometimes", func(t *testing.T) {
		checkReport(t, "waited for the cluster of n0*Config.Setup", func(s *gossiptest.Sim) {
			addCluster(s, 1, after(5*time.Second, serve))
			addWorkers(s, "Run", func(r readiness) { s.Sometimes("ready before n0 joins", !r.hasData) })
			s.RunFor(10 * time.Second)
		})
	})
}

// Only the invariant waits in the simulator, so a preview could not hold this test back.
func TestSleepingTestIsNotPreviewed(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		ready := make(chan readiness, 2)
		s.Always("nothing", func() error { return nil })
		addCluster(s, 1, idle)
		addCluster(s, 1, after(time.Second, func(ctx context.Context, h *gossiptest.Host) {
			startWorker(ctx, h, func(r readiness) { ready <- r })(ctx)
		}))
		time.Sleep(10 * time.Second)
		if len(ready) == 0 {
			t.Error("the node is not ready")
		}
	})
}

// The simulator ends the goroutines of a preview. A transport must not take that for a mistake of its dialer.
func TestEndOfPreviewIsNoDialError(t *testing.T) {
	listen := func(h *gossiptest.Host) *streamtransport.Transport {
		tr, err := streamtransport.Listen("", &streamtransport.Options{Listener: h.Listen(), Dialer: h.Dial})
		nodetest.Must(t, err)
		return tr
	}
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		addCluster(s, 1, func(ctx context.Context, h *gossiptest.Host) {
			tr := listen(h)
			defer tr.Close()
			time.Sleep(5 * time.Second)
			link, err := tr.Dial(ctx, transport.MakeAddr(tr.Addr().Network(), "n1"))
			if err != nil {
				t.Errorf("Dial: %v", err)
				return
			}
			link.Close()
			<-ctx.Done()
		})
		addCluster(s, 1, func(ctx context.Context, h *gossiptest.Host) {
			if n, err := grapevine.Start(ctx, grapevine.Config{Cluster: "c", Host: h, Transport: listen(h)}); err == nil {
				n.Run(ctx)
			}
		})
		s.RunFor(20 * time.Second)
	})
}
