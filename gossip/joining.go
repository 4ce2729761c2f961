package gossip

import (
	"errors"
	"fmt"
	"math"

	"github.com/grapevine-go/grapevine/transport"
)

// joining finds out when the node has joined its network. It belongs to the loop.
type joining struct {
	*loop
	waiting []*command // calls of WaitJoined
}

// check ends the calls of WaitCaughtUp once the node has caught up, and those of WaitJoined once it has also
// joined others, or nobody answers.
func (j *joining) check() {
	if !j.state.caughtUp && j.state.incarnation != 0 && j.core.Restored() && j.core.CaughtUp() {
		j.state.caughtUp = true
		j.linksChanged()
		j.publishStatus()
		close(j.g.caughtUp) // after publish: Status shows it before a caller returns
	}
	if len(j.waiting) == 0 {
		return
	}
	var r response
	switch {
	case j.state.caughtUp && j.state.hasLink():
		r.peers = 1
	case !j.core.Alone() || !j.core.Restored():
		return
	default:
		r.err = j.refusedByOthers()
	}
	j.calls.end(j.waiting, r)
	j.waiting = nil
}

// linksChanged sets the end of joining: a ping period after the node has a link and has caught up.
// All that the peers hold has arrived by then. For these infos, Info.Known is their Age.
func (j *joining) linksChanged() {
	g := j.g
	if j.state.caughtUp && j.state.hasLink() && g.joinedAt.Load() == math.MaxInt64 {
		g.joinedAt.Store(g.lastInput.Load() + int64(g.cfg.Timers.Ping))
	}
}

// refusedByOthers returns why somebody refuses this node, which has no link, or nil if nobody does.
func (j *joining) refusedByOthers() error {
	for _, a := range j.isolation.failures() {
		for _, reason := range []error{transport.ErrUnauthorized, ErrUnauthorized, ErrOtherCluster, ErrVersion} {
			if errors.Is(a.Err, reason) {
				return fmt.Errorf("%v and this node refuse each other: %w", a.Addr, a.Err)
			}
		}
	}
	return nil
}
