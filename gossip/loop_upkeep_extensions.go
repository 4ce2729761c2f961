package gossip

import (
	"cmp"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// maintainExtensions lets the extensions write their entries. It must not be called during a step.
func (u *upkeep) maintainExtensions(last bool) {
	maintain := u.extensions.Callbacks().Maintain
	if maintain == nil || !u.state.running || u.extensionsEnded {
		return
	}
	write := func(e hook.Entry) {
		cmd := entryWrite(e).Command
		cmd.Promised = true
		u.write(cmd)
	}
	u.extensionsEnded = last && u.self() != 0 // Leave has no effect on a node without an ID
	maintain(hook.Turn{Incarnation: u.core.Incarnation(), Last: last, Write: write})
}

// windDownStep is one step of windDownExtensions, for the loop of a node that is about to stop. It reports whether
// another step is needed.
func (u *upkeep) windDownStep() bool {
	u.windDownBegan = cmp.Or(u.windDownBegan, time.Duration(u.now().Mono))
	if windDown := u.extensions.Callbacks().WindDown; windDown == nil || !windDown(u.windDownBegan) {
		return false
	}
	u.maintainExtensions(false)
	return true
}

// noteIncarnation is called when the core has chosen a new incarnation.
func (u *upkeep) noteIncarnation(n uint64) {
	if u.owned.incarnation.Swap(n) != 0 && u.extensions.Callbacks().Maintain != nil {
		u.extensions.Wake()
	}
}
