package memberlist

import (
	"bytes"
	"context"
	"errors"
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
	if repairs, ok := c.repairs.decode(data); ok {
		for _, m := range repairs {
			if !c.inbox.broadcasts.isFull() && m.sender != c.node().GetNodeID() {
				c.admit(m)
			}
		}
		return
	}
	c.order.addPacket(data)
	switch {
	case c.inbox.broadcasts.size() == 0:
		c.deliverPacket(data)
	case !c.inbox.broadcasts.isFull(): // the message may replace one of those that are waiting
		c.inbox.addBroadcast(message{data: bytes.Clone(data)})
	}
}

// subscribe queues every broadcast that the node of s carries from another member, until the node stops or ctx is done.
func (c *broadcaster) subscribe(ctx context.Context, s *session) {
	for e := range s.events {
		data, err := e.Value()
		isOwn := e.Sender == s.node.GetNodeID()
		var gap *events.Gap
		switch {
		case err == nil:
			m := message{data: data, position: position{streamID{e.Sender, e.Run}, e.Seq}, isOwn: isOwn}
			if isOwn {
				c.marks.noteOwn(m.position)
			} else {
				c.repairs.acknowledge(m)
			}
			if !c.inbox.waitForRoom(ctx) {
				return
			}
			c.admit(m)
		case !isOwn && errors.As(err, &gap) && gap.Reason != events.SenderLost:
			c.log.warn("Grapevine has lost broadcasts, which may have arrived by gossip: %v", err)
		}
	}
}

// admit takes an event or a repair, for the application and for the successor.
func (c *broadcaster) admit(m message) {
	for _, m := range c.order.add(m) {
		c.repairs.watch(m)
	}
}

// deliverAll delivers the queued messages until ctx is done.
func (c *broadcaster) deliverAll(ctx context.Context) {
	pace := pacer{period: min(c.interval, maxBatchPause)}
	for ctx.Err() == nil {
		m, ok := c.inbox.broadcasts.peek() // it stays in the queue, so that no packet overtakes it
		switch {
		case !ok:
			select {
			case <-c.inbox.added:
			case <-ctx.Done():
			}
			continue
		case !pace.wait(ctx):
			return
		case m.sender == 0:
			c.deliverPacket(m.data)
		default:
			c.deliverBroadcast(m, pace.followsBatch())
		}
		c.inbox.removeBroadcast()
	}
}

func (c *broadcaster) deliverPacket(data []byte) {
	c.packets.add(c.identify(data))
	c.inbox.deliver(data)
	c.promptEnd.Reset(promptWindow)
}

// deliverBroadcast delivers an event or a repair. Unless the application identifies its messages, it drains the queue before and
// after the delivery, to learn what the application queues in response.
func (c *broadcaster) deliverBroadcast(m message, isPaced bool) {
	id, isGuessing := c.identify(m.data), !c.rebroadcasts.isDeclared
	var before, during tally
	var wasEmptied bool
	c.polling.Lock()
	if isGuessing {
		before, wasEmptied = c.tryDrain()
	}
	c.rebroadcasts.beginDelivery(m.sender, id, isPaced, time.Now())
	c.polling.Unlock()

	c.inbox.deliver(bytes.Clone(m.data)) // the application may modify its argument, and the repairer still needs m
	if !isGuessing {
		return
	}
	c.promptEnd.Reset(promptWindow)

	c.polling.Lock()
	defer c.polling.Unlock()
	if wasEmptied {
		during, _ = c.tryDrain()
	}
	c.rebroadcasts.endDelivery(before, during)
	c.checkRebroadcasts(time.Now())
}

// recentPackets counts the messages that have just arrived in memberlist's packets. It is safe for concurrent use.
type recentPackets struct {
	mu     sync.Mutex // guards counts
	counts aging[messageID, int]
}

func (p *recentPackets) add(id messageID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts.put(id, p.counts.get(id)+1)
}

// take reports whether a message that the application has queued has just arrived. It forgets one such arrival.
func (p *recentPackets) take(id messageID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return id != 0 && takeOne(&p.counts, id)
}
