package grapevine_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// A deployment runs pods that set WaitReady and keep their stores. The name of a pod differs from its address.
type deployment struct {
	t       *testing.T
	network *gossiptest.Network
	stores  []storage.Memory
	seeds   resolver.Resolver
}

type pod struct {
	*grapevine.Node
	log     *nodetest.Log
	started chan error // receives the result of Start
}

func podAddr(i int) transport.Addr { return transport.MakeAddr("mem", fmt.Sprint("ip-", i)) }

// allPods is a fixed list of seeds.
func (d *deployment) allPods() resolver.Resolver {
	var addrs []transport.Addr
	for i := range d.stores {
		addrs = append(addrs, podAddr(i))
	}
	return resolver.Static(addrs...)
}

// launch starts pod i in the background, and lets its Start wait for the given time.
func (d *deployment) launch(i int, patience time.Duration) pod {
	p := pod{log: new(nodetest.Log), started: make(chan error, 1)}
	created := make(chan *grapevine.Node)
	ctx, cancel := context.WithTimeout(d.t.Context(), patience)
	go func() {
		defer cancel()
		_, err := grapevine.Start(ctx, grapevine.Config{
			Cluster: "shop", Name: fmt.Sprint("pod-", i), Store: &d.stores[i], WaitReady: true,
			Transport: d.network.Listen(podAddr(i).String()), Resolvers: []resolver.Resolver{d.seeds},
			Logger: p.log.Logger(slog.LevelWarn), Configure: nodetest.Seeder(d.t, nil),
			Setup: func(n *grapevine.Node) error { created <- n; return nil },
		})
		p.started <- err
	}()
	p.Node = <-created
	d.t.Cleanup(func() { p.Close() })
	return p
}

// scaledToZero returns a deployment whose pods have run and stopped in turn. Only the store of the last one has the key "last".
func scaledToZero(t *testing.T, size int) *deployment {
	d := &deployment{t: t, network: gossiptest.NewNetwork(nil, nil), stores: make([]storage.Memory, size)}
	d.seeds = d.allPods()
	var pods []pod
	for i := range size {
		pods = append(pods, d.launch(i, time.Minute))
	}
	for _, p := range pods {
		nodetest.Must(t, <-p.started)
	}
	time.Sleep(time.Minute)
	for i, p := range pods {
		if i == size-1 {
			nodetest.Must(t, p.Put(t.Context(), "last", []byte("valid"), &gossip.WriteOptions{Stored: true}))
		}
		nodetest.Must(t, p.Shutdown(t.Context()))
		time.Sleep(5 * time.Second)
	}
	time.Sleep(time.Hour)
	return d
}

func TestFixedSeedsKeepConfirmedWritesAcrossAScaleToZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := scaledToZero(t, 3)
		var pods []pod
		for i := range 2 {
			pods = append(pods, d.launch(i, time.Hour))
			time.Sleep(10 * time.Minute)
			for j, p := range pods {
				if p.CheckReady() == nil {
					t.Fatalf("pod %d is ready while %d of 3 pods run", j, len(pods))
				}
			}
		}
		for _, p := range append(pods, d.launch(2, time.Hour)) {
			nodetest.Must(t, <-p.started)
			nodetest.WantInfo(t, p.Gossip, "last", "valid")
		}
	})
}

func TestWaitingNodeNamesMissingMembersAndTheWayOut(t *testing.T) {
	const size = 6
	failing := resolver.Func(func(context.Context) ([]transport.Addr, error) { return nil, errors.New("no such host") })
	for _, tc := range []struct {
		name  string
		seeds func(*deployment) resolver.Resolver
		back  int // the number of pods that return
	}{
		{name: "fixed seeds", seeds: (*deployment).allPods, back: 1},
		{name: "fixed seeds and two pods", seeds: (*deployment).allPods, back: 2},
		{name: "headless service", seeds: func(d *deployment) resolver.Resolver { return d.network.Resolver() }, back: 1},
		{name: "failing DNS", seeds: func(*deployment) resolver.Resolver { return failing }, back: 1},
		{name: "failing DNS and two pods", seeds: func(*deployment) resolver.Resolver { return failing }, back: 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := scaledToZero(t, size)
				d.seeds = tc.seeds(d)
				for i := 1; i < tc.back; i++ {
					d.launch(i, time.Hour)
				}
				p := d.launch(0, 55*time.Second)
				var missing []string
				for i := tc.back; i < size; i++ {
					missing = append(missing, fmt.Sprint("pod-", i))
				}
				names := "(" + strings.Join(missing, ", ") + ")"
				want := func(what string, got any, parts ...string) {
					t.Helper()
					for _, part := range parts {
						if !strings.Contains(fmt.Sprint(got), part) {
							t.Fatalf("%s lacks %q: %v", what, part, got)
						}
					}
				}

				time.Sleep(10 * time.Second) // two pods first catch up with each other
				for range 40 {
					want("CheckReady", p.CheckReady(), names, "bootstrap one of its nodes")
					time.Sleep(time.Second)
				}
				w := httptest.NewRecorder()
				grapevine.OperatorHandler(p.Node).ServeHTTP(w, localRequest("GET", "/ready"))
				want("the probe", w.Body, names, "POST /ready?bootstrap")
				want("the log", p.log.Records("node is not ready yet", slog.LevelWarn), names, "(*grapevine.Node).Bootstrap")
				want("the error of Start", <-p.started, names, "(*grapevine.Node).Bootstrap")

				p = d.launch(0, 30*time.Second)
				time.Sleep(10 * time.Second)
				nodetest.Must(t, p.Bootstrap())
				nodetest.Must(t, <-p.started)
			})
		})
	}
}
