package main

import (
	"errors"
	"fmt"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// forwardEvents checks that the release forwards events. The sender and the subscriber run in this process, and
// are dial-only, so they cannot link to each other and the released node is the only path between them.
func (c *cluster) forwardEvents(released string, step func(string, ...any)) error {
	const (
		capacity = 1024 // the default of events.Options.Capacity
		total    = 3000 // the sender reuses each key twice
	)
	if err := c.start(1, released); err != nil {
		return err
	}
	sender, stopSender, err := c.startDialOnly(2)
	if err != nil {
		return err
	}
	defer stopSender()
	subscriber, stopSubscriber, err := c.startDialOnly(3)
	if err != nil {
		return err
	}
	defer stopSubscriber()

	topic := events.NewTopic("numbers", gossip.JSON[int](), nil)
	numbers, err := topic.Subscribe(c.ctx, events.For(subscriber), nil)
	if err != nil {
		return err
	}
	// An event is safe from being overwritten for only a second, so a process that stalls for longer would cause a gap. The
	// sender therefore reuses a key only after the subscriber has received its event.
	unread := make(chan struct{}, capacity)
	published := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < total && err == nil; i++ {
			select {
			case unread <- struct{}{}:
				err = topic.Publish(c.ctx, events.For(sender), i)
			case <-c.ctx.Done():
				err = c.ctx.Err()
			}
		}
		published <- err
	}()
	received := 0
	for e := range numbers {
		if n, err := e.Value(); n != received || err != nil {
			return fmt.Errorf("event %d is %d, %v", received, n, err)
		}
		<-unread
		received++
		if received == total {
			break
		}
	}
	if err := errors.Join(<-published, c.ctx.Err()); err != nil {
		return fmt.Errorf("after %d events: %w", received, err)
	}
	if peers := append(subscriber.Incoming(), subscriber.Outgoing()...); len(peers) != 1 || peers[0] != 1 {
		return fmt.Errorf("the subscriber has the peers %v, want only the released node", peers)
	}
	step("%d events arrived in order through the released node", received)
	return errors.Join(stopSender(), stopSubscriber(), c.stop(1, false))
}

// upgradeRooms replaces two nodes of .ci/released/rooms one by one, and then rolls one back. At each stage, every node
// publishes on all topics, and must have received all events so far, including those from before its start.
func (c *cluster) upgradeRooms(released, current string, step func(string, ...any)) error {
	const rooms = 400
	var rounds []string
	exchange := func(ids ...int) func() error {
		return func() (err error) {
			for _, id := range ids {
				round := fmt.Sprint("round", len(rounds))
				rounds, err = append(rounds, fmt.Sprint(round, "=", rooms)), errors.Join(err, c.tell(id, round))
			}
			for _, id := range ids {
				err = errors.Join(err, c.expect(id, rounds...))
			}
			return err
		}
	}
	start := func(id int, program string) func() error { return func() error { return c.start(id, program) } }
	stop := func(id int) func() error { return func() error { return c.stop(id, false) } }
	err := inOrder(
		start(1, released), start(2, released), start(3, current), exchange(1, 2, 3),
		stop(1), start(4, current), exchange(2, 3, 4),
		stop(2), exchange(3, 4),
		start(5, released), stop(3), exchange(4, 5),
		stop(4), exchange(5), stop(5),
	)
	if err == nil {
		step("both builds received %d events on each of %d topics, without a gap", len(rounds), rooms)
	}
	return err
}

// startDialOnly starts a dial-only node in this process, with node 1 as its seed.
func (c *cluster) startDialOnly(id gossip.NodeID) (g *gossip.Gossip, stop func() error, err error) {
	seed, err := resolver.Parse("tcp=" + c.nodes[1].addr)
	if err != nil {
		return nil, nil, err
	}
	t, err := grpctransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		return nil, nil, err
	}
	g, err = gossip.New(gossip.Config{
		ClusterID: "released", NodeID: id, DialOnly: true, Transport: t, Resolvers: []resolver.Resolver{seed},
	})
	if err != nil {
		return nil, nil, errors.Join(err, t.Close())
	}
	stop = g.Start(c.ctx)
	if err := g.WaitReady(c.ctx); err != nil {
		return nil, nil, errors.Join(err, stop())
	}
	return g, stop, nil
}
