package gossip

import (
	"fmt"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
)

// A SystemConfig is a cluster-wide configuration: a set of key-value pairs that is replicated as a single entry.
// Use its Lookup method to read a value. To publish it, call [Gossip.AddInfoProto] with [KeySystemConfig].
type SystemConfig = gossippb.SystemConfig

// GetSystemConfig returns a copy of the latest valid [SystemConfig], or nil if the node has never had one. If the
// entry under [KeySystemConfig] is deleted, expires or is replaced by a value that cannot be decoded,
// GetSystemConfig keeps returning the last valid config. Values that cannot be decoded are logged and counted in
// [Stats.BadSystemConfigs].
//
// GetSystemConfig exists for compatibility with CockroachDB. Prefer [Key.Value] on a key of your own.
//
// GetSystemConfig never blocks, and sees this node's own writes immediately.
func (g *Gossip) GetSystemConfig() *SystemConfig {
	if w, ok := g.commands.pendingUnder(KeySystemConfig); ok && !w.deleted {
		if cfg, err := decodeSystemConfig([]byte(w.value)); err == nil {
			return cfg
		}
	}
	if rec := g.system.Load(); rec != nil {
		cfg, _ := decodeSystemConfig([]byte(rec.Value())) // cannot fail: the value was validated on arrival
		return cfg
	}
	return nil
}

func decodeSystemConfig(content []byte) (*SystemConfig, error) {
	cfg := new(SystemConfig)
	if err := cfg.UnmarshalVT(content); err != nil {
		return nil, fmt.Errorf("decode system config: %w", err)
	}
	return cfg, nil
}

// RegisterSystemConfigCallback arranges for f to be called with the current [SystemConfig], if there is one, and
// then with each new valid config. The callback may retain or modify its argument.
//
// RegisterSystemConfigCallback exists for compatibility with CockroachDB. Prefer [Key.Watch] on a key of your own.
//
// The calls follow the rules of [Gossip.RegisterCallback]. They are made one at a time, on a dedicated goroutine.
// If several configs arrive during a call, f receives only the latest, and f is not called when an identical config
// is written again. The unregister function and the errors are also the same.
func (g *Gossip) RegisterSystemConfigCallback(f func(*SystemConfig)) (unregister func(), err error) {
	const what = "register system config callback"
	if f == nil {
		return nil, fmt.Errorf("%s: %w: nil function", what, ErrConfig)
	}
	p := keymatch.Exact(KeySystemConfig)
	w := newCallback(g, p, "system config callback", func(rec *core.Record) {
		cfg, _ := decodeSystemConfig([]byte(rec.Value())) // cannot fail: the value was validated on arrival
		f(cfg)
	})
	w.isSystemConfig = true
	if err := g.register(w, KeySystemConfig); err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return w.release, nil
}
