package hook

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/plugin"
)

// A Deadline is the deadline of a caller's context. The zero Deadline stands for none.
type Deadline struct {
	IsSet       bool
	OnNodeClock bool          // the deadline is measured by Node.Clock, and not by package time
	Left        time.Duration // the time until the deadline, on the clock that measures it
}

// farOff is the distance from the time of a clock beyond which a deadline is unlikely to come from that clock.
const farOff = 30 * 24 * time.Hour

// Deadline returns the deadline of ctx. Use it in place of time.Until, because a test may take the context from a mock
// clock, whose deadlines seem to have passed decades ago.
//
// A deadline counts as real unless it is known to come from a Mock, is far off, or has passed on a node with a manual clock
// without ending ctx. Such a deadline belongs to the node's clock if it lies shortly ahead of that clock. Otherwise, one from
// a Mock or from the distant past is ignored, and the caller learns of it when ctx is done.
func (n *Node) Deadline(ctx context.Context) Deadline {
	at, ok := ctx.Deadline()
	if !ok {
		return Deadline{}
	}

	left := time.Until(at)
	isMocked := contexts.HasMockDeadline(ctx)
	if contexts.Err(ctx) != nil || !isMocked && n.mayBeReal(left) {
		return Deadline{IsSet: true, Left: left}
	}
	if own := at.Sub(n.Clock.Now()); 0 < own && own < farOff {
		return Deadline{IsSet: true, OnNodeClock: true, Left: own}
	}
	if isMocked || left < -farOff {
		return Deadline{}
	}
	return Deadline{IsSet: true, Left: left}
}

// mayBeReal reports whether a context that is not done, and has the given real time left, may come from package context.
func (n *Node) mayBeReal(left time.Duration) bool {
	if left.Abs() >= farOff {
		return false
	}
	if left >= 0 {
		return true
	}
	// The timer of a real context fires a little late, so only a test's clock gives reason to doubt a recent deadline.
	_, isManual := plugin.As[clock.Manual](n.Clock)
	return !isManual
}
