package announce

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// Config holds the settings and dependencies of a [Publisher] and a [Hider], which call its functions only on the event
// loop. The node owns everything that the fields point to, and no pointer or function may be nil.
type Config struct {
	// Ping is the heartbeat interval, gossip.Timers.Ping. The waits for news of another member are multiples of it.
	Ping time.Duration

	// DialOnly is gossip.Config.DialOnly; see [Hider.LinksChanged].
	DialOnly bool

	// Jobs tells the time, and runs functions on the event loop, either after a delay or behind the waiting messages.
	Jobs *jobs.Runner

	// Records holds the entries that readers see. This package only reads it.
	Records *readindex.Index

	// Hidden holds the entries that readers must not see. Only the Hider adds and removes them.
	Hidden *Hidden

	// Tracker tells the Hider which members are alive.
	Tracker *liveness.Tracker

	// Core returns the protocol core. This package only queries the core, and changes it through Write.
	Core func() *core.Core

	// Self returns the node's current ID.
	Self func() uint64

	// Show makes changes visible, as the loop does after a step of the core. It must pass each change through [Hider.Note].
	Show func([]core.Change, core.Now)

	// Write steps the core with c, bypassing the command queue and the write rate, and shows the resulting changes before it
	// returns. It reports whether a limit has refused c. A refusal is logged unless isQuiet is set.
	Write func(c core.Command, isQuiet bool) (isLimited bool)
}
