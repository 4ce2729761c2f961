package memberlist

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"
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
		var wait time.Duration
		if ok {
			m.data = c.repeats.note(m, time.Now())
		} else {
			m, ok, wait = c.repeats.take(time.Now(), fanout(c.conf, c.roster.census().members)*int(c.limit.Load()))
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

// deliverBroadcast drains the queue before and after a delivery, to learn what the application queues in response.
func (c *broadcaster) deliverBroadcast(m message) {
	c.polling.Lock()
	before, wasEmptied := c.tryDrain()
	c.relays.beginDelivery(m.from, m.data, time.Now())
	c.polling.Unlock()

	c.inbox.deliver(m.data)
	c.promptEnd.Reset(promptWindow)

	c.polling.Lock()
	defer c.polling.Unlock()
	var during tally
	if wasEmptied {
		during, _ = c.tryDrain()
	}
	c.relays.endDelivery(before, during)
	c.checkRelays(time.Now())
}

// recentPackets remembers the messages that have recently arrived in memberlist's packets. It is safe for concurrent use.
type recentPackets struct {
	seed maphash.Seed

	mu     sync.Mutex // guards hashes
	hashes counts[uint64]
}

func (p *recentPackets) add(data []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hashes.add(maphash.Bytes(p.seed, data))
}

// take reports whether data has arrived, and forgets one arrival.
func (p *recentPackets) take(data []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hashes.take(maphash.Bytes(p.seed, data))
}
