package bottlenecktest

import (
	"context"
	"log/slog"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// A node is a member of the cluster.
type node struct{ *grapevine.Node }

func startNode(ctx context.Context, cfg nodeConfig) (*node, error) {
	n, err := grapevine.Start(ctx, grapevine.Config{
		Cluster:   "narrow",
		Name:      cfg.name,
		Transport: cfg.transport,
		Seeds:     cfg.seeds,
		DialOnly:  cfg.isDialOnly,
		Logger:    slog.New(slog.DiscardHandler),
		Setup:     (*grapevine.Node).Bootstrap, // no list of seeds shows when a cluster with the seed "*" is complete
		Configure: func(c *gossip.Config) { c.Timers.Ping, c.Timers.Dial = cfg.ping, cfg.dial },
	})
	if err != nil {
		return nil, err
	}
	return &node{n}, nil
}

// members returns the number of live members, including the node.
func (n *node) members() int { return len(n.Members()) }

func (n *node) put(key string, value []byte) error {
	return n.Put(context.Background(), keyPrefix+key, value, nil)
}

// entries returns the number of entries that any node has put.
func (n *node) entries() (count int) {
	for range n.Infos(keyPrefix) {
		count++
	}
	return count
}
