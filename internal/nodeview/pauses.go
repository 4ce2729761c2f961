package nodeview

import (
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// Paused returns the total time by which the event loop of g was late, because the process was suspended or short of CPU.
// It never decreases. Package gossip/metrics calls it, so it is as permanent as a public name.
func Paused(g *gossip.Gossip) time.Duration { return hook.Of(g).Pauses().Total }
