package memberlist

import (
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine"
)

// markTTL lets a mark outlast the events that it covers, and their repairs.
const markTTL = 2 * eventRetention

// A mark says which events of a stream its sender's gossip may have overtaken. It is the value of a key, in big-endian order.
type mark struct {
	Gossiped uint64 // the last event that has been gossiped too, or that gossip has followed
	Earlier  uint64 // the last event before the latest round of gossip, whose packets may arrive in any order
	Late     uint64 // the last event that should have arrived well before the mark
}

// markKey returns the key of a stream's mark. Each run has its own, because its events can arrive after the sender has restarted.
func markKey(id streamID) string {
	return fmt.Sprintf("%s%d:%d", markPrefix, uint64(id.sender), id.run)
}

// markOf returns the mark of a stream, or the zero mark.
func markOf(node *grapevine.Node, id streamID) (m mark) {
	value, _ := node.GetInfo(markKey(id)) // a missing key does not decode
	if _, err := binary.Decode(value, binary.BigEndian, &m); err != nil {
		return mark{}
	}
	return m
}

// A marker publishes the marks of the local member. It is safe for concurrent use.
type marker struct {
	node     func() *grapevine.Node
	interval time.Duration // of gossip

	mu          sync.Mutex // guards the fields below
	stream      streamID   // zero until the first event has come back
	mark        mark
	seq         uint64 // of the latest event
	publishedAt time.Time

	// The event sampled had been published at sampledAt. It becomes mark.Late once an interval has passed.
	sampled   uint64
	sampledAt time.Time
}

// notePublishing counts an event that is about to be published, or with n = -1 one that was refused. Waiting for the event to
// come back would not do, because subscribers hold the first events after a restart, and gossip overtakes precisely those.
func (k *marker) notePublishing(n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.seq, k.publishedAt = k.seq+uint64(n), time.Now()
}

// noteOwn records that one of the member's events has come back.
func (k *marker) noteOwn(p position) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch k.stream {
	case p.streamID:
	case streamID{}:
		k.stream = p.streamID
		k.publish()
	default:
		k.stream, k.mark, k.seq, k.sampled = p.streamID, mark{}, 0, 0
	}
	k.seq = max(k.seq, p.seq)
}

// noteGossip records that the member is gossiping a packet with new messages, and is about to publish the given number of them.
// If some go only by gossip, receivers cannot find their place among the events, so all earlier events count as late.
func (k *marker) noteGossip(events int, isOnlyGossip bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now, was := time.Now(), k.mark
	if events == 0 && now.Sub(k.publishedAt) > eventRetention {
		return // there is no event to overtake
	}
	if now.Sub(k.sampledAt) >= k.interval {
		k.mark.Late, k.sampled, k.sampledAt = max(k.mark.Late, k.sampled), k.seq, now
	}
	if age := now.Sub(k.publishedAt); age >= promptWindow {
		k.mark.Earlier = k.seq
		if age >= k.interval || isOnlyGossip {
			k.mark.Late = k.seq
		}
	}
	k.mark.Gossiped = max(k.mark.Gossiped, k.seq) + uint64(events)
	if k.mark != was {
		k.publish()
	}
}

func (k *marker) publish() {
	if k.stream != (streamID{}) && k.mark.Gossiped > 0 {
		value, _ := binary.Append(nil, binary.BigEndian, k.mark)
		_ = k.node().AddInfo(markKey(k.stream), value, markTTL) // the node logs a refusal, unless it has stopped
	}
}
