package memberlist

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"math"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip/events"
)

// This file has the methods of broadcaster that pass messages to the application.

// NotifyMsg delivers a message from memberlist.
func (c *broadcaster) NotifyMsg(data []byte) {
	if isReadingStream() {
		c.Delegate.NotifyMsg(data)
		return
	}
	c.packets.add(data)
	c.inbox.deliver(data)
	c.promptEnd.Reset(promptWindow)
}

// subscribe queues every broadcast that the node of s carries from another member, until the node stops or ctx is done.
func (c *broadcaster) subscribe(ctx context.Context, s *session) {
	for e := range s.events {
		data, err := e.Value()
		var gap *events.Gap
		switch {
		case err == nil && e.Sender == s.node.GetNodeID():
			c.repairs.watch(e.Sender, data)
		case err == nil:
			c.repairs.acknowledge(data)
			c.repairs.watch(e.Sender, data)
			if !c.inbox.addBroadcast(ctx, message{data: bytes.Clone(data), from: e.Sender}) {
				return
			}
		case e.Sender != s.node.GetNodeID() && errors.As(err, &gap) && gap.Reason != events.SenderLost:
			c.log.warn("Grapevine has lost broadcasts, which may have arrived by gossip: %v", err)
		}
	}
}

// deliverAll delivers the queued broadcasts, and repeats those of bursts, until ctx is done.
func (c *broadcaster) deliverAll(ctx context.Context) {
	for ctx.Err() == nil {
		m, ok := c.inbox.takeBroadcast()
		if ok && c.packets.hasArrived(m.data) && !c.duplicates.isFull() {
			c.duplicates.push(m)
			continue
		}
		var wait time.Duration
		if ok {
			m.data = c.repeats.note(m, time.Now())
		} else {
			m, ok, wait = c.takeAgain(time.Now())
		}
		if ok {
			c.deliverBroadcast(m)
			continue
		}
		var timeout <-chan time.Time
		if wait > 0 {
			timeout = time.After(wait)
		}
		select {
		case <-c.inbox.added:
		case <-timeout:
		case <-ctx.Done():
		}
	}
}

// takeAgain returns the next duplicate or repetition. If none is due, wait is the time until one may be, or 0 if none is waiting.
func (c *broadcaster) takeAgain(now time.Time) (m message, ok bool, wait time.Duration) {
	m, ok, first := c.duplicates.take(now, c.interval)
	if ok {
		return m, true, 0
	}
	m, ok, second := c.repeats.take(now, fanout(c.conf, c.roster.census().members)*int(c.limit.Load()))
	return m, ok, cmp.Or(min(first, second), first, second)
}

// deliverBroadcast drains the queue before and after a delivery, to learn what the application queues in response.
func (c *broadcaster) deliverBroadcast(m message) {
	c.polling.Lock()
	before, wasEmptied := c.tryDrain()
	c.rebroadcasts.beginDelivery(m.from, m.data, time.Now())
	c.polling.Unlock()

	c.inbox.deliver(m.data)
	c.promptEnd.Reset(promptWindow)

	c.polling.Lock()
	defer c.polling.Unlock()
	var during tally
	if wasEmptied {
		during, _ = c.tryDrain()
	}
	c.rebroadcasts.endDelivery(before, during)
	c.checkRebroadcasts(time.Now())
}

// duplicates holds the broadcasts whose bytes have already arrived in a packet. When links return after an outage, Grapevine
// brings up to a minute of those, which would fill the application's inbox and delay new messages. They are delivered
// slowly instead of being dropped, because the same bytes may have been sent again for a new reason.
type duplicates struct {
	queue
	due time.Time // belongs to the goroutine that calls take
}

// take returns the next message if it is due. Otherwise wait is the time until it is, or 0 if none is waiting.
func (d *duplicates) take(now time.Time, interval time.Duration) (m message, ok bool, wait time.Duration) {
	backlog := d.size()
	if backlog > 0 && now.Before(d.due) {
		return m, false, d.due.Sub(now)
	}
	if m, ok = d.pop(math.MaxInt); ok { // a long backlog goes faster, at a rate that would clear it in half a minute
		d.due = now.Add(min(interval/4, eventRetention/2*time.Duration(m.size())/time.Duration(backlog)))
	}
	return m, ok, 0
}

// recentPackets remembers the messages that have arrived in memberlist's packets. It is safe for concurrent use.
type recentPackets struct {
	seed maphash.Seed

	mu             sync.Mutex     // guards the fields below
	pending, older counts[uint64] // for at least rebroadcastWindow and eventRetention
}

func newRecentPackets() *recentPackets {
	return &recentPackets{
		seed: maphash.MakeSeed(), pending: counts[uint64]{period: rebroadcastWindow}, older: counts[uint64]{period: eventRetention},
	}
}

func (p *recentPackets) add(data []byte) {
	hash := maphash.Bytes(p.seed, data)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending.add(hash)
	p.older.add(hash)
}

// hasArrived reports whether data has arrived so recently that Grapevine may still bring a copy.
func (p *recentPackets) hasArrived(data []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.older.has(maphash.Bytes(p.seed, data))
}

// isRebroadcast reports whether data, which the application has queued, has just arrived. It forgets one such arrival.
func (p *recentPackets) isRebroadcast(data []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pending.take(maphash.Bytes(p.seed, data))
}
