package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/syskeys"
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

// account adds the growth of a queued command, multiplied by sign.
func (a *allowance) account(g core.Growth, sign int64) {
	a.queued.Add(g, sign)
	a.growing += sign * max(g.Bytes, 0)
}

// currentUsage returns the usage as of the core's latest step.
func (q *commands) currentUsage() core.Usage {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.allowance.usage
}

// bytesError returns the error for a write that is refused with core.BytesReached or core.QuotaReached. The caller
// must complete it with nameNode.
func bytesError(problem core.Problem, u core.Usage, growth core.Growth) *LimitError {
	if problem == core.QuotaReached {
		return &LimitError{Limit: LimitWriterBytes, Max: u.Quota, Used: u.Own, Need: growth.Own}
	}
	return &LimitError{Limit: LimitBytes, Max: u.Limit, Used: u.Bytes, Need: growth.Bytes, NodeID: NodeID(u.LimitNode)}
}

// infosError returns the error for an entry that does not fit under Limits.Infos.
func (g *Gossip) infosError() error {
	return g.mentionHidden(fmt.Errorf("%w: Limits.Infos is %d; delete entries or raise the limit", ErrLimit, g.cfg.Limits.Infos))
}

// nameNode fills in the node of err if err is a *LimitError, and returns the error to report, which also says where
// that node's Limits.Bytes comes from. It is a separate step because looking up a descriptor acquires commands.mu.
func (g *Gossip) nameNode(err error) error {
	if e, ok := err.(*LimitError); ok {
		e.NodeID = cmp.Or(e.NodeID, g.GetNodeID())
		e.Name = g.NodeName(e.NodeID)
		if e.Limit == LimitBytes && e.RetryAfter == 0 {
			return g.mentionHidden(fmt.Errorf("%w; that node's limit %s", err, g.limitOrigin(e.NodeID, e.Max)))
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
	switch limit, ok := errors.AsType[*LimitError](err); {
	case ok && limit.Limit == LimitWriteRate:
		p.Subject = limit.Limit
		p.Advice = "Write less often, or raise the limit."
	case ok:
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
	if !strings.HasPrefix(key, syskeys.EventPrefix) { // package events reports its own refusals
		p.Cause = fmt.Errorf("key %s: %w", quoted(key), err)
		hook.Of(g).Show(p)
	}
}
