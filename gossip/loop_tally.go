package gossip

import (
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/tally"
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
		err := u.applyShare(&command{Command: cmd, writeArgs: writeArgs{share: s, byUpkeep: true, isQuiet: true}})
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

// shares returns the shares of g, which are created on first use.
func (g *Gossip) shares() *tally.Shares {
	if g.owned.shares.Load() == nil {
		g.owned.shares.CompareAndSwap(nil, tally.NewShares(tally.Config{
			Suffix:  fmt.Sprintf("%s%016x", separator, g.coreConfig().Instance),
			Slots:   max(1, g.cfg.Limits.Commands/8),
			Clock:   &g.clock,
			Records: g.records,
			Post:    g.inbox.call,
			Report:  g.report,
			Submit: func(s *tally.Share, c core.Command, isQuiet bool) error {
				return g.submit(&command{Command: c, writeArgs: writeArgs{share: s, isQuiet: isQuiet}})
			},
			ErrStopped: ErrStopped,
			ErrLimit:   ErrLimit,
			RateLimit:  rateLimit,
		}))
	}
	return g.owned.shares.Load()
}

// rateLimit implements tally.Config.RateLimit.
func rateLimit(err error) (wait time.Duration, cause error) {
	var limit *LimitError
	if errors.As(err, &limit) && limit.Limit == LimitWriteRate {
		return limit.RetryAfter, limit
	}
	return 0, nil
}
