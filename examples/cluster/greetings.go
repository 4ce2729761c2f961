package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// The nodes greet each other with events and calls, which the live page lists under Topics and Calls.
var (
	greetings = events.NewTopic("greetings", gossip.JSON[string](), nil)
	hello     = calls.NewMethod("hello", gossip.JSON[string](), gossip.JSON[string](), nil)
)

// greetingTimeout limits the wait for a node that does not respond.
const greetingTimeout = 5 * time.Second

// serveGreetings makes n answer the calls of other nodes and receive their events, until it stops.
func (n *node) serveGreetings() error {
	err := hello.Handle(calls.For(n.gossip), func(context.Context, calls.Caller, string) (string, error) {
		return greeting(n.id), nil
	})
	if err != nil {
		return err
	}
	received, err := greetings.Subscribe(context.Background(), events.For(n.gossip), nil)
	if err != nil {
		return err
	}
	n.readers.Go(func() {
		for range received { // A real program would act on each event. The page counts them.
		}
	})
	return nil
}

func greeting(from gossip.NodeID) string { return fmt.Sprint("hello from node ", from) }

// publishGreeting publishes one event from g.
func publishGreeting(ctx context.Context, g *gossip.Gossip) error {
	ctx, cancel := context.WithTimeout(ctx, greetingTimeout)
	defer cancel()
	return greetings.Publish(ctx, events.For(g), greeting(g.GetNodeID()))
}

// callAll calls every living member from g. The error names those that have not answered.
func callAll(ctx context.Context, g *gossip.Gossip) error {
	ctx, cancel := context.WithTimeout(ctx, greetingTimeout)
	defer cancel()
	return hello.Query(ctx, calls.For(g), greeting(g.GetNodeID()), nil).Wait()
}

// greet makes the first living nodes publish an event, and each living node call the next, so that every page has
// something to show.
func (c *cluster) greet(ctx context.Context) error {
	const publishers = 3
	alive := c.alive()
	var errs []error
	for i, n := range alive {
		if i < publishers {
			errs = append(errs, publishGreeting(ctx, n.gossip))
		}
		_, err := hello.Call(ctx, calls.For(n.gossip), alive[(i+1)%len(alive)].id, greeting(n.id))
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
