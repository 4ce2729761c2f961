package bottlenecktest

// .ci/released/bottlenecks compiles this file again for each earlier release, with the packages of that release and with its
// number added to the names "adapter" and "startAdapter". The file must therefore declare no other names, and use only the
// public API of those releases.

import (
	"context"
	"log/slog"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// An adapter implements node.
type adapter struct{ *grapevine.Node }

// startAdapter is a startFunc.
func startAdapter(ctx context.Context, cfg nodeConfig) (node, error) {
	n, err := grapevine.Start(ctx, grapevine.Config{
		Cluster:   "narrow",
		Name:      cfg.name,
		Transport: cfg.transport,
		Seeds:     cfg.seeds,
		DialOnly:  cfg.isDialOnly,
		Logger:    slog.New(slog.DiscardHandler),
		Configure: func(c *gossip.Config) { c.Timers.Ping, c.Timers.Dial = cfg.ping, cfg.dial },
	})
	if err != nil {
		return nil, err
	}
	return adapter{n}, nil
}

func (a adapter) members() int { return len(a.Members()) }

func (a adapter) put(key string, value []byte) error {
	return a.Put(context.Background(), keyPrefix+key, value, nil)
}

func (a adapter) entries() (n int) {
	for range a.Infos(keyPrefix) {
		n++
	}
	return n
}
