package simhost

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// A Broker gives a simulated message broker, which has no host of its own, access to the network and to the order of events.
// Its methods call their functions with the World locked. All methods except Turn must be called from such a function.
type Broker World

// Turn calls f in a step of r, and returns afterward. It therefore blocks while the host is paused. It returns an error, without
// calling f, if the process has stopped or if ctx is done first. Calls of one process at the same instant are ordered by their names.
func (b *Broker) Turn(ctx context.Context, r *Run, name string, f func()) error {
	return r.takeTurn(ctx, simnet.Out, name, 0, func(*call) bool {
		r.host.used.Network = true
		f()
		return true
	})
}

// OnExit arranges for f to be called when r crashes or halts.
func (b *Broker) OnExit(r *Run, f func()) { r.brokerEnds = append(r.brokerEnds, f) }

// After calls f after d.
func (b *Broker) After(d time.Duration, f func()) { b.net.After(d, f) }

// Passes reports whether no partition keeps the messages of one host from another.
func (b *Broker) Passes(from, to int) bool { return b.net.Passes(from, to) }

// Send sends a message through the network, and calls deliver for each copy that arrives. It retains the slice.
// If wasKept is true, the broker has stored the message, so it arrives even if the host from has been turned off.
func (b *Broker) Send(from, to int, message []byte, wasKept bool, deliver func()) {
	drop, late := false, time.Duration(0)
	if b.opts.Rule != nil {
		drop, late = b.opts.Rule(from, to, message)
	}
	send := b.net.SendInOrder
	if wasKept {
		send = b.net.SendStored
	}
	send(from, to, message, late, drop, func() {
		if b.opts.OnFrame != nil {
			(*watcher)(b).report(simnet.Direction{From: from, To: to}, message, "recv")
		}
		deliver()
	})
}
