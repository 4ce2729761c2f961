package gossip

import (
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// recordOutcome records what the command c has done to its key, whose previous record was old. The argument err is the reason
// for a refusal. Of the node's own writes, recordOutcome omits the refreshes and those without an effect.
func (l *loop) recordOutcome(c *command, old *core.Record, err error) {
	if hook.Of(l.g).Recorder == nil || !c.writes() || c.Op == core.OpDescriptor && c.queued == nil {
		return
	}

	isApplied := err == nil && (c.Op == core.OpDescriptor || isReplaced(old, l.core.Record(c.Key)))
	isRefresh := c.byUpkeep && c.Op == core.OpAdd &&
		old != nil && old.State == wire.Live && readindex.IsOwn(old) && old.Value() == c.Value
	switch {
	case isApplied && !isRefresh:
		l.g.recordWrite(simhook.WriteApplied, c, nil)
	case err != nil, c.queued != nil:
		l.g.recordWrite(simhook.WriteDropped, c, err)
	}
}

// isReplaced reports whether rec comes from a different write than old. Either may be nil. Comparing the pointers is not
// enough, because a write that loses may still extend the retention of the winner.
func isReplaced(old, rec *core.Record) bool {
	if old == nil || rec == nil {
		return rec != nil
	}
	return rec.Stamp() != old.Stamp() || rec.State != wire.Expired && (rec.State != old.State || rec.Value() != old.Value())
}

// previousRecord returns the record that the input in may replace. It returns nil outside a simulation.
func (l *loop) previousRecord(in *core.Input) *core.Record {
	if l.sched == nil || in.Command == nil {
		return nil
	}
	if c := l.calls[in.Command.N]; c != nil && c.writes() {
		return l.core.Record(c.Key)
	}
	return nil
}
