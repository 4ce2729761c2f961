package memberlist

import (
	"bytes"
	"slices"
)

// An application's queue returns each message a few times, fills each packet as far as it can, and is then empty. These
// limits recognize a GetBroadcasts that instead produces messages on demand, and so can never be emptied.
const (
	maxRepeats = 64 // packets that contain the same message; memberlist's default is 16 for 9,999 members
	maxTrickle = 4  // packets of one pass that bring a new message, although the packet before had room for it
	maxPasses  = 3  // passes of one drain; a concurrent writer can cause a trickle, but rarely several times in a row

	// burstSize is the number of new messages in one drain beyond which they count as a burst.
	burstSize = 16

	// keptPackets is the number of packets that an overfull drain hands over to memberlist: about a second of gossip.
	keptPackets = 16
)

// messageOverhead is the number of bytes that memberlist adds to each broadcast in a packet.
const messageOverhead = 3

// A drain collects the distinct messages in the application's queue. Nothing is published until the queue is empty, so
// finding out that it never will be causes no traffic. The zero drain is ready for use.
type drain struct {
	messages []*drained // oldest first within each packet
	index    map[string]*drained
	bytes    int
	packets  int
	passes   int
	fresh    int // the messages that are neither retransmissions nor rebroadcast copies
}

type drained struct {
	message
	lastPacket int
}

// The results of a pass.
type drainState int

const (
	emptied    drainState = iota
	unfinished            // another pass should follow after a pause
	endless
	burst // the queue still has the retransmissions of a burst
)

// pass takes packets of up to limit bytes from app, until it is empty or does not behave like a queue. Unless isFresh is nil, it
// also stops once it has seen each message of a burst, which works because a queue returns its new messages first.
func (d *drain) pass(app Delegate, limit int, isFresh func([]byte) bool) drainState {
	d.passes++
	for trickle, hadRoom := 0, false; trickle < maxTrickle; {
		packet := app.GetBroadcasts(messageOverhead, limit)
		if len(packet) == 0 {
			return emptied
		}
		known := len(d.messages)
		if repeats := d.add(packet); repeats > maxRepeats || d.bytes > max(maxBacklog, 2*limit) {
			return endless
		}
		var fresh [][]byte
		for _, m := range d.messages[known:] {
			if isFresh != nil && isFresh(m.data) {
				fresh = append(fresh, m.data)
			}
		}
		d.fresh += len(fresh)
		if isFresh != nil && d.fresh > burstSize && hasRoom(fresh, limit) {
			return burst
		}
		if hadRoom && len(d.messages) > known {
			trickle++
		}
		hadRoom = hasRoom(packet, limit)
	}
	if d.passes < maxPasses {
		return unfinished
	}
	return endless
}

// add adds the messages of a packet, and returns the highest number of packets in which one of them has appeared.
func (d *drain) add(packet [][]byte) (repeats int) {
	d.packets++
	if d.index == nil {
		d.index = make(map[string]*drained)
	}
	for _, data := range slices.Backward(packet) { // memberlist's queue returns the newest message first
		m := d.index[string(data)]
		if m == nil {
			m = &drained{data: bytes.Clone(data)}
			d.index[string(data)], d.messages, d.bytes = m, append(d.messages, m), d.bytes+m.size()
		}
		if m.lastPacket != d.packets {
			m.sends, m.lastPacket = m.sends+1, d.packets
		}
		repeats = max(repeats, m.sends)
	}
	return repeats
}

// hasRoom reports whether a packet is less than half full.
func hasRoom(packet [][]byte, limit int) bool { return 2*packetSize(packet, messageOverhead) < limit }

func packetSize(packet [][]byte, overhead int) (n int) {
	for _, data := range packet {
		n += len(data) + overhead
	}
	return n
}

// leftovers returns the messages that memberlist has to send after an endless drain. Gossip would need many minutes for more
// than maxBacklog, so of that much it keeps only the first packets, and the messages whose retransmissions the drain has used
// up. The others were probably produced on demand, or are still in the application's queue.
func (d *drain) leftovers() (kept []message, dropped int) {
	for _, m := range d.messages {
		switch {
		case m.sends > maxRepeats: // the application will return it again
		case d.bytes <= maxBacklog || m.sends > 1 || m.lastPacket <= keptPackets:
			kept = append(kept, m.message)
		default:
			dropped++
		}
	}
	return kept, dropped
}
