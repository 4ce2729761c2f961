package gossip

import (
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A pendingConfig holds the latest valid system config that is queued. The pending write of KeySystemConfig cannot serve for
// that, because a deletion or an invalid value may have replaced it, and GetSystemConfig must then not return to an older
// config. Changing a pendingConfig requires commands.mu.
type pendingConfig struct {
	write atomic.Pointer[pendingWrite] // nil if no valid config is queued
}

// writesValidConfig reports whether c writes a system config that can be decoded.
func (c *command) writesValidConfig() bool {
	if c.Op != core.OpAdd || c.Key != KeySystemConfig {
		return false
	}
	_, err := decodeSystemConfig([]byte(c.Value))
	return err == nil
}

func (p *pendingConfig) set(w *pendingWrite) { p.write.Store(w) }

// end forgets the config if the command c has written it.
func (p *pendingConfig) end(c *command) {
	if w := p.write.Load(); w != nil && w.n == c.N {
		p.write.Store(nil)
	}
}

// endIfLosing forgets the config if it loses to rec, which has arrived from a peer.
func (p *pendingConfig) endIfLosing(rec *core.Record) {
	if w := p.write.Load(); w != nil && rec.Key() == KeySystemConfig && w.losesTo(rec) {
		p.write.Store(nil)
	}
}
