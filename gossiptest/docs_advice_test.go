package gossiptest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// This file contains the code to which docs/simulator.md links, and the filter in the comment of InfoOptions.

// greeter is a service that uses a node, but does not run it.
type greeter struct{ node *gossip.Gossip }

func (g *greeter) Run(ctx context.Context) error {
	if err := g.node.AddInfo(fmt.Sprint("hello/", g.node.GetNodeID()), nil, 0); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

type greeterApp struct {
	service *greeter
	node    *gossip.Gossip
}

func newGreeterApp(h *gossiptest.Host) *greeterApp {
	g, err := gossip.New(h.Config())
	if err != nil {
		h.Sim().Fatal(err)
	}
	return &greeterApp{service: &greeter{g}, node: g}
}

func (a *greeterApp) Run(ctx context.Context) error {
	stop := a.node.Start(context.WithoutCancel(ctx)) // the node stops last
	return errors.Join(a.service.Run(ctx), stop())
}

func TestNodeAndService(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, newGreeterApp)
		s.Eventually(5*time.Second, "the greeting arrives", func() error {
			_, err := c.App(1).node.GetInfo(fmt.Sprint("hello/", c.App(0).node.GetNodeID()))
			return err
		})
	})
}

// serveOrTick handles one request or one tick, and prefers the request if both are ready.
func serveOrTick(requests <-chan string, ticks <-chan time.Time, serve func(string), tick func()) {
	select {
	case r := <-requests:
		serve(r)
	default:
		select {
		case r := <-requests:
			serve(r)
		case <-ticks: // requests are served first
			tick()
		}
	}
}

func TestSelectWithPriority(t *testing.T) {
	requests, ticks := make(chan string, 1), make(chan time.Time, 1)
	requests <- "request"
	ticks <- time.Time{}
	serveOrTick(requests, ticks, func(string) {}, func() { t.Error("the tick came before the request") })
}

func TestFilterBesideInfoOptions(t *testing.T) {
	sameReason := cmp.FilterValues(func(a, b events.Gap) bool { return a.Reason == b.Reason }, cmp.Ignore())
	if diff := cmp.Diff(events.Gap{Count: 1}, events.Gap{Count: 2}, gossiptest.InfoOptions(), sameReason); diff != "" {
		t.Errorf("gaps with the same reason differ:\n%s", diff)
	}
	if cmp.Equal(events.Gap{Reason: events.SenderLost}, events.Gap{Reason: events.Undecodable}, gossiptest.InfoOptions(), sameReason) {
		t.Error("gaps with different reasons are equal")
	}
}
