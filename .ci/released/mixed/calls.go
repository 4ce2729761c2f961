package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// query joins a node of each build from this process, and queries the cluster. Both nodes must respond that they have no handler.
func (c *cluster) query(released, current string, step func(string, ...any)) error {
	if err := errors.Join(c.start(1, released), c.start(2, current), c.write(2, "first", 1), c.agree()); err != nil {
		return err
	}
	seed, err := resolver.Parse("tcp=" + c.nodes[1].addr)
	if err != nil {
		return err
	}
	t, err := grpctransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		return err
	}
	g, err := gossip.New(gossip.Config{ClusterID: "released", NodeID: 3, Transport: t, Resolvers: []resolver.Resolver{seed}})
	if err != nil {
		return errors.Join(err, t.Close())
	}
	stop := g.Start(c.ctx)
	defer stop() // for an early return
	e := calls.For(g)
	for len(e.Members()) < 3 {
		if c.ctx.Err() != nil {
			return fmt.Errorf("the members are %v: %w", e.Members(), c.ctx.Err())
		}
		time.Sleep(10 * time.Millisecond)
	}

	err = calls.NewMethod("ping", gossip.Bytes(), gossip.Bytes(), nil).Query(c.ctx, e, nil, nil).Wait()
	q, ok := errors.AsType[*calls.QueryError](err)
	if !ok || len(q.Missing) != 3 || e.Stats().Dials != 2 ||
		!errors.Is(q.Missing[0], calls.ErrNoHandler) || !errors.Is(q.Missing[1], calls.ErrNoHandler) {
		return fmt.Errorf("the query took %d dials and returned: %v", e.Stats().Dials, err)
	}
	step("%v", q.Missing[0])
	return errors.Join(stop(), c.stop(1, false), c.stop(2, false))
}
