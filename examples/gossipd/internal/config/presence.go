package config

import (
	"errors"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/rooms"
)

const (
	// These are the bounds that package presence sets for its restart delay.
	minRestartDelay, maxRestartDelay = 3 * time.Second, time.Hour

	// A batch of minBatch holds any user without a value. Decoding takes many times the size of a batch, hence maxBatch.
	minBatch, maxBatch = 8 << 10, 16 << 20

	// sessionCost is the memory in bytes that a session takes with a small batch in progress. userCost is what a user of
	// [rooms.UserUnit] costs the session, the roster and the node together.
	sessionCost, userCost = 256 << 10, 2 << 10
)

// presenceSettings holds the flags for rooms and sessions. Zero selects the default.
type presenceSettings struct {
	restartDelay          time.Duration
	maxSessions, maxUsers Count
	maxBatch              size
}

// check returns the problems of p, or nil.
func (p presenceSettings) check() error {
	var errs []error
	if p.restartDelay != 0 && (p.restartDelay < minRestartDelay || p.restartDelay > maxRestartDelay) {
		errs = append(errs, errors.New("--restart-delay must be between 3s and 1h"))
	}
	if p.maxSessions < 0 {
		errs = append(errs, errors.New("--max-sessions must not be negative"))
	}
	if p.maxUsers < 0 {
		errs = append(errs, errors.New("--max-users must not be negative"))
	}
	if p.maxBatch != 0 && (p.maxBatch < minBatch || p.maxBatch > maxBatch) {
		errs = append(errs, errors.New("--max-batch must be between 8KiB and 16MiB: include the unit"))
	}
	return errors.Join(errs...)
}

// Presence returns the settings for rooms and sessions. It must be called after [Settings.NodeConfig].
func (s *Settings) Presence() rooms.Options {
	p := s.presence
	o := rooms.Options{RestartDelay: p.restartDelay, Sessions: int(p.maxSessions), Users: int(p.maxUsers), Batch: int(p.maxBatch)}
	heap := s.memory.Heap
	if heap == 0 {
		return o
	}

	if o.Sessions == 0 {
		o.Sessions = int(min(max(heap/8/sessionCost, 16), rooms.DefaultSessions))
	}
	if o.Users == 0 {
		o.Users = int(min(max(heap/8/userCost, 1024), rooms.DefaultUsers))
	}
	if o.Batch == 0 {
		// The most costly batch must fit in the budget that it reserves its memory from.
		o.Batch = rooms.DefaultBatch
		for o.Batch > minBatch && o.Batch*rooms.BatchCost > s.requestLimits().Buffers {
			o.Batch /= 2
		}
	}
	return o
}
