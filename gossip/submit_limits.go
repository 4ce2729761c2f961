package gossip

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A rateClass is a kind of write to which Limits.WriteRate applies separately, so that no kind can starve another.
type rateClass uint8

const (
	bulkWrites    rateClass = iota
	registrations           // ephemeral entries, and the entries that describe event streams
	counterShares
	numRateClasses
)

func (c *command) rateClass() rateClass {
	switch {
	case c.IsShare:
		return counterShares
	case c.Reserve:
		return registrations
	}
	return bulkWrites
}

// admitWrite returns a *LimitError if the limits refuse the OpAdd or OpDelete command c. Otherwise it charges c to
// the allowance. The caller must hold commands.mu.
func (g *Gossip) admitWrite(c *command, now int64) error {
	a := &g.commands.allowance
	growth := g.growthOf(c)
	if c.Op == core.OpAdd && !syskeys.IsMembership(c.Key) {
		err := g.checkBytes(c, growth)
		if err == nil {
			err = g.chargeRate(c.rateClass(), now)
		}
		if err != nil {
			return err
		}
	}

	c.growth = growth
	c.Promised = !c.isAwaited()
	a.account(growth, 1)
	return nil
}

// growthOf returns the growth that c causes once the commands before it have been processed. The caller must hold
// commands.mu.
func (g *Gossip) growthOf(c *command) core.Growth {
	var old, next int64
	isOwn := true
	if w, ok := g.commands.pendingWrites[c.Key]; ok {
		if c.Stamp != (wire.Stamp{}) && c.Stamp.Wall < w.wall {
			return core.Growth{} // c will lose against the pending write
		}
		if !w.deleted {
			old = core.EntryBytes(len(c.Key), len(w.value))
		}
	} else if rec := cmp.Or(g.records.Get(c.Key), g.hidden.Find(c.Key)); rec.Outdates(c.Stamp) {
		return core.Growth{}
	} else if rec != nil {
		old = rec.LiveBytes()
		isOwn = rec.IsChargedTo(uint64(g.GetNodeID()))
	}
	if c.Op == core.OpAdd {
		next = core.EntryBytes(len(c.Key), len(c.Value))
	}

	if next < old && c.Stamp != (wire.Stamp{}) {
		return core.Growth{} // a versioned write is not a pendingWrite, so repeating it would free the same room twice
	}
	return core.GrowthOf(old, next, isOwn, c.Reserve)
}

// checkBytes checks the write c against the byte limits. The caller must hold commands.mu.
func (g *Gossip) checkBytes(c *command, growth core.Growth) *LimitError {
	if growth.Bytes <= 0 {
		return nil
	}
	a := &g.commands.allowance
	u := a.usage.After(a.queued)
	u.Unconfirmed += a.growing
	if problem := u.Admit(&c.Command, growth); problem != core.OK {
		return bytesError(problem, u, growth)
	}
	if u.MustWait(growth, c.isAwaited()) {
		err := bytesError(core.BytesReached, u, growth)
		err.RetryAfter = g.cfg.Timers.Graft
		return err
	}
	return nil
}

// chargeRate counts one write toward Limits.WriteRate, unless the rate does not allow it. The caller must hold
// commands.mu.
func (g *Gossip) chargeRate(class rateClass, now int64) *LimitError {
	a := &g.commands.allowance
	rate := int64(g.cfg.Limits.WriteRate)
	if rate == 0 {
		return nil
	}
	until := max(a.paidUntil[class], now) + int64(time.Second)/rate
	if wait := time.Duration(until-now) - time.Second; wait > 0 {
		return &LimitError{Limit: LimitWriteRate, Max: rate, RetryAfter: wait}
	}
	a.paidUntil[class] = until
	return nil
}

// submitWaiting calls submit until it succeeds or fails with an error that waiting does not resolve. It waits while
// the command queue is full, Limits.WriteRate is exceeded, or peers have yet to confirm earlier writes.
func (g *Gossip) submitWaiting(ctx context.Context, key string, submit func() error) error {
	for {
		err := submit()
		if err == nil {
			return nil
		}

		refusal := err
		var limit *LimitError
		switch {
		case !errors.Is(err, ErrLimit):
		case !errors.As(err, &limit):
			err = g.awaitProcessed(ctx)
		case limit.RetryAfter == 0:
		case limit.Limit == LimitWriteRate:
			err = g.pause(ctx, limit.RetryAfter)
		default:
			err = g.request(ctx, core.OpConfirm, untilProcessed).err
		}
		if err == nil && contexts.Err(ctx) != nil { // ctx and the wait have both ended, as when a paused process resumes
			err = g.waitError(ctx)
		}

		if err != nil {
			if !errors.Is(err, ErrStopped) {
				g.writeRefused(key, refusal) // also if ctx ended while the write waited for the limit
			}
			return err
		}
	}
}

// pause waits for d on the node's clock. It returns an error if ctx is done or the node stops first.
func (g *Gossip) pause(ctx context.Context, d time.Duration) error {
	defer g.gate("pause" + g.ticket())
	elapsed := make(chan struct{})
	timer := g.cfg.Clock.AfterFunc(d, func() { close(elapsed) })
	defer timer.Stop()
	select {
	case <-elapsed:
		return nil
	case <-g.stopped:
		return ErrStopped
	case <-ctx.Done():
		return g.waitError(ctx)
	}
}
