package main

import (
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/jonboulle/clockwork"
)

// Clockwork adapts the fake clock of clockwork, so that the nodes and your own code can share it in a test. Move it with
// gossiptest.Advance, which waits for the nodes to react. The real clock needs only clock.From(c.Now, c.AfterFunc).
func Clockwork(c *clockwork.FakeClock) clock.Manual { return clockworkClock{c} }

// clockworkClock gets Now and Advance from the fake clock.
type clockworkClock struct{ *clockwork.FakeClock }

func (c clockworkClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	return c.FakeClock.AfterFunc(d, f)
}
