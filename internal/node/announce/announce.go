// Package announce implements Gossip.Announce on the event loop. A Publisher keeps the node's own announcements published,
// and a Hider hides those of the nodes that are gone. See rules J1 to J6 in gossip/DESIGN.md.
package announce

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// Config holds the settings and dependencies of a Publisher and a Hider, which call its functions on the event loop.
type Config struct {
	Ping     time.Duration // gossip.Timers.Ping
	DialOnly bool          // gossip.Config.DialOnly

	Jobs    *jobs.Runner
	Records *readindex.Index // what readers see
	Hidden  *Hidden
	Tracker *liveness.Tracker
	Core    func() *core.Core
	Self    func() uint64                 // returns the node's ID
	Show    func([]core.Change, core.Now) // passes changes to Hider.Note, and makes the results visible

	// Write passes c straight to the core, and reports whether a limit has refused it. A refusal is logged unless isQuiet is set.
	Write func(c core.Command, isQuiet bool) (isLimited bool)
}
