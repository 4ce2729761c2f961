package msgtransport

import "bytes"

const (
	// maxSegments is the number of segments that may follow the last one that has arrived in order. It is the number of bits in
	// message.held.
	maxSegments = 64

	// A receiver buffers at most firstCapacity bytes plus what has been read, up to maxCapacity. A stream therefore gets
	// much memory only after its handshake.
	firstCapacity = 32 << 10
	maxCapacity   = 512 << 10
)

// A receiver puts the incoming segments of a stream in order.
type receiver struct {
	unread   bytes.Buffer
	consumed uint64 // the number of bytes that have been read

	next      uint64            // the number of the first segment that has not arrived
	early     map[uint64][]byte // the later segments that have, by their numbers
	earlySize int               // their total size in bytes
	held      uint64            // has bit i set if segment next+i has arrived

	isDiscarding bool // see discard
}

func (r *receiver) capacity() uint64 { return min(firstCapacity+r.consumed, maxCapacity) }

// limit returns the total number of bytes that the peer may send. It never decreases.
func (r *receiver) limit() uint64 { return r.consumed + r.capacity() }

// add stores a copy of a segment, unless it is a duplicate or exceeds the limits that the peer was given. It reports whether
// the segment was simply the next one.
func (r *receiver) add(seq uint64, data []byte) (isInOrder bool) {
	ahead := seq - r.next
	isNew := seq >= r.next && ahead < maxSegments && r.held&(1<<ahead) == 0
	fits := len(data) > 0 && uint64(r.unread.Len()+r.earlySize+len(data)) <= r.capacity()
	if !isNew || !fits {
		return false
	}
	if r.isDiscarding {
		data = nil
	}
	if ahead > 0 {
		if r.early == nil {
			r.early = make(map[uint64][]byte)
		}
		r.early[seq] = bytes.Clone(data)
		r.earlySize += len(data)
		r.held |= 1 << ahead
		return false
	}

	isInOrder = r.held == 0
	for {
		r.unread.Write(data)
		r.next++
		r.held >>= 1
		if r.held&1 == 0 {
			return isInOrder
		}
		data = r.early[r.next]
		r.earlySize -= len(data)
		delete(r.early, r.next)
	}
}

// read moves unread bytes to p, and returns their number.
func (r *receiver) read(p []byte) int {
	n := copy(p, r.unread.Next(len(p)))
	r.consumed += uint64(n)
	return n
}

// discard drops all bytes, now and later. The segments are still acknowledged, so that a peer that is closing too can finish.
func (r *receiver) discard() {
	r.isDiscarding, r.unread, r.early, r.earlySize = true, bytes.Buffer{}, nil, 0
}
