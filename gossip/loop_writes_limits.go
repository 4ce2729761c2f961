package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// allowance enforces Limits.Bytes, WriterBytes and WriteRate on the caller's goroutine, so that AddInfo can return
// a refusal instead of losing the write later. The core checks the byte limits again, because entries from peers
// may arrive while a write is queued. The fields are guarded by commands.mu.
type allowance struct {
	usage   core.Usage  // as of the core's latest step
	queued  core.Growth // the sum of command.growth over the commands that usage does not include yet
	growing int64       // the sum of the positive values of command.growth.Bytes over the same commands

	// paidUntil is the monotonic time at which the writes of each class would be complete if they had been spaced
	// evenly at Limits.WriteRate. It is at most one second in the future.
	paidUntil [numRateClasses]int64
}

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

// account adds the growth of a queued command, multiplied by sign.
func (a *allowance) account(g core.Growth, sign int64) {
	a.queued.Add(g, sign)
	a.growing += sign * max(g.Bytes, 0)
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
	if c.isProtected {
		return core.Growth{}
	}

	var old, next int64
	isOwn := true
	if w, ok := g.commands.pendingWrites[c.Key]; ok {
		if c.Stamp != (wire.Stamp{}) && c.Stamp.Wall < w.stamp.UnixNano() {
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

// bytesError returns the error for a write that is refused with core.BytesReached or core.QuotaReached. The caller
// must complete it with nameNode.
func bytesError(problem core.Problem, u core.Usage, growth core.Growth) *LimitError {
	if problem == core.QuotaReached {
		return &LimitError{Limit: LimitWriterBytes, Max: u.Quota, Used: u.Own, Need: growth.Own}
	}
	return &LimitError{Limit: LimitBytes, Max: u.Limit, Used: u.Bytes, Need: growth.Bytes, NodeID: NodeID(u.LimitNode)}
}

// nameNode fills in the node of err if err is a *LimitError, and returns the error to report. It is a separate step
// because looking up a name acquires commands.mu.
func (g *Gossip) nameNode(err error) error {
	if e, ok := err.(*LimitError); ok {
		e.NodeID = cmp.Or(e.NodeID, g.GetNodeID())
		e.Name = g.NodeName(e.NodeID)
		if e.Limit == LimitBytes && e.RetryAfter == 0 {
			return g.mentionHidden(err)
		}
	}
	return err
}

// mentionHidden adds to the error of a refused write how much room the hidden entries take, because no listing shows them.
func (g *Gossip) mentionHidden(err error) error {
	n := g.hidden.Len()
	if n == 0 {
		return err
	}
	return fmt.Errorf("%w; %d hidden entries with %d bytes were announced by failed members, and are freed if you forget those members",
		err, n, g.hidden.Bytes())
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
		if err == nil && ctx.Err() != nil { // ctx and the wait have both ended, as when a paused process resumes
			err = context.Cause(ctx)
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
		return context.Cause(ctx)
	}
}

// errQueueFull is wrapped by the errors for a full command queue. It reads like ErrLimit.
var errQueueFull = fmt.Errorf("%w", ErrLimit)

// writeRefused counts a local write of key that has failed with err, and shows it on the status page, if a limit is the
// cause. It must be called once for each write, and not for an attempt that the node repeats while the caller waits. It
// does not log, because the caller either returns err or logs it.
//
// An oversized key or value is shown but not counted. Its refusal says nothing about the node's capacity, and any client of
// the application could otherwise fire the alert on the count.
func (g *Gossip) writeRefused(key string, err error) {
	p := hook.Problem{Text: "writes are refused"}
	switch limit := (*LimitError)(nil); {
	case errors.As(err, &limit) && limit.Limit == LimitWriteRate:
		p.Subject = limit.Limit
		p.Advice = "Write less often, or raise the limit."
	case limit != nil:
		p.Subject = limit.Limit
	case errors.Is(err, errQueueFull):
		p.Subject = "the queue is full"
		p.Advice = "Use Put or AddInfos, which wait for room, or give the node more CPU."
	case errors.Is(err, ErrLimit):
		p.Subject = "Limits.Infos"
	case errors.Is(err, ErrTooLarge), errors.Is(err, ErrBadKey) && len(key) > g.cfg.Limits.Key:
		p.Subject = "too large"
		p.Advice = "Write smaller entries, or raise the limit on all nodes."
	default:
		return
	}

	if errors.Is(err, ErrLimit) {
		g.stats.writesLimited.Add(1)
	}
	if !strings.HasPrefix(key, hook.EventPrefix) { // package events reports its own refusals
		p.Cause = fmt.Errorf("key %s: %w", quoted(key), err)
		hook.Of(g).Show(p)
	}
}

// publishUsage gives callers the core's usage after a step. If the step processed a command, the command's growth
// moves from the queue to the usage atomically, so that it is never counted twice or not at all.
func (l *loop) publishUsage(cmd *core.Command) {
	var done core.Growth
	if cmd != nil && l.calls[cmd.N] != nil {
		done = l.calls[cmd.N].growth
	}
	u := l.core.Usage()
	if u == l.usage && done == (core.Growth{}) {
		return
	}
	l.usage = u
	q := &l.g.commands
	q.mu.Lock()
	defer q.mu.Unlock()
	q.allowance.usage = u
	q.allowance.account(done, -1)
}

// currentUsage returns the usage as of the core's latest step.
func (q *commands) currentUsage() core.Usage {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.allowance.usage
}

// warningLevel returns the size from which the node warns, given the limit that applies to it.
func (g *Gossip) warningLevel(limit int64) int64 { return min(limit-limit/5, g.warnBytes) }

// checkBytes warns when the live entries approach Limits.Bytes, or this node's approach Limits.WriterBytes.
func (w *warnings) checkBytes() {
	u := *w.usage
	if crossed(&w.isLarge, u.Bytes, w.warningLevel(u.Limit)) {
		var writers, prefixes string
		w.jobs.Background("scan the entries", func() error { // a scan of a million entries would stall the loop
			writers, prefixes = w.scanUsage().summary()
			return nil
		}, func(error) {
			w.log.Report(nodelog.Event{
				Level: slog.LevelWarn,
				Text:  "size of the entries is approaching Limits.Bytes",
				Args: []any{
					"bytes", u.Bytes,
					"limit", u.Limit,
					"limit_node", cmp.Or(NodeID(u.LimitNode), w.self()),
					"writers", writers,
					"prefixes", prefixes,
				},
			})
		})
	}

	if u.Quota > 0 && crossed(&w.isNearQuota, u.Own, u.Quota-u.Quota/5) {
		w.log.Report(nodelog.Event{
			Level: slog.LevelWarn,
			Text:  "size of this node's entries is approaching Limits.WriterBytes",
			Args:  []any{"bytes", u.Own, "limit", u.Quota},
		})
	}
}

// crossed reports whether n has newly reached level. *above records the state, and is reset only when n falls well
// below level, so that a value that hovers around the level is reported once.
func crossed(above *bool, n, level int64) bool {
	was := *above
	*above = n >= level || was && n >= level/nearlyFull*warnAgainBelow
	return *above && !was
}

// summary lists the three largest writers and prefixes with their bytes, for a log record.
func (u Usage) summary() (writers, prefixes string) {
	var ws, ps []string
	for _, w := range u.Writers[:min(len(u.Writers), 3)] {
		ws = append(ws, fmt.Sprintf("%v: %d", Peer{NodeID: w.NodeID, Name: w.Name}, w.Bytes))
	}
	for _, p := range u.Prefixes[:min(len(u.Prefixes), 3)] {
		ps = append(ps, fmt.Sprintf("%s: %d", quoted(p.Prefix), p.Bytes))
	}
	return strings.Join(ws, ", "), strings.Join(ps, ", ")
}
