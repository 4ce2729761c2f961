package tally

import (
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// Config holds the settings and dependencies of [Shares]. The node owns everything that the fields point to, and no field may
// be zero. The functions must be safe for concurrent use, and are called without any lock of this package.
type Config struct {
	// Suffix is what this run appends to a name to form its key. No other run of any node may have the same suffix.
	Suffix string

	// Slots is the maximum number of writes of shares in the node's command queue. These writes are exempt from
	// gossip.Limits.Commands, so that a full queue cannot starve them, and therefore need a limit of their own.
	Slots int

	// Pause is the time between two writes of a busy share; see gossip.Timers.Counter. It must be at least [Interval].
	Pause time.Duration

	// Clock tells the time and sets the timers.
	Clock *jobs.Clock

	// Records holds the entries that readers see. Shares only reads it.
	Records *readindex.Index

	// Post queues a function to run on the event loop.
	Post func(func())

	// Report logs an event.
	Report func(nodelog.Event)

	// Submit queues the write c of s without blocking, or returns the reason why it cannot. The event loop must pass a queued
	// write to [Writer.Apply], and then call [Shares.Applied]. A refusal by the core is logged unless isQuiet is set.
	Submit func(s *Share, c core.Command, isQuiet bool) error

	// ErrStopped is wrapped by the error of Submit once the node has left or stopped. Such a write is not retried.
	ErrStopped error

	// ErrLimit is wrapped by the error of a write that a limit has refused.
	ErrLimit error

	// RateLimit examines an error of Submit. If the write rate has refused the write, it returns the time to wait, and the
	// error that [Shares.Refusal] reports meanwhile for the other shares. Otherwise cause is nil.
	RateLimit func(err error) (wait time.Duration, cause error)
}

// WriterConfig holds the settings and dependencies of a [Writer]. The node owns everything that the fields point to, and no
// field may be zero.
type WriterConfig struct {
	// MaxTTL is the longest TTL with which an entry still expires.
	MaxTTL time.Duration

	// Jobs tells the time.
	Jobs *jobs.Runner

	// Records holds the entries that readers see. The Writer reads it, and [Writer.NoteChange] may remove an entry that the
	// loop is about to remove anyway.
	Records *readindex.Index

	// Shares holds the node's Shares, or nil until the first counter is used. The Writer only loads it.
	Shares *atomic.Pointer[Shares]

	// HasLeft tells whether the node has left the cluster. The Writer only loads it.
	HasLeft *atomic.Bool

	// Correction is the number of nanoseconds that the core adds to the wall clock; see [core.Core.NewestStamp]. The Writer
	// only loads it.
	Correction *atomic.Int64
}
