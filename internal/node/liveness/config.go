package liveness

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// Config holds the dependencies of a [Tracker]. Every field is required, and must be safe for concurrent use.
type Config struct {
	// Clock tells the node's time.
	Clock *jobs.Clock

	// Records holds the entries that readers see. The package only reads it.
	Records *readindex.Index

	// Self returns the ID of this node, or 0 if it has none yet.
	Self func() uint64

	// CameWhileJoining reports whether a record is part of the state that the node found when it joined the cluster.
	// Such a record may be old although it has just arrived.
	CameWhileJoining func(*core.Record) bool
}

// LoopConfig holds the settings and dependencies of [Delays], which calls its functions only on the event
// loop. Every field is required.
type LoopConfig struct {
	// Ping is the heartbeat interval, gossip.Timers.Ping. The waits for a member are multiples of it.
	Ping time.Duration

	// Sentinel is the TTL of the sentinel, gossip.Timers.Sentinel. It is the longest time for which a deletion of the
	// sentinel is hidden.
	Sentinel time.Duration

	// Tracker tells which members are alive, and which records readers see.
	Tracker *Tracker

	// Jobs tells the time and runs the timers.
	Jobs *jobs.Runner

	// Core returns the protocol core, which Delays only reads. It is a function because the loop creates the core
	// after its other parts.
	Core func() *core.Core

	// Publish passes changes to [Delays.Filter], and makes the result visible. Delays calls it without changes when a
	// change has been held for long enough.
	Publish func([]core.Change, core.Now)
}
