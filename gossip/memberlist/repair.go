package memberlist

import (
	"context"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	// repairSends is how often a repairer sends a broadcast to its successor, in case a packet is lost.
	repairSends = 3

	// maxRepairs limits the repairs per gossip interval, so that they fit the receiver's buffers.
	maxRepairs = 256

	// A receipt that arrives when it is overdue shows that the successor is slow, and repairs would add to its load. For slowTime, the
	// repairer then waits slowFactor times as long.
	slowTime, slowFactor = 10 * time.Second, 16

	// catchUpTime is how long a node normally needs to get the broadcasts that it has missed, once its links return.
	catchUpTime = time.Second
)

// A ring has the other bridges that send receipts, in the order of their names, beginning after the local member. The first is
// its successor and the last its predecessor. A ring is immutable.
type ring []entry

func (r *roster) neighbors() ring {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ring == nil {
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(r.entries)), func(name string) bool {
			e := r.entries[name]
			return name == r.conf.Name || !e.peer.sendsReceipts || e.listed == nil || e.listed.Address() != e.peer.Address
		})
		i, _ := slices.BinarySearch(names, r.conf.Name)
		r.ring = make(ring, len(names))
		for j := range names {
			r.ring[j] = r.entries[names[(i+j)%len(names)]]
		}
	}
	return r.ring
}

// A repairer gets broadcasts to the bridges that Grapevine does not reach. It is safe for concurrent use.
//
// Grapevine needs seconds to notice a silent link, and may never get another one, whereas memberlist's packets may still get
// through. So each bridge sends its predecessor on the ring a receipt for every broadcast that Grapevine delivers, in a
// packet. If a receipt is overdue, the predecessor sends the broadcast in a packet, and also to a few random bridges that may
// have missed it. A bridge for which the broadcast is new does the same immediately. Repairs have positions, so the others ignore it.
//
// Each bridge sends at most two packets of receipts per gossip interval, plus one for every 300 broadcasts, whatever the size of the
// cluster. Repairs share packets and go out once per interval, because receipts are also late when the members are overloaded.
type repairer struct {
	b        *bridge
	tag      []byte
	interval time.Duration
	patience time.Duration // how long a receipt may take: the repair of a tree, its own batching, and the network
	wake     chan struct{}

	mu                 sync.Mutex // guards the fields below
	receipts           []byte     // not sent yet
	sentAt, repairedAt time.Time  // when receipts and repairs were last sent

	confirmed   aging[uint32, int]  // counts the successor's receipts that no repair has matched yet
	overdue     aging[uint32, bool] // the receipts that have not arrived in time
	slowAt      time.Time           // when one of those last arrived
	isInTrouble bool                // whether the latest receipt that was due is missing

	// Each of these queues is in the order of arrival, and only its first element is checked for being due.
	urgent, waiting, retries []repair
	bytes                    int
}

// A repair is a broadcast for which a receipt is outstanding.
type repair struct {
	message // the field sends counts the sends so far
	receipt uint32
	due     time.Time
}

func newRepairer(b *bridge) *repairer {
	interval := gossipInterval(&b.conf)
	return &repairer{
		b: b, tag: b.token.repairTag(), interval: interval, patience: announceDelay(&b.conf) + interval/2 + 50*time.Millisecond,
		wake: make(chan struct{}, 1), confirmed: aging[uint32, int]{period: eventRetention}, overdue: aging[uint32, bool]{period: slowTime / 2},
	}
}

// acknowledge queues the receipt for a broadcast that Grapevine has delivered.
func (r *repairer) acknowledge(m message) {
	receipt := r.b.token.receipt(m)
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
		receipt := binary.BigEndian.Uint32(packet)
		r.confirmed.put(receipt, r.confirmed.get(receipt)+1)
		if r.overdue.get(receipt) {
			r.slowAt = time.Now()
		}
	}
}

