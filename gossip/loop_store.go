package gossip

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/persist"
)

// persisted tells the core that incarnation n is durable.
func (l *loop) persisted(n uint64) {
	l.state.incarnation = n
	l.publishStatus()
	l.step(core.Input{Kind: core.InPersisted, Incarnation: n})
}

// A storeFlush is a pending call that the Store completes when it has persisted the earlier changes.
type storeFlush struct {
	calls pendingCalls
	n     uint64
}

func startFlush(calls pendingCalls, queue *commands, entries *persist.Entries) storeFlush {
	f := storeFlush{calls, queue.next()}
	calls[f.n] = &command{N: f.n, Op: core.OpSync, until: untilWritten, reply: make(chan response, 1)}
	if !entries.Await(f.n) {
		f.Abandon()
	}
	return f
}

func (f storeFlush) IsDone() bool { return f.calls[f.n] == nil }
func (f storeFlush) Abandon()     { delete(f.calls, f.n) }

// flushForCore starts the flush that core.Outputs.Flush asks for, unless it is in progress, and tells the core once it is done.
// The core takes steps at short intervals while it waits.
func (l *loop) flushForCore() {
	if l.flush == nil {
		l.flush = new(startFlush(l.calls, &l.g.commands, &l.store.Entries))
	}
	if l.flush.IsDone() {
		l.flush = nil
		l.jobs.Post(func() { l.step(core.Input{Kind: core.InFlushed}) })
	}
}

// awaitMissing starts to wait for the members of the previous run, once this node has caught up with the cluster or has
// found no peers. It then publishes and logs the members that have not rejoined, which unblocks WaitMissing.
func (l *loop) awaitMissing() {
	if l.awaitsMissing || !l.core.Restored() || !l.core.CaughtUp() && !l.core.Alone() {
		return
	}

	l.awaitsMissing = true
	l.store.Entries.AwaitMissing(func(missing []*NodeDescriptor) {
		var names []string
		for _, d := range missing[:min(len(missing), 10)] {
			names = append(names, Peer{NodeID: NodeID(d.GetNodeId()), Name: d.GetName()}.String())
		}
		l.g.missing = missing
		close(l.g.missingKnown)
		if len(missing) > 0 {
			l.log.Report(nodelog.Event{
				Level: slog.LevelWarn,
				Text:  "members of the previous run have not rejoined",
				Args:  []any{"count", len(missing), "nodes", names},
			})
		}
	})
}

// refusedWrites tracks the local writes to persisted keys that the node has refused, so that WaitStored does not
// report success for them. A refusal is cleared when its key is written successfully, or when it has been reported
// to a caller and any later write is accepted. It is owned by the loop.
type refusedWrites struct {
	byKey    map[string]error // the reason for each key; refusals beyond maxRefused share the key ""
	reported bool             // whether a caller has received an error since the latest refusal
}

const maxRefused = 1 << 10

// note records whether the core has accepted the local write c, or refused it with err.
func (r *refusedWrites) note(c *command, err error) {
	key := c.Key
	if err == nil {
		delete(r.byKey, key)
		if r.reported {
			*r = refusedWrites{}
		}
		return
	}

	isReturned := c.bulk != nil || c.reply != nil && !c.abandoned.Load() // the writer receives err directly
	r.reported = isReturned && (r.reported || len(r.byKey) == 0)
	if r.byKey == nil {
		r.byKey = make(map[string]error)
	}

	err = fmt.Errorf("write of %s was refused: %w", quoted(key), err)
	if len(r.byKey) >= maxRefused {
		key = ""
	}
	r.byKey[key] = err
}

// report returns one of the refusals, or nil if no write was refused.
func (r *refusedWrites) report() error {
	if len(r.byKey) == 0 {
		return nil
	}
	r.reported = true
	return r.byKey[slices.Max(slices.Collect(maps.Keys(r.byKey)))]
}
