package gossip

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// This file detects calls that are valid but almost certainly mistakes. A call that can never have the intended
// effect returns an error. Any other only logs a warning, because a working program may depend on it.

// checkReserved returns an error if c would replace the descriptor of a known node with other data. Such a write
// makes the node disappear from member lists, and the node overwrites the data when it republishes its descriptor.
func (g *Gossip) checkReserved(c *command) error {
	if c.Op != core.OpAdd || !syskeys.IsDescriptor(c.Key) {
		return nil
	}
	id, _ := descriptorNode(c.Key)
	if id == 0 || describes(c.Value, id) || id != g.GetNodeID() && g.descriptorRecord(id) == nil {
		return nil
	}
	return fmt.Errorf("%w: it is reserved for the descriptor of node %d; use a prefix other than %q",
		ErrBadKey, id, KeyNodeIDPrefix)
}

// describes reports whether value is an encoded descriptor of the given node.
func describes(value string, id NodeID) bool {
	d := syskeys.DecodeDescriptor([]byte(value))
	return d != nil && NodeID(d.GetNodeId()) == id
}

// descriptorRecord returns the record of a node's descriptor, or nil if the key is absent or holds other data.
func (g *Gossip) descriptorRecord(id NodeID) *core.Record {
	if rec := g.records.Get(MakeNodeIDKey(id)); rec != nil && describes(rec.Value(), id) {
		return rec
	}
	return nil
}

// warnIfReserved logs a warning if the write or deletion c interferes with a reserved key.
func (l *loop) warnIfReserved(c *command) {
	var text string
	switch {
	case c.Op == core.OpDelete && !c.isUnbar && syskeys.IsBan(c.Key) && l.g.records.Get(c.Key) != nil:
		text = "the application deleted a reserved key, which lifts a ban; if that was a mistake, call Bar again"
	case !syskeys.IsReserved(c.Key) || l.isConventional(c):
		return
	case c.isProtected:
		text = "the application deleted a reserved key, which stays while it is in use; skip the reserved keys"
	case c.Op == core.OpDelete:
		text = "the application deleted a reserved key, which may disrupt membership"
	default:
		text = "the application wrote a reserved key, which may disrupt membership; use another key"
	}
	l.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: text, Key: c.Key})
}

// isConventional reports whether c uses a reserved key as intended. Programs that are ported from CockroachDB
// publish the cluster ID, the sentinel and descriptors themselves, and members.View.Forget deletes the descriptor
// of a failed node.
func (l *loop) isConventional(c *command) bool {
	id, isNode := descriptorNode(c.Key)
	switch {
	case c.Op == core.OpDelete && isNode:
		rec := l.g.descriptorRecord(id)
		return rec == nil || l.g.records.Get(syskeys.Suspicion(uint64(id), rec.Stamp().Wall)) != nil
	case c.Op == core.OpDelete:
		return false
	case isNode:
		return describes(c.Value, id)
	case c.Key == KeySentinel: // a sentinel that never expires cannot reveal a partition
		return c.TTL > 0 && (c.Value == l.state.cluster || l.state.cluster == "")
	}
	return c.Key == KeyClusterID // a wrong cluster ID is refused with an error
}

// warnIfPattern logs a warning if prefix, which is matched literally, looks like a regular expression or a glob and
// therefore probably matches no key. The argument "use" names the setting or method that received the prefix.
func (g *Gossip) warnIfPattern(use, prefix string) {
	if strings.HasPrefix(prefix, "^") || strings.HasSuffix(prefix, "*") {
		g.warnOnce(use, nodelog.Event{Key: prefix, Args: []any{"what", use},
			Text: `key prefix looks like a pattern but is matched literally; use a plain prefix such as "load:"`})
	}
}

// warnOnce logs e as a warning, unless the node has already logged one of this kind. The kind must be a constant.
func (g *Gossip) warnOnce(kind string, e nodelog.Event) {
	if _, warned := g.warned.LoadOrStore(kind, nil); !warned {
		e.Level = slog.LevelWarn
		e.Locate(g.cfg.Logger)
		g.report(e)
	}
}
