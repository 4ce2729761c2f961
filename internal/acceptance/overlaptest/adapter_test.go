package overlaptest

// .ci/released/overlaps compiles this file again with the packages of the latest release, and with "Released" added to the names
// "adapter" and "startAdapter". The file must therefore declare no other names, and use only public API that the release has too.

import (
	"context"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// An adapter implements node.
type adapter struct{ *grapevine.Node }

// startAdapter is a startFunc.
func startAdapter(ctx context.Context, cfg nodeConfig) (node, error) {
	var persist []string
	if cfg.store != nil {
		persist = []string{keyPrefix + cfg.persists}
	}
	n, err := grapevine.Start(ctx, grapevine.Config{
		Cluster:   "any", // Configure replaces it, because only gossip.Config may name no cluster
		Name:      cfg.name,
		Store:     cfg.store,
		Persist:   persist,
		Transport: cfg.transport,
		Resolvers: cfg.resolvers,
		Clock:     cfg.clock,
		Logger:    cfg.logger,
		Configure: func(c *gossip.Config) {
			c.ClusterID = cfg.cluster
			c.KeepNodeID = cfg.keepsID
			c.Seed = cfg.seed
			c.Timers.Ping = cfg.ping
			c.Timers.Resolve = cfg.ping
			c.Timers.TombstoneTTL = cfg.tombstoneTTL
			c.Limits.Infos = cfg.maxInfos
			c.Limits.Tombstones = cfg.maxTombstones
			c.Limits.Bytes = cfg.maxBytes
			c.Limits.Value = cfg.maxValue
		},
	})
	if err != nil {
		return nil, err
	}
	return adapter{n}, nil
}

func (a adapter) apply(ctx context.Context, c change, isStored bool) error {
	opts := &gossip.WriteOptions{TTL: c.ttl, Version: c.version, Repair: c.isRepair, Stored: isStored}
	if c.isDeletion() {
		return a.Delete(ctx, keyPrefix+c.key, opts)
	}
	return a.Put(ctx, keyPrefix+c.key, []byte(c.value), opts)
}

func (a adapter) entries() entries {
	all := make(entries)
	for key, info := range a.Infos(keyPrefix) {
		all[key[len(keyPrefix):]] = string(info.Value)
	}
	return all
}

func (a adapter) has(key string) bool {
	_, err := a.GetInfo(keyPrefix + key)
	return err == nil
}

func (a adapter) storeErrors() uint64 { return a.Stats().StoreErrors }
