package gossip

import (
	"errors"
	"fmt"
	"strings"

	"github.com/grapevine-go/grapevine/internal/node/hook"
)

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
		p.Subject, p.Advice = limit.Limit, "Write less often, or raise the limit."
	case limit != nil:
		p.Subject = limit.Limit
	case errors.Is(err, errQueueFull):
		p.Subject, p.Advice = "the queue is full", "Use Put or AddInfos, which wait for room, or give the node more CPU."
	case errors.Is(err, ErrLimit):
		p.Subject = "Limits.Infos"
	case errors.Is(err, ErrTooLarge), errors.Is(err, ErrBadKey) && len(key) > g.cfg.Limits.Key:
		p.Subject, p.Advice = "too large", "Write smaller entries, or raise the limit on all nodes."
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
