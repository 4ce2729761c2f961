package gossip

import (
	"fmt"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
)

// SystemConfig is the configuration of the whole system: values by key, which its Lookup finds. It
// is published like any other info, by AddInfoProto under KeySystemConfig.
type SystemConfig = gossippb.SystemConfig

// GetSystemConfig returns a copy of the system config, the value under KeySystemConfig. If that
// value does not decode, was deleted or has expired, it returns the last one that did decode, or
// nil if there was none. Values that do not decode are logged and counted in
// Stats.BadSystemConfigs. GetSystemConfig never blocks, and sees this node's own writes at once.
func (g *Gossip) GetSystemConfig() *SystemConfig {
	if w, ok := g.commands.pendingUnder(KeySystemConfig); ok && !w.deleted {
		if cfg, err := decodeSystemConfig([]byte(w.value)); err == nil {
			return cfg
		}
	}
	if rec := g.system.Load(); rec != nil {
		cfg, _ := decodeSystemConfig([]byte(rec.Value())) // it has decoded before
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

// RegisterSystemConfigCallback calls f with the system config: at once if one is known, then with
// each new one that decodes. f owns its argument.
//
// The calls follow the rules of RegisterCallback: they are made one after the other, on a goroutine
// of their own. Of the configs that arrive during a call, f gets the latest. It is not called when
// the same bytes are written again. unregister and the errors are the same, too.
func (g *Gossip) RegisterSystemConfigCallback(f func(*SystemConfig)) (unregister func(), err error) {
	const what = "register system config callback"
	if f == nil {
		return nil, fmt.Errorf("%s: %w: nil function", what, ErrConfig)
	}
	p := keymatch.Exact(KeySystemConfig)
	w := newCallback(g, p, "system config callback", func(rec *core.Record) {
		cfg, _ := decodeSystemConfig([]byte(rec.Value())) // it has decoded before
		f(cfg)
	})
	w.isSystemConfig = true
	if err := g.register(w, KeySystemConfig); err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return w.release, nil
}
