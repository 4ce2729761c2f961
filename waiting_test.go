package grapevine_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A pod sets WaitReady, and keeps its entries on the disk of its machine. Its name differs from its address.
type pod struct {
	*gossiptest.Process[*grapevine.Node]
	node *grapevine.Node // set even before it is ready
	log  nodetest.Log
}

// podIPs returns the addresses of the first n pods.
func podIPs(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprint("10.1.0.", i+1))
	}
	return all
}

// launchPod starts pod i in the background, and lets its Start wait for the given time.
func launchPod(d *gossiptest.Deployment, i int, patience time.Duration, seeds []string) *pod {
	p := new(pod)
	p.Process = d.Launch(podIPs(i + 1)[i], func(ctx context.Context, h *gossiptest.Host) (*grapevine.Node, error) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		return grapevine.Start(ctx, grapevine.Config{
			Host: h, Cluster: "shop", Name: fmt.Sprint("pod-", i), Seeds: seeds, Dir: "data", WaitReady: true,
			Logger: p.log.Logger(slog.LevelWarn), Setup: func(n *grapevine.Node) error { p.node = n; return nil },
		})
	})
	return p
}

// startError waits until Start has returned, and returns its error.
func (p *pod) startError() error {
	_, err := p.Wait(2 * time.Hour)
	return err
}

// scaledToZero returns a deployment whose pods have run and stopped in turn. Only the disk of the last one has the key "last".
func scaledToZero(s *gossiptest.Sim, size int) *gossiptest.Deployment {
	d := gossiptest.NewDeployment(s)
	var pods []*pod
	for i := range size {
		pods = append(pods, launchPod(d, i, time.Minute, podIPs(size)))
	}
	for _, p := range pods {
		nodetest.Must(s, p.startError())
	}
	s.RunFor(10 * time.Second)
	for i, p := range pods {
		if i == size-1 {
			nodetest.Must(s, p.node.Put(s.Context(), "last", []byte("valid"), &gossip.WriteOptions{Stored: true}))
		}
		nodetest.Must(s, p.node.Shutdown(s.Context()))
		s.RunFor(5 * time.Second)
	}
	s.RunFor(time.Hour)
	return d
}

func TestFixedSeedsKeepConfirmedWritesAcrossAScaleToZero(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		d := scaledToZero(s, 3)
		var pods []*pod
		for i := range 2 {
			pods = append(pods, launchPod(d, i, time.Hour, podIPs(3)))
			s.RunFor(shortrun.Size(time.Minute, 10*time.Minute))
			for j, p := range pods {
				if p.node.CheckReady() == nil {
					s.Fatalf("pod %d is ready while %d of 3 pods run", j, len(pods))
				}
			}
		}
		for i, p := range append(pods, launchPod(d, 2, time.Hour, podIPs(3))) {
			nodetest.Must(s, p.startError())
			if got, err := p.node.GetInfo("last"); string(got) != "valid" {
				s.Errorf("pod %d: GetInfo = %q, %v, want the last write", i, got, err)
			}
		}
	})
}

func TestWaitingNodeNamesMissingMembersAndTheWayOut(t *testing.T) {
	const size = 6
	for _, tc := range []struct {
		name  string
		seeds []string
		back  int // the number of pods that return
	}{
		{name: "fixed seeds", seeds: podIPs(size), back: 1},
		{name: "fixed seeds and two pods", seeds: podIPs(size), back: 2},
		{name: "headless service", seeds: []string{"dns=running.svc"}, back: 1},
		{name: "failing DNS", seeds: []string{"dns=unknown.svc"}, back: 1},
		{name: "failing DNS and two pods", seeds: []string{"dns=unknown.svc"}, back: 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			shortrun.OnlyRows(t, "failing DNS and two pods")
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				d := scaledToZero(s, size)
				d.SetDNS("running.svc", podIPs(tc.back)...)
				for i := 1; i < tc.back; i++ {
					launchPod(d, i, time.Hour, tc.seeds)
				}
				p := launchPod(d, 0, 55*time.Second, tc.seeds)
				var missing []string
				for i := tc.back; i < size; i++ {
					missing = append(missing, fmt.Sprint("pod-", i))
				}
				names := "(" + strings.Join(missing, ", ") + ")"
				want := func(what string, got any, parts ...string) {
					s.Helper()
					for _, part := range parts {
						if !strings.Contains(fmt.Sprint(got), part) {
							s.Fatalf("%s lacks %q: %v", what, part, got)
						}
					}
				}

				s.RunFor(10 * time.Second) // two pods first catch up with each other
				for range 40 {
					want("CheckReady", p.node.CheckReady(), names, "bootstrap one of its nodes")
					s.RunFor(time.Second)
				}
				w := httptest.NewRecorder()
				grapevine.OperatorHandler(p.node).ServeHTTP(w, localRequest("GET", "/ready"))
				want("the probe", w.Body, names, "POST /ready?bootstrap")
				want("the log", p.log.Records("node is not ready yet", slog.LevelWarn), names, "(*grapevine.Node).Bootstrap")
				want("the error of Start", p.startError(), names, "(*grapevine.Node).Bootstrap")

				p = launchPod(d, 0, 30*time.Second, tc.seeds)
				s.RunFor(10 * time.Second)
				nodetest.Must(s, p.node.Bootstrap())
				nodetest.Must(s, p.startError())
			})
		})
	}
}
