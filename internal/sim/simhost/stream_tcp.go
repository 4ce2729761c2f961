package simhost

import (
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// StrictTCP makes all streams strict from now on. A strict stream has the behavior of TCP on Linux that careless
// code does not expect:
//
//   - Its addresses have IPs instead of host names.
//   - A dial to a port without a listener is refused.
//   - Closing with unread data resets the connection. One call reports the reset.
//   - Writes to a closed peer succeed, and are lost, until the peer's reset has arrived.
//   - The boundaries of writes are not those of reads.
//   - Data that a cut drops arrives late.
func (w *World) StrictTCP() {
	w.Locked(func() {
		w.strictTCP = true
		w.net.RetransmitStreams()
	})
}

// strict reports whether s behaves as described at World.StrictTCP. The caller must hold World.mu.
func (s *Stream) strict() bool { return s.target.Strict || s.c.run.w.strictTCP }

// refuses implements simnet.Options.Refuses.
func (w *World) refuses(host int, dial uint64, to int) bool {
	t := w.hosts[host].run.endpoint.dials[dial].target
	if t == nil {
		return w.refusesLink(w.hosts[host], w.hosts[to])
	}
	return (t.Strict || w.strictTCP) && w.hosts[to].run.endpoint.listenerFor(t) == nil
}

// Each random decision of a stream has its own salt.
const (
	saltSplit uint64 = iota + 2000
	saltMerge
	saltShortRead
)

// draw returns a random number that depends only on the seed, the stream, the salt and an offset in the stream.
func (s *Stream) draw(salt uint64, offset int) uint64 {
	return simnet.Hash(s.c.run.w.opts.Net.Seed, salt, uint64(s.link), uint64(s.side), uint64(offset))
}

// shorten returns n or, for a quarter of the offsets of a strict stream, a smaller positive number.
func (s *Stream) shorten(n int, salt uint64, offset int) int {
	if h := s.draw(salt, offset); s.strict() && n > 1 && h%4 == 0 {
		return 1 + int(simnet.Below(h, int64(n-1)))
	}
	return n
}

// flush sends buffered data. A strict stream sometimes waits for a fraction of the latency first, so that the next
// writes join the same chunk. The caller must hold World.mu.
func (s *Stream) flush() {
	h := s.draw(saltMerge, s.sent)
	if !s.strict() || s.busy || s.corked || h%4 != 0 {
		s.push()
		return
	}
	s.corked = true
	s.c.run.task(time.Duration(simnet.Below(h, int64(s.roundTrip()/4))), simnet.Out, "flush", uint64(s.c.id), func() {
		s.corked = false
		s.push()
	})
}

func (s *Stream) roundTrip() time.Duration { return s.c.run.w.net.RoundTrip(s.c.run.host.id, s.peer) }

// take moves received data to b, and returns the number of bytes. A stream that is not strict returns at most one
// chunk. The caller must hold World.mu.
func (s *Stream) take(b []byte) (n int) {
	c := s.c
	size := len(c.inbox[0])
	if s.strict() {
		size = s.received - s.read
	}
	for size = s.shorten(min(size, len(b)), saltShortRead, s.read); n < size; {
		m := copy(b[n:size], c.inbox[0])
		if c.inbox[0] = c.inbox[0][m:]; len(c.inbox[0]) == 0 {
			c.inbox = slices.Delete(c.inbox, 0, 1)
		}
		n += m
	}
	s.read += n
	if s.far != nil {
		s.far.changed.Broadcast()
	}
	return n
}

// onChunk handles a chunk that has arrived. An empty chunk is a keepalive probe or, if it follows all data of a
// peer that has called CloseWrite, the end of that data. The caller must hold World.mu.
func (s *Stream) onChunk(chunk []byte) {
	if len(chunk) > 0 {
		s.c.inbox = append(s.c.inbox, chunk)
		s.received += len(chunk)
	} else if s.far != nil && s.far.finSent && s.far.sent == s.received {
		s.finReceived = true
	}
	s.changed.Broadcast()
}

// CloseWrite shuts down the writing side, like [net.TCPConn.CloseWrite]. The peer reads io.EOF after the data that
// has been written, and can still reply.
func (s *Stream) CloseWrite() error { return s.shutdown(&s.writeClosed) }

// CloseRead shuts down the reading side, like [net.TCPConn.CloseRead]. As on Linux, the peer is not notified, and
// Read returns io.EOF instead of blocking.
func (s *Stream) CloseRead() error { return s.shutdown(&s.readClosed) }

func (s *Stream) shutdown(closed *bool) error {
	w := s.c.run.w
	w.lock()
	defer w.unlock()
	if s.unusable() {
		return s.fail("close", net.ErrClosed)
	}
	*closed = true
	s.push()
	s.changed.Broadcast()
	return nil
}

// SetLinger is like [net.TCPConn.SetLinger]. If sec is 0, Close discards unsent data and resets the connection.
// Otherwise Close sends that data in the background.
func (s *Stream) SetLinger(sec int) error {
	w := s.c.run.w
	w.lock()
	defer w.unlock()
	if s.unusable() {
		return s.fail("set", net.ErrClosed)
	}
	s.noLinger = sec == 0
	return nil
}

// abortIfUnread is called when the stream is closed or its process exits. If TCP would reset the connection, it
// discards unsent data and makes the peer see a reset. The caller must hold World.mu.
func (s *Stream) abortIfUnread() {
	if s.c.run.dead { // the ID of the link may now belong to a link of the next run
		return
	}
	if s.noLinger || s.strict() && len(s.c.inbox) > 0 {
		s.out = nil
		s.c.run.w.net.Abort(s.c.run.host.id, s.c.id)
	}
}

// reset returns ECONNRESET for a broken link. As a socket clears its pending error, a strict stream does so only
// once, and then returns the error "after". The caller must hold World.mu.
func (s *Stream) reset(op string, after error) error {
	if s.resetSeen && s.strict() {
		return after
	}
	s.resetSeen = true
	return s.fail(op, syscall.ECONNRESET)
}

// lose discards buffered data after the peer has closed. The peer answers such data with a reset, after which
// writes fail. The caller must hold World.mu.
func (s *Stream) lose() {
	s.sent += len(s.out)
	s.out = nil
	s.c.run.w.net.After(s.roundTrip(), func() {
		s.rejected = true
		s.changed.Broadcast()
	})
}
