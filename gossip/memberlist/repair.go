package memberlist

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

const (
	// receiptsPacket is the first byte of a packet of receipts. Each receipt is four bytes: the low half of the digest of a
	// broadcast under the token of the bridge that has received it, in big-endian order.
	receiptsPacket = '!'
	receiptSize    = 4

	// repairSends is how often a repairer sends a broadcast, in case a packet is lost.
	repairSends = 3

	// maxRepairs limits the packets of repairs per gossip interval, so that they fit the receiver's buffers.
	maxRepairs = 64

	// catchUpTime is how long a node normally needs to get the broadcasts that it has missed, once its links return.
	catchUpTime = time.Second
)

// A ring has the neighbors of the local member among the bridges that send receipts, in the order of their names. Both are
// the zero entry if there is no other such bridge.
type ring struct{ predecessor, successor entry }

func (r *roster) neighbors() ring {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ring == nil {
		r.ring = new(ring)
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(r.entries)), func(name string) bool {
			e := r.entries[name]
			return name == r.conf.Name || !e.peer.sendsReceipts || e.listed == nil || e.listed.Address() != e.peer.Address
		})
		if i, _ := slices.BinarySearch(names, r.conf.Name); len(names) > 0 {
			*r.ring = ring{r.entries[names[(i+len(names)-1)%len(names)]], r.entries[names[i%len(names)]]}
		}
	}
	return *r.ring
}

// A repairer gets broadcasts to the bridges that Grapevine does not reach. It is safe for concurrent use.
//
// Grapevine needs seconds to notice a silent link, and may never get another one, whereas memberlist's packets may still get
// through. So each bridge sends its predecessor on the ring a receipt for every broadcast that Grapevine delivers, in a
// packet. If a receipt is overdue, the predecessor sends the broadcast through memberlist: directly, and by gossip for the
// other members that may have missed it. Each bridge sends at most two packets of receipts per gossip interval, plus one
// for every 300 broadcasts, whatever the size of the cluster.
type repairer struct {
	b        *bridge
	interval time.Duration
	patience time.Duration // how long a receipt may take: the repair of a tree, its own batching, and the network
	gossip   func(message) // hands a broadcast to memberlist's gossip
	wake     chan struct{}

	mu       sync.Mutex // guards the fields below
	receipts []byte     // not sent yet
	sentAt   time.Time  // when receipts were last sent

	confirmed   counts[uint32] // the successor's receipts that no repair has matched yet
	isInTrouble bool           // whether the latest receipt that was due is missing

	// Each of these queues is ordered by repair.due.
	urgent, waiting, retries []repair
	bytes                    int

	windowEnd                  time.Time // the end of the current gossip interval
	windowBytes, windowPackets int       // the repairs in that interval
}

// A repair is a broadcast for which a receipt is outstanding.
type repair struct {
	message // the field sends counts the direct sends so far
	to      *Node
	receipt uint32
	due     time.Time
	isHeard bool // whether memberlist's gossip carries it already
}

func newRepairer(b *bridge, gossip func(message)) *repairer {
	interval := gossipInterval(&b.conf)
	return &repairer{
		b: b, interval: interval, patience: announceDelay(&b.conf) + interval/2 + 50*time.Millisecond, gossip: gossip,
		wake: make(chan struct{}, 1), confirmed: counts[uint32]{period: eventRetention},
	}
}

// acknowledge queues the receipt for a broadcast that Grapevine has delivered.
func (r *repairer) acknowledge(data []byte) {
	receipt := uint32(r.b.token.digest(data))
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.receipts) == 0 {
		signal(r.wake)
	}
	if len(r.receipts) < maxTracked*receiptSize {
		r.receipts = binary.BigEndian.AppendUint32(r.receipts, receipt)
	}
}

// confirm records a packet of receipts. Anyone can send one, but only a member can compute a receipt that matches.
func (r *repairer) confirm(packet []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for packet = packet[1:]; len(packet) >= receiptSize; packet = packet[receiptSize:] {
		r.confirmed.add(binary.BigEndian.Uint32(packet))
	}
}

// watch makes sure that the successor gets a broadcast from the given sender, and retains data for that.
func (r *repairer) watch(from gossip.NodeID, data []byte) { r.add(from, data, false) }

// forward sends the successor a broadcast that has reached this member only through memberlist. Their links may have the
// same fault, and gossip does not spread well if most members already have the message.
func (r *repairer) forward(data []byte) { r.add(0, data, true) }

