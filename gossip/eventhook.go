package gossip

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/eventhook"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// eventHook is an alias so that the embedded field of Gossip is not exported.
type eventHook = eventhook.Hook

// maintainEvents lets package events write its entries. It must not be called during a step.
func (u *upkeep) maintainEvents(last bool) {
	guest := u.g.owned.events.Load()
	if guest == nil || !u.state.running || u.eventsEnded {
		return
	}
	u.eventsEnded = last && u.g.GetNodeID() != 0 // Leave has no effect on a node without an ID
	write := func(e eventhook.Entry) {
		cmd := entryWrite(e).Command
		cmd.Promised = true
		u.write(cmd)
	}
	(*guest).Maintain(eventhook.Turn{Incarnation: u.core.Incarnation(), Last: last, Write: write})
}

// entryWrite returns the command that writes e.
func entryWrite(e eventhook.Entry) *command {
	c := newWrite(e.Key, e.Value, e.TTL)
	c.Reserve = e.Reserve
	return c
}

// noticeEvent passes the live record rec to package events, if it is one of that package's entries.
func (g *Gossip) noticeEvent(rec *core.Record) {
	if guest := g.owned.events.Load(); guest != nil && strings.HasPrefix(rec.Key(), eventhook.KeyPrefix) {
		(*guest).Notice(rec.Key(), rec.Value(), time.Duration(rec.Born))
	}
}

// noteIncarnation is called when the core has chosen a new incarnation.
func (u *upkeep) noteIncarnation(n uint64) {
	if u.g.owned.incarnation.Swap(n) != 0 && u.g.owned.events.Load() != nil {
		eventHost{u.g}.Wake()
	}
}

// eventHost implements [eventhook.Host], which documents its methods.
type eventHost struct{ g *Gossip }

func (h eventHost) Run() uint64               { return h.g.coreConfig().Instance }
func (h eventHost) Stopping() <-chan struct{} { return h.g.stopped }
func (h eventHost) Gate(what string)          { h.g.gate(what) }

func (h eventHost) Attach(create func() eventhook.Guest) eventhook.Guest {
	attached := &h.g.owned.events
	if attached.Load() == nil {
		guest := create()
		attached.CompareAndSwap(nil, &guest)
	}
	return *attached.Load()
}

func (h eventHost) Wake() {
	h.g.post("events", "", "", func() { h.g.inbox.put(message{kind: inEvents}) })
}

func (h eventHost) Now() (mono, wall time.Duration) {
	now := h.g.now()
	return time.Duration(now.Mono), time.Duration(now.Wall)
}

func (h eventHost) Lookup(key string) (value string, written time.Duration, ok bool) {
	rec := h.g.records.Get(key)
	if rec == nil || !readindex.IsLive(rec, h.g.now().Mono) {
		return "", 0, false
	}
	return rec.Value(), time.Duration(rec.Born), true
}

func (h eventHost) Incarnation(ctx context.Context) (uint64, error) {
	err := h.g.awaitProcessed(ctx)
	return h.g.owned.incarnation.Load(), err
}

func (h eventHost) LiveIncarnation(node uint64) uint64 {
	incarnation, _ := h.g.liveIncarnation(NodeID(node), h.g.now())
	return incarnation
}

func (h eventHost) CheckRoom(head, event eventhook.Entry) error {
	g := h.g
	for _, e := range []eventhook.Entry{head, event} {
		if err := g.checkInfo(e.Key, len(e.Value)); err != nil {
			return err
		}
	}
	if g.records.Get(event.Key) == nil {
		infos := g.records.Len() + 1
		if g.records.Get(head.Key) == nil {
			infos++
		}
		if limit := g.cfg.Limits.Infos; infos > limit {
			return fmt.Errorf("%w: the node would exceed Limits.Infos (%d)", ErrLimit, limit)
		}
	}
	head.Reserve = false // the event must fit below the limits, where the head counts too
	c := entryWrite(event)
	g.commands.mu.Lock()
	growth := g.growthOf(c)
	if growth.Bytes > 0 {
		more := g.growthOf(entryWrite(head))
		growth.Bytes, growth.Own = growth.Bytes+more.Bytes, growth.Own+more.Own
	}
	err := g.checkBytes(c, growth)
	g.commands.mu.Unlock()
	if err == nil || err.RetryAfter > 0 {
		return nil
	}
	g.stats.writesLimited.Add(1)
	return g.nameNode(err)
}

func (h eventHost) Put(ctx context.Context, e eventhook.Entry) (inDoubt bool, err error) {
	c := entryWrite(e)
	if err := h.g.acknowledge(ctx, c, new(WriteOptions)); err != nil {
		return c.abandoned.Load(), fmt.Errorf("put %s: %w", quoted(e.Key), err)
	}
	return false, nil
}

func (h eventHost) AwaitReplicas(ctx context.Context, key string, n int) error {
	return h.g.awaitReplicas(ctx, key, n)
}
