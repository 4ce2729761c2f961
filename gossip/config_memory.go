package gossip

import (
	"cmp"
	"encoding/binary"
	"log/slog"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/platform/memlimit"
)

// A memorySizing holds what a node knows of its memory when it is created.
type memorySizing struct {
	share           int64           // the bytes that the entries may take by default, or math.MaxInt64 if there is no limit
	source          memlimit.Source // where Limits.Bytes comes from; zero if it is defaultBytes
	isRuntimeTooLow bool            // the runtime has a limit that is too small to count
}

// sizeForMemory finds the memory limit from which the defaults of c.Limits are derived: that of the runtime, or else that of
// the operating system. In a simulation and on the network of package memnet no limit applies, because a test must run the same
// way on every machine.
func (c *Config) sizeForMemory(traits pluginTraits) memorySizing {
	m := memorySizing{share: math.MaxInt64}
	var limit memlimit.Limit
	if simhook.Of(c.Clock) == nil && traits.addr.Network() != simhook.Network {
		limit, m.isRuntimeTooLow = memlimit.OfRuntime()
		if limit.Heap == 0 {
			limit = memlimit.OfSystem()
		}
	}
	if limit.Heap > 0 {
		m.share = limit.EntryBytes()
	}
	switch {
	case c.Limits.Bytes != 0:
		m.source = memlimit.Setting
	case m.share < defaultBytes:
		m.source = limit.Source
	}
	return m
}

// warnBytes returns the size of the entries from which the node warns even if Limits.Bytes is not near. It does so
// unless someone has chosen a limit for this process, which may have to share its machine with others.
func (m memorySizing) warnBytes() int64 {
	if m.source == 0 || m.source == memlimit.Machine {
		return defaultWarnBytes
	}
	return math.MaxInt64
}

// reportMemory logs how the node has been sized for its memory.
func (g *Gossip) reportMemory() {
	if g.memory.isRuntimeTooLow {
		g.report(nodelog.Event{
			Level: slog.LevelWarn,
			Text:  "GOMEMLIMIT is below 16 MiB, so the node does not derive its limits from it; include the unit, as in GOMEMLIMIT=512MiB",
		})
	}
	if source := g.memory.source; source != 0 && source != memlimit.Setting {
		g.report(nodelog.Event{
			Level: slog.LevelInfo,
			Text:  "derived Limits.Bytes from the memory limit",
			Args:  []any{"limit", g.cfg.Limits.Bytes, "source", source.String()},
		})
	}
}

// limitOrigin completes a sentence that begins with "the node's limit". The argument limit is Limits.Bytes of the node with
// the given ID, which may be this node. The caller must not hold commands.mu.
func (g *Gossip) limitOrigin(id NodeID, limit int64) string {
	const sourceField = 28
	value, _ := binary.Uvarint(descriptorField([]byte(g.encodedDescriptor(id)), sourceField, protowire.VarintType))
	source := memlimit.Source(min(value, math.MaxUint32))
	if id == g.GetNodeID() {
		source = cmp.Or(source, g.memory.source) // the node may have no descriptor yet
	}
	if source == 0 && limit == defaultBytes {
		return "is the highest default"
	}
	return source.Origin()
}
