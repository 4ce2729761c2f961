package core

// A comeback is the time just after the node has dialed sparingly (rule O19). The other nodes may be coming back too, so frames may be
// waiting in the network. The node therefore behaves as if it were running late, until a round trip shows that there is no queue.
// All times are monotonic.
type comeback struct {
	patientUntil int64 // when the comeback ends at the latest, or 0 if it has ended early
	judgedFrom   int64 // only a round trip that begins from this time on can end it
	pollAt       int64 // when to ask a peer for the next round trip
}

// beginComeback must be called when a node that dialed sparingly has established its first link. Nothing else extends the
// comeback, so no peer can.
func (e *env) beginComeback() {
	from := e.now.Mono + queuePings*e.cfg.Timers.Ping
	e.comeback = comeback{patientUntil: e.now.Mono + comebackPings*e.cfg.Timers.Ping, judgedFrom: from, pollAt: from}
}

// noteRoundTrip ends the comeback if a round trip that has just taken the given nanoseconds was prompt.
func (e *env) noteRoundTrip(trip int64) {
	if trip < e.cfg.Timers.Ping/lateParts && e.now.Mono-trip >= e.judgedFrom {
		e.patientUntil = 0
	}
}

// comebackDue asks a random peer for a round trip once per ping interval. It needs no timer, because the heartbeats cause steps.
func (c *Core) comebackDue() {
	if now := c.now.Mono; now >= c.patientUntil || now < c.pollAt || len(c.links.all) == 0 {
		return
	}
	if l := c.links.all[c.rng.IntN(len(c.links.all))]; l.Up {
		c.pollAt = c.now.Mono + c.cfg.Timers.Ping
		c.pings.poll(l)
	}
}
