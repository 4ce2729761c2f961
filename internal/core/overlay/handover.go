package overlay

import (
	"iter"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// A node that has left no longer maintains its links, but may need one more to hand over its writes. The core chooses
// whom to dial for that, with the methods in this file.

// MembersAfter iterates over the members that can be dialed. The first member depends on node, so that different nodes
// do not all dial the same one.
func (o *Overlay) MembersAfter(node uint64) iter.Seq[Member] {
	return func(yield func(Member) bool) {
		if o.members.n == 0 {
			return
		}
		for m := range o.members.from(int(position(node) % uint64(o.members.n))) {
			if !yield(m.Member) {
				return
			}
		}
	}
}

// Seeds returns the addresses of other nodes that the resolvers have returned. The caller must not modify the slice.
func (o *Overlay) Seeds() []wire.Addr { return o.seeds }

// DialRegardless starts the dial d in spite of backoff and limits, even if the overlay is stopped.
func (o *Overlay) DialRegardless(d Dial) { o.start(d) }

// CountDials returns the number of pending dials, and how many of them began after the given time.
func (o *Overlay) CountDials(since int64) (pending, recent int) {
	for _, d := range o.dials {
		if d.At > since {
			recent++
		}
	}
	return len(o.dials), recent
}
