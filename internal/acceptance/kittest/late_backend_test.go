package kittest

// These tests create a host that never has a node, such as a fake database, before the servers.

import (
	"context"
	"net/http"
	"os"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func serveHTTP(ctx context.Context, h *gossiptest.Host) {
	server := new(http.Server)
	defer context.AfterFunc(ctx, func() { server.Close() })()
	_ = server.Serve(h.Listen()) // always returns an error
}

// startOnWorker starts its node on one goroutine, and uses it on another. A preview leaves the second with a nil node.
func startOnWorker(ctx context.Context, h *gossiptest.Host) {
	var n *grapevine.Node
	var err error
	var wg sync.WaitGroup
	wg.Go(func() { n, err = grapevine.Start(ctx, grapevine.Config{Cluster: "c", Name: h.String(), Host: h}) })
	wg.Wait()
	if err != nil {
		h.Sim().Fatal(err)
	}
	wg.Go(func() { _ = n.Run(ctx) })
	wg.Wait()
}

func TestServingHostIsNotPreviewed(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "none")
	t.Setenv("GOSSIPTEST_RUNS", "1")
	for name, backend := range map[string]role{
		"Serve":                  answer,
		"HTTP":                   serveHTTP,
		"HTTP in the background": func(ctx context.Context, h *gossiptest.Host) { go serveHTTP(ctx, h) },
		"ListenPacket":           func(_ context.Context, h *gossiptest.Host) { h.ListenPacket() },
		"Receive": func(ctx context.Context, h *gossiptest.Host) {
			for range h.Receive(ctx) {
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			attempts := 0
			gossiptest.Run(t, func(s *gossiptest.Sim) {
				attempts++
				addCluster(s, 1, backend)
				addCluster(s, 2, func(ctx context.Context, h *gossiptest.Host) { _ = newBare(t, h.Config()).Run(ctx) })
				s.RunFor(time.Second)
			})
			if attempts != 1 {
				t.Errorf("the test function ran %d times, want once", attempts)
			}
		})
	}
}

func TestWorkersWaitForServerWithHealthCheck(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		addCluster(s, 1, func(ctx context.Context, h *gossiptest.Host) {
			go serveHTTP(ctx, h)
			after(5*time.Second, serve)(ctx, h)
		})
		withData := make(chan bool, 2)
		addWorkers(s, "Run", func(r readiness) { withData <- r.hasData })
		s.RunFor(10 * time.Second)
		if len(withData) != 2 || !<-withData || !<-withData {
			s.Error("a worker is not ready with the server's data")
		}
	})
}

const previewExplanation = "a call that creates a node never returns.*create the cluster with the first node before"

func TestCrashInPreviewIsExplained(t *testing.T) {
	if os.Getenv(childVariable) != "" {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			addCluster(s, 1, idle)
			addCluster(s, 1, startOnWorker)
			s.RunFor(time.Second)
		})
		return
	}
	if out := runChild(t, "0"); !regexp.MustCompile("(?s)" + previewExplanation + ".*nil pointer dereference").MatchString(out) {
		t.Errorf("want the explanation before the crash:\n%s", out)
	}
}

func TestCleanupAfterPreviewIsExplained(t *testing.T) {
	// Like a mock controller, each attempt registers a cleanup that expects a call at the end of the attempt.
	expectEnd := func(backend role) func(*testing.T) {
		return func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				hasEnded := false
				t.Cleanup(func() {
					if !hasEnded {
						t.Error("missing call")
					}
				})
				addCluster(s, 1, backend)
				addCluster(s, 1, func(ctx context.Context, h *gossiptest.Host) { _ = newBare(t, h.Config()).Run(ctx) })
				s.RunFor(time.Second)
				hasEnded = true
			})
		}
	}
	checkUsages(t, []string{"1"}, []usage{
		{"idle host", failing, "missing call.*" + previewExplanation, expectEnd(idle)},
		{"serving host", silent, "", expectEnd(answer)},
	})
}
