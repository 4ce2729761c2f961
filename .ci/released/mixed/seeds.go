package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// silentSeeds is the number of seeds without a machine. It is more than the default of MaxPeers.
const silentSeeds = 12

// A darkTransport can dial only the address live. Other dials get no response.
type darkTransport struct {
	transport.Transport
	live  string
	dials atomic.Int64 // to the live address
}

func (t *darkTransport) Unwrap() transport.Transport { return t.Transport }

func (t *darkTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	if to.String() != t.live {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	t.dials.Add(1)
	return t.Transport.Dial(ctx, to)
}

// searchSeeds starts nodes in this process whose only live seed runs the release, until one has found that seed with a
// probe, which takes a second dial to join. Each node must get the cluster's entries.
func (c *cluster) searchSeeds(released string, step func(string, ...any)) error {
	if err := errors.Join(c.start(1, released), c.write(1, "first", 1), c.agree()); err != nil {
		return err
	}
	seeds := []string{c.nodes[1].addr}
	for i := range silentSeeds {
		seeds = append(seeds, fmt.Sprintf("127.0.0.1:%d", i+1)) // never dialed; see darkTransport
	}

	for seed := uint64(1); ; seed++ {
		inner, err := grpctransport.Listen("127.0.0.1:0", nil)
		if err != nil {
			return err
		}
		t := &darkTransport{Transport: inner, live: seeds[0]}
		n, err := grapevine.Start(c.ctx, grapevine.Config{
			Cluster: "released", Name: fmt.Sprint("new-", seed), Transport: t, Seeds: seeds, WaitReady: true,
			Logger: slog.New(slog.DiscardHandler), Configure: func(c *gossip.Config) { c.Seed = seed },
		})
		if err != nil {
			return err
		}

		dials := t.dials.Load()
		_, err = n.GetInfo(key(1, "first", 0))
		if err := errors.Join(err, n.Close()); err != nil {
			return err
		}
		if dials > 1 {
			step("start %d found the only live seed of %d with a probe", seed, len(seeds))
			return c.stopAll()
		}
	}
}