// watch makes sure that the successor gets a broadcast, and retains its data for that.
func (r *repairer) watch(received message) {
	ring := r.b.roster.neighbors()
	if len(ring) == 0 || ring[0].peer.NodeID == received.sender && !received.isRepair {
		return
	}
	// When links return, the node catches up on broadcasts that the successor has confirmed to another predecessor.
	next := ring[0].peer
	if !received.isRepair && !received.isOwn && next.isAlive() && time.Since(next.Since) < catchUpTime {
		return
	}
	m := repair{message: received, receipt: next.token.receipt(received), due: time.Now()}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bytes >= maxBacklog {
		return // gossip would need many minutes for so much
	}
	q := &r.waiting
	r.bytes += m.size()
	switch {
	case !m.isRepair && time.Since(r.slowAt) < slowTime:
		m.due = m.due.Add(slowFactor * r.patience)
	case m.isRepair:
		q = &r.urgent
	case r.isInTrouble && len(r.urgent) < burstSize: // a burst may be the backlog of links that have just resumed
		q, m.due = &r.urgent, m.due.Add(r.interval/4) // the mark of the sender follows its events, and may show that they were gossiped
	default:
		m.due = m.due.Add(r.patience)
	}
	if *q = append(*q, m); len(*q) == 1 {
		signal(r.wake)
	}
}

// hurry stops waiting for the outstanding receipts.
func (r *repairer) hurry() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.waiting {
		r.waiting[i].due = time.Time{}
	}
	r.repairedAt = time.Time{}
	signal(r.wake)
}

// run sends receipts and repairs until ctx is done.
func (r *repairer) run(ctx context.Context) {
	for {
		receipts, repairs, next := r.takeDue(time.Now())
		repairs = r.withoutGossiped(repairs)
		if ring := r.b.roster.neighbors(); len(ring) > 0 {
			r.sendReceipts(ring[len(ring)-1].listed, receipts)
			r.send(ring[0], repairs)
			if repairs = slices.DeleteFunc(repairs, func(m message) bool { return m.sends > 0 }); len(repairs) > 0 {
				for _, i := range rand.Perm(len(ring) - 1)[:min(len(ring)-1, fanout(&r.b.conf, len(ring)))] {
					r.send(ring[1+i], repairs)
				}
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

// withoutGossiped removes the messages that their senders have gossiped. Those need no repair, which could follow their replacements.
func (r *repairer) withoutGossiped(repairs []message) (rest []message) {
	for _, m := range repairs {
		if last := markOf(r.b.node(), m.streamID).Gossiped; m.seq > last {
			m.followsGossip = m.followsGossip || m.seq == last+1
			rest = append(rest, m)
		}
	}
	return rest
}

// takeDue returns what to send now, and when to call it again, or the zero time.
func (r *repairer) takeDue(now time.Time) (receipts []byte, repairs []message, next time.Time) {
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
	for _, q := range []*[]repair{&r.waiting, &r.urgent, &r.retries} {
		for len(*q) > 0 && notBefore((*q)[0].due) {
			m := (*q)[0]
			isConfirmed := takeOne(&r.confirmed, m.receipt)
			if !isConfirmed && !notBefore(r.repairedAt.Add(r.interval)) {
				break
			}
			(*q)[0], *q = repair{}, (*q)[1:]
			if isConfirmed || q == &r.waiting {
				r.isInTrouble = !isConfirmed
			}
			if !isConfirmed && q == &r.waiting {
				r.overdue.put(m.receipt, true)
			}
			if !isConfirmed {
				repairs = append(repairs, m.message)
				budget -= len(m.data)
				if budget <= 0 || len(repairs) == maxRepairs {
					r.repairedAt = now
				}
			}
			m.sends++
			if isConfirmed || m.sends == repairSends {
				r.bytes -= m.size()
			} else {
				m.due = now.Add(r.patience)
				r.retries = append(r.retries, m)
			}
		}
	}
	if len(repairs) > 0 {
		r.repairedAt = now
	}
	return receipts, repairs, next
}
