package gossip

import (
	"errors"
	"fmt"

	"github.com/grapevine-go/grapevine/internal/core"
)

// writeShare applies the queued write c of a share.
func (u *upkeep) writeShare(c *command) {
	_ = u.applyShare(c) // the next cycle retries a refused write
	u.owned.shares.Load().Applied(c.share)
}

// applyShare passes the write c of a share to the core. It returns the reason if the core refuses the write.
func (u *upkeep) applyShare(c *command) error {
	return u.tallies.Apply(c.share, &c.Command, func(now core.Now) error {
		u.calls[c.N] = c
		u.stepAt(now, core.Input{Kind: core.InCommand, Command: &c.Command})
		return c.refusal
	})
}

// finishShares publishes all pending additions, regardless of the write rate. It returns an error that wraps ErrLimit
// if some of them do not fit.
func (u *upkeep) finishShares() error {
	all := u.owned.shares.Load()
	if all == nil {
		return nil
	}

	var first error
	refused := 0
	for s, cmd := range all.Final {
		cmd.N = u.commands.next()
		err := u.applyShare(&command{Command: cmd, share: s, byUpkeep: true, isQuiet: true})
		if errors.Is(err, ErrLimit) {
			refused++
			if first == nil {
				first = fmt.Errorf("%s: %w", quoted(cmd.Key), err)
			}
		}
	}

	if first != nil {
		return fmt.Errorf("publish the last additions to %d of the counters: %w", refused, first)
	}
	return nil
}
