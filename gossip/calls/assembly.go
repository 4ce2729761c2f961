package calls

import (
	"fmt"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// stalledTicks is how long an incomplete payload may receive no data. Without this limit, a peer that sends only
// heartbeats would keep the payload's memory and its place in Options.MaxConcurrent forever.
const stalledTicks = 30

var errStalled = unreachable(fmt.Errorf("a payload made no progress for %v", stalledTicks*tickInterval))

// An assembly joins the parts of a payload. The zero value means that no payload is arriving. This is rule K13
// in DESIGN.md.
type assembly struct {
	id             uint64 // ID of the call
	size, received uint64
	payload        []byte
	discards       bool // whether the parts are only counted
	stalled        int  // ticks since data was last received
}

// begin starts to receive the payload whose first part is m, without adding that part. The caller must check m.Size, or
// call discard.
func (a *assembly) begin(m wire.Call) error {
	if a.id != 0 {
		return fmt.Errorf("%w: call %d began before the last part of call %d", gossip.ErrMisbehaved, m.ID, a.id)
	}
	*a = assembly{id: m.ID, size: m.Size}
	return nil
}

// discard drops the parts that have arrived, and those that will.
func (a *assembly) discard() { a.payload, a.discards = nil, true }

// add adds the part m. After the last part, it resets a and returns the payload.
func (a *assembly) add(m wire.Call) (payload []byte, done bool, err error) {
	n := uint64(len(m.Payload))
	if m.ID != a.id || m.Offset != a.received || n == 0 || n > a.size-a.received {
		return nil, false, fmt.Errorf("%w: a part of call %d with %d bytes at offset %d was not expected",
			gossip.ErrMisbehaved, m.ID, n, m.Offset)
	}
	a.received, a.stalled = a.received+n, 0
	if !a.discards {
		a.grow()
		a.payload = append(a.payload, m.Payload...)
	}
	if a.received < a.size {
		return nil, false, nil
	}
	payload, *a = a.payload, assembly{}
	return payload, true, nil
}

// grow makes room for the bytes received. Memory follows the data rather than the declared size, which costs the peer
// nothing. Each capacity is a quarter of the next, so the copies add up to at most a third of the payload.
func (a *assembly) grow() {
	if a.received <= uint64(cap(a.payload)) {
		return
	}
	size := a.size
	for size > MaxPayload && size/4 >= a.received {
		size /= 4
	}
	a.payload = append(make([]byte, 0, size), a.payload...)
}

// tick reports whether the payload that is arriving has stalled.
func (a *assembly) tick() (hasStalled bool) {
	if a.id != 0 {
		a.stalled++
	}
	return a.stalled > stalledTicks
}
