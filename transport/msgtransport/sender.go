package msgtransport

import (
	"bytes"
	"slices"
	"time"
)

const (
	// maxSegment is the size in bytes of the largest segment. A larger one would save little, and delay the other streams.
	maxSegment = 128 << 10

	// A sender buffers as many unsent bytes as it may have in flight, but within these limits.
	minUnsent = 16 << 10
	maxUnsent = 256 << 10
)

// A segmentState is what a sender knows about the latest transmission of a segment.
type segmentState byte

const (
	inFlight segmentState = iota
	lost                  // a later message has arrived without it
	arrived               // the peer holds it, but an earlier segment is missing
)

// A segment is a part of a stream that has been sent. Its boundaries never change.
type segment struct {
	size            int
	stamp           uint64 // of the latest message that has carried it
	state           segmentState
	isWindowLimited bool // whether the stream was using most of its share, so that its arrival says something about the window
}

// A sender divides the outgoing bytes of a stream into segments, and sends those again that are lost.
type sender struct {
	path *path

	buffer   bytes.Buffer // the bytes of the segments, followed by the unsent bytes
	unsent   int
	segments []segment // those that are not acknowledged yet; at most maxSegments
	first    uint64    // the number of segments[0]

	inFlight int // the bytes of the segments that are in flight
	lost     int // the number of segments that are lost

	sent  uint64 // the total size of all segments so far
	limit uint64 // the highest value of sent that the peer allows

	bytesSinceUrgent, segmentsSinceUrgent int // what has been sent since the last urgent segment, or since nothing was in flight
}

// room returns the number of bytes that write would take.
func (s *sender) room() int { return max(min(max(s.path.share(), minUnsent), maxUnsent)-s.unsent, 0) }

// write buffers as much of p as fits, and returns that number of bytes.
func (s *sender) write(p []byte) int {
	n := min(len(p), s.room())
	s.buffer.Write(p[:n])
	s.unsent += n
	return n
}

// sendable returns the number of unsent bytes that are within the peer's limit.
func (s *sender) sendable() int { return int(min(uint64(s.unsent), s.limit-s.sent)) }

// dropUnsendable discards the bytes that could only be sent if the peer went on reading.
func (s *sender) dropUnsendable() {
	excess := s.unsent - s.sendable()
	s.buffer.Truncate(s.buffer.Len() - excess)
	s.unsent -= excess
}

// isDone reports whether everything that was written has been acknowledged.
func (s *sender) isDone() bool { return s.buffer.Len() == 0 }

// canSend reports whether send may be called.
func (s *sender) canSend() bool {
	hasSegment := s.lost > 0 || s.sendable() > 0 && len(s.segments) < maxSegments
	return hasSegment && s.inFlight < s.path.share()
}

// send puts the first lost segment into m, or else a new one of at most maxSize bytes. The stamp of m must be set. Its payload
// is valid until the next call of a method.
func (s *sender) send(m *message, maxSize int) {
	share := s.path.share()
	i, offset := len(s.segments), s.buffer.Len()-s.unsent
	if s.lost > 0 {
		for i, offset = 0, 0; s.segments[i].state != lost; i++ {
			offset += s.segments[i].size
		}
		s.lost--
		m.isUrgent = true
	} else {
		size := min(s.sendable(), maxSize, maxSegment, max(share/2, minShare))
		s.segments = append(s.segments, segment{size: size})
		s.unsent -= size
		s.sent += uint64(size)
	}

	size := s.segments[i].size
	s.inFlight += size
	s.segments[i] = segment{size: size, stamp: m.stamp, isWindowLimited: s.inFlight >= share/2}
	m.kind, m.seq, m.payload = kindData, s.first+uint64(i), s.buffer.Bytes()[offset:offset+size]

	// Ask for an acknowledgment four times for each window, so that the stream never waits for a delayed one.
	s.bytesSinceUrgent += size
	s.segmentsSinceUrgent++
	if m.isUrgent || s.bytesSinceUrgent >= min(share, maxCapacity)/4 || s.segmentsSinceUrgent >= maxSegments/4 {
		m.isUrgent, s.bytesSinceUrgent, s.segmentsSinceUrgent = true, 0, 0
	}
}

// isValid reports whether m acknowledges only segments that have been sent.
func (s *sender) isValid(m *message) bool { return m.ack <= s.first+uint64(len(s.segments)) }

// acknowledged applies the header of a valid message, and reports whether the stream has made progress.
//
// A segment is lost only if the peer has received a later message without it. A timeout proves nothing, because the segment
// may be waiting in the broker's queue, which another copy would make longer.
func (s *sender) acknowledged(m *message, now instant) (hasProgressed bool) {
	hasProgressed = m.limit > s.limit
	s.limit = max(s.limit, m.limit)

	reordering := uint64(s.path.reordering() / time.Microsecond)
	for i := range s.segments {
		seg, seq := &s.segments[i], s.first+uint64(i)
		switch {
		case seg.state == arrived:
		case seq < m.ack || m.held>>(seq-m.ack)&1 != 0:
			if seg.isWindowLimited {
				s.path.grow(seg.size, instantOf(seg.stamp), now)
			}
			s.settle(seg, arrived)
			hasProgressed = true
		case seg.state == inFlight && m.echo >= seg.stamp+reordering:
			s.path.noteLoss(instantOf(seg.stamp), now)
			s.settle(seg, lost)
		}
	}

	if m.ack > s.first {
		n := int(m.ack - s.first)
		for _, seg := range s.segments[:n] {
			s.buffer.Next(seg.size)
		}
		s.segments, s.first = slices.Delete(s.segments, 0, n), m.ack
	}
	if len(s.segments) == 0 {
		s.bytesSinceUrgent, s.segmentsSinceUrgent = 0, 0
	}
	return hasProgressed
}

// settle changes the state of a segment that is in flight or lost.
func (s *sender) settle(seg *segment, state segmentState) {
	if seg.state == inFlight {
		s.inFlight -= seg.size
	} else {
		s.lost--
	}
	if state == lost {
		s.lost++
	}
	seg.state = state
}
