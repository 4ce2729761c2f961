package memberlist

import "slices"

// minChanged is the number of new messages in one packet from which they may be the changed copies of an arriving burst.
const minChanged = 2

// A backlog follows the application's queue while memberlist gossips all broadcasts, and the queue has more than fits a packet. It is
// not safe for concurrent use.
//
// A bridge normally publishes what it gossips. In a burst, the events would fill the receivers' inboxes with duplicates, and with the
// same messages on every member, so that the members could not complete each other by rebroadcasting. Therefore:
//
//   - If each round of gossip reaches every member, gossip goes first. The bridge postpones the events until the queue is empty.
//   - While a burst is arriving, the bridge does not publish what may be its changed copies, because every member has those.
//
// A postponed message must not follow its replacement. So it is published only if the queue has returned it for all of its
// transmissions, and has returned nothing new since. Otherwise it has still had all the chances that memberlist gives it.
type backlog struct {
	news      int             // the new messages since the last packet that had room
	postponed map[string]bool // the messages that the queue is still retransmitting, or has replaced
	finished  [][]byte        // those that it has returned for the last time
	bytes     int             // of both
}

// isBurst records a packet of up to limit bytes with the given number of new messages, and reports whether they belong to a burst.
func (b *backlog) isBurst(packet [][]byte, news, limit int) bool {
	room := limit - packetSize(packet, messageOverhead) - messageOverhead
	b.news += news
	if len(packet) == 0 || slices.ContainsFunc(packet, func(data []byte) bool { return len(data) <= room }) {
		b.news = 0
	}
	return b.news > burstSize
}

func (b *backlog) postpone(data []byte) {
	if b.postponed == nil {
		b.postponed = make(map[string]bool)
	}
	if b.bytes < maxBacklog {
		b.postponed[string(data)], b.bytes = true, b.bytes+message{data: data}.size()
	}
}

// note records that the queue has returned a message.
func (b *backlog) note(data []byte, k cause) {
	switch {
	case k != retransmission && k != lastRetransmission:
		b.finished = nil
	case k == lastRetransmission && b.postponed[string(data)]:
		delete(b.postponed, string(data))
		b.finished = append(b.finished, slices.Clone(data))
	}
}

// end forgets the backlog, and returns the postponed messages that nothing has replaced.
func (b *backlog) end() [][]byte {
	finished := b.finished
	*b = backlog{}
	return finished
}
