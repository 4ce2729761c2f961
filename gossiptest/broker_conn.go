package gossiptest

import (
	"bytes"
	"context"
	"sync"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// A brokerConn is a connection to a Broker.
type brokerConn struct {
	b     *Broker
	host  int
	run   *simhost.Run // nil outside a simulation
	inbox string

	changed  sync.Cond // wakes receive; its lock is Broker.mu, which guards the following fields
	arrived  [][]byte  // may be shared with other connections
	hasEnded bool
}

var _ msgtransport.Conn = (*brokerConn)(nil)

// call calls f with the broker's mutex held. In a simulation, it does so in a step of the host, which orders concurrent calls and
// applies pauses and crashes.
func (c *brokerConn) call(ctx context.Context, name string, f func() error) (err error) {
	locked := func() {
		c.b.mu.Lock()
		defer c.b.mu.Unlock()
		err = f()
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if c.run == nil {
		locked()
	} else if err := c.b.net.Turn(ctx, c.run, name, locked); err != nil {
		return err
	}
	return err
}

func (c *brokerConn) subscribe() error {
	b := c.b
	if b.isDown {
		return errBrokerDown
	}
	in := b.inboxes[c.inbox]
	if in == nil {
		in = new(brokerInbox)
		b.inboxes[c.inbox] = in
	}
	if b.model.Delivery == Takeover {
		in.end(func(other *brokerConn) bool { return b.passes(c.host, other.host) })
	}
	in.subscribers = append(in.subscribers, c)
	for _, m := range in.kept {
		b.send(m, c, true)
	}
	in.kept = nil
	if c.run != nil {
		b.net.OnExit(c.run, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			c.end()
		})
	}
	return nil
}

func (c *brokerConn) end() {
	c.b.inboxes[c.inbox].end(func(other *brokerConn) bool { return other == c })
}

func (c *brokerConn) push(message []byte) {
	if !c.hasEnded {
		c.arrived = append(c.arrived, message)
		c.changed.Signal()
	}
}

// receive passes the messages to deliver, one at a time, until the connection closes.
func (c *brokerConn) receive(deliver func([]byte)) {
	for {
		message, ok := c.next()
		if !ok {
			return
		}
		deliver(bytes.Clone(message))
	}
}

func (c *brokerConn) next() (message []byte, ok bool) {
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	for len(c.arrived) == 0 && !c.hasEnded {
		c.changed.Wait()
	}
	if c.hasEnded {
		return nil, false
	}
	message = c.arrived[0]
	c.arrived[0] = nil
	c.arrived = c.arrived[1:]
	return message, true
}

// Publish implements [msgtransport.Conn].
func (c *brokerConn) Publish(inbox string, message []byte) error {
	return c.call(context.Background(), "publish to "+inbox, func() error {
		if c.hasEnded {
			return errDisconnected
		}
		return c.b.accept(brokerMessage{from: c.host, inbox: inbox, data: bytes.Clone(message)})
	})
}

// Close implements [msgtransport.Conn].
func (c *brokerConn) Close() error {
	return c.call(context.Background(), "unsubscribe from "+c.inbox, func() error {
		c.end()
		return nil
	})
}
