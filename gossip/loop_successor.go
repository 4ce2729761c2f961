package gossip

import (
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/persist"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// successor makes this node persist the writes of a stopping peer before it confirms them (rule H7). It is owned by the loop.
//
// In a scale-down, the store of the peer is never read again. If this node confirmed from memory and then crashed, a write that
// the peer has reported as stored would be lost.
//
// The confirmation is the core's response to a ping, so successor holds back the next frame of the link. To the core, that looks
// like a slow link.
type successor struct {
	loopEnv
	entries  *persist.Entries
	commands *commands

	holds map[uint64]*hold // by hold.n
}

// A hold delays the next frame of a link until the Store has the changes that preceded a request of the peer.
type hold struct {
	n     uint64 // the argument of Entries.Await
	link  *link
	frame []byte      // the frame that the core has sent during the hold, or nil
	timer *jobs.Timer // ends the hold if the Store is slow
}

// begin returns a new hold on k if the frame f asks for a confirmation on behalf of a stopping peer, and otherwise nil. The caller
// must pass f to the core, and then call awaitStore.
func (s *successor) begin(k *link, f *wire.Frame) *hold {
	switch {
	case f.Ping == nil || !f.Ping.Ask || !f.Ping.Stopping:
		return nil
	case s.commands.left.Load(): // no peer relies on a node that is stopping too
		return nil
	case s.isClockManual: // the timer might never fire
		return nil
	case s.entries.Err() != nil || k.hasTimedOut: // a copy in memory is the most that this node can offer
		return nil
	}
	k.hold = &hold{n: s.commands.next(), link: k}
	s.holds[k.hold.n] = k.hold
	return k.hold
}

// awaitStore starts a write, and lets h last until it has finished. It does nothing if h is nil.
//
// The hold ends after a ping interval in any case, because the peer would soon close a link that stays silent.
func (s *successor) awaitStore(h *hold) {
	if h == nil {
		return
	}
	if !s.entries.HasUnstored() || !s.entries.Await(h.n) {
		s.end(h.n)
		return
	}
	h.timer = s.jobs.After(s.cfg.Timers.Ping, func() {
		h.link.hasTimedOut = true
		s.end(h.n)
	})
}

// isWaiting reports whether n is the number of a hold that has yet to end.
func (s *successor) isWaiting(n uint64) bool { return s.holds[n] != nil }

// end ends the hold with the number n, if there is one, and sends its frame.
func (s *successor) end(n uint64) {
	h := s.holds[n]
	if h == nil {
		return
	}
	delete(s.holds, n)
	h.timer.Stop()

	k := h.link
	if k.hold == h {
		k.hold = nil
	}
	if h.frame != nil && !k.closing {
		k.out.put(h.frame)
	}
}