func (r *repairer) add(from gossip.NodeID, data []byte, isHeard bool) {
	next := r.b.roster.neighbors().successor
	if next.listed == nil || next.peer.NodeID == from {
		return
	}
	// When links return, the node catches up on broadcasts that the successor has confirmed to another predecessor.
	if !isHeard && from != r.b.node().GetNodeID() && next.peer.isAlive() && time.Since(next.peer.Since) < catchUpTime {
		return
	}
	receipt := uint32(next.peer.token.digest(data))
	m := repair{message: message{data: data}, to: next.listed, receipt: receipt, due: time.Now(), isHeard: isHeard}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bytes >= maxBacklog {
		return // gossip would need many minutes for so much
	}
	// A burst may be the backlog of links that have just resumed, which the successor is receiving too.
	q, isBurst := &r.urgent, len(r.urgent)+r.windowPackets >= burstSize
	if r.bytes += m.size(); !isHeard && (!r.isInTrouble || isBurst) {
		q, m.due = &r.waiting, m.due.Add(r.patience)
	}
	if *q = append(*q, m); len(*q) == 1 {
		signal(r.wake)
	}
}

// hurry stops waiting for the outstanding receipts, because the member may be about to stop.
func (r *repairer) hurry() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.waiting {
		r.waiting[i].due = time.Time{}
	}
	signal(r.wake)
}

// run sends receipts and repairs until ctx is done.
func (r *repairer) run(ctx context.Context) {
	for {
		receipts, repairs, next := r.takeDue(time.Now())
		r.sendReceipts(receipts)
		for _, m := range repairs {
			if !r.b.roster.entry(m.to.Name).isShownAt(m.to.Address()) {
				continue
			}
			_ = r.b.list.SendBestEffort(m.to, m.data) // memberlist logs a lasting failure when it probes the member
			if !m.isHeard {
				r.gossip(m.message)
			}
		}
		var timeout <-chan time.Time
		if !next.IsZero() {
			timeout = time.After(time.Until(next))
		}
		select {
		case <-timeout:
		case <-r.wake:
		case <-ctx.Done():
			return
		}
	}
}

func (r *repairer) sendReceipts(receipts []byte) {
	to := r.b.roster.neighbors().predecessor.listed
	if to == nil {
		return
	}
	for part := range slices.Chunk(receipts, max(packetLimit(&r.b.conf)/receiptSize, 1)*receiptSize) {
		_, _ = r.b.port.WriteToAddress(append([]byte{receiptsPacket}, part...), to.FullAddress()) // a loss only causes duplicates
	}
}

// takeDue returns what to send now, and when to call it again, or the zero time.
func (r *repairer) takeDue(now time.Time) (receipts []byte, repairs []repair, next time.Time) {
	budget := fanout(&r.b.conf, r.b.roster.census().listed) * packetLimit(&r.b.conf)
	r.mu.Lock()
	defer r.mu.Unlock()
	notBefore := func(t time.Time) bool {
		if now.Before(t) && (next.IsZero() || t.Before(next)) {
			next = t
		}
		return !now.Before(t)
	}
	if len(r.receipts) > 0 && notBefore(r.sentAt.Add(r.interval/2)) {
		receipts, r.receipts, r.sentAt = r.receipts, nil, now
	}
	if !now.Before(r.windowEnd) {
		r.windowEnd, r.windowBytes, r.windowPackets = now.Add(r.interval), 0, 0
	}
	for _, q := range []*[]repair{&r.waiting, &r.urgent, &r.retries} {
		for len(*q) > 0 && notBefore((*q)[0].due) {
			m := (*q)[0]
			isConfirmed := r.confirmed.take(m.receipt)
			if !isConfirmed && (r.windowBytes >= budget || r.windowPackets >= maxRepairs) {
				notBefore(r.windowEnd)
				break
			}
			shift(q)
			if isConfirmed || q == &r.waiting {
				r.isInTrouble = !isConfirmed
			}
			if !isConfirmed {
				repairs = append(repairs, m)
				r.windowBytes, r.windowPackets = r.windowBytes+len(m.data), r.windowPackets+1
			}
			if m.sends++; isConfirmed || m.sends == repairSends {
				r.bytes -= m.size()
			} else {
				m.due, m.isHeard = now.Add(r.patience), true
				r.retries = append(r.retries, m)
			}
		}
	}
	return receipts, repairs, next
}
