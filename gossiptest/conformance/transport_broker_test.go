package conformance_test

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
)

// A linkPolicy says what the links of a brokerClient do about an outage.
type linkPolicy int

const (
	closesAtOnce      linkPolicy = iota
	closesOneEnd                 // the dialing end closes, and the other end never learns of it
	closesAtGap                  // a later frame reveals the loss
	closesAtHeartbeat            // like closesAtGap, and also 20 seconds after a loss
	stallsAfterGap               // like closesAtGap, but the lost frames have used up the window
	resumes
	skipsGap
	skipsUnread  // resumes, but without the frames that were waiting for Recv
	overflows    // resumes, but silently drops all except the first 50 frames of an outage
	staysDeaf    // never delivers a frame again, and stays open
	reportsCause // closes with an error that does not wrap ErrClosed
)

// A clientKind describes a transport over a broker.
type clientKind struct {
	links        linkPolicy
	delay        time.Duration // between attempts to reconnect; zero means 10 ms
	backsOff     bool          // doubles the delay after each attempt
	attempts     int           // after which the client gives up; zero means never
	closesAtEnd  bool          // the transport closes when the client gives up
	dialBlocks   bool          // Dial waits for the connection instead of failing
	stopsServing bool          // the client does not subscribe to dials again
	closeBlocks  bool          // after an outage, a link's Close waits for a confirmation that never comes
}

// A broker is a baseNet whose transports carry frames only while they are connected.
type broker struct {
	isDown  atomic.Bool
	clients map[transport.Addr]*brokerClient
}

// harness returns a harness whose Flaky restarts the broker.
func (k clientKind) harness() conformance.TransportHarness {
	flaky := func(t *testing.T, n int) (ts []transport.Transport, setFailing func(bool)) {
		network, b := newBaseNet(t), &broker{clients: make(map[transport.Addr]*brokerClient)}
		for range n {
			c := &brokerClient{baseTransport: network.listen(t), kind: k, broker: b}
			b.clients[c.addr] = c
			ts = append(ts, c)
		}
		return ts, b.setFailing
	}
	return conformance.TransportHarness{Flaky: flaky, New: func(t *testing.T, n int) []transport.Transport {
		ts, _ := flaky(t, n)
		return ts
	}}
}

func (b *broker) setFailing(isFailing bool) {
	b.isDown.Store(isFailing)
	if isFailing {
		for _, c := range b.clients {
			c.disconnect()
		}
	}
}

type brokerClient struct {
	*baseTransport
	kind           clientKind
	broker         *broker
	isDisconnected atomic.Bool
	outages        atomic.Int32
	ends           sync.Map // has each *brokerLink as a key
}

func (c *brokerClient) disconnect() {
	c.isDisconnected.Store(true)
	c.outages.Add(1)
	for end := range c.ends.Range {
		end.(*brokerLink).disconnected()
	}
	go c.reconnect()
}

func (c *brokerClient) reconnect() {
	delay := max(c.kind.delay, 10*time.Millisecond)
	for n := 0; c.kind.attempts == 0 || n < c.kind.attempts; n++ {
		select {
		case <-time.After(delay):
		case <-c.closed:
			return
		}
		if !c.broker.isDown.Load() {
			c.isDisconnected.Store(false)
			return
		}
		if c.kind.backsOff {
			delay *= 2
		}
	}
	if c.kind.closesAtEnd {
		c.Close()
	}
}

func (c *brokerClient) reaches(to transport.Addr) bool {
	return !c.isDisconnected.Load() && !c.broker.clients[to].isDisconnected.Load()
}

func (c *brokerClient) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	for c.kind.dialBlocks && !c.reaches(to) {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	isDeaf := c.kind.stopsServing && c.outages.Load() > 0
	if isDeaf || !c.reaches(to) {
		return nil, errors.New("no responders")
	}
	l, err := c.baseTransport.Dial(ctx, to)
	return c.wrap(l, err, true)
}

func (c *brokerClient) Accept() (transport.Link, error) {
	l, err := c.baseTransport.Accept()
	return c.wrap(l, err, false)
}

func (c *brokerClient) wrap(l transport.Link, err error, isDialed bool) (transport.Link, error) {
	if err != nil {
		return nil, err
	}
	end := &brokerLink{baseLink: l.(*baseLink), client: c, isDialed: isDialed}
	c.ends.Store(end, nil)
	return end, nil
}

// A brokerLink puts a sequence number in front of each frame.
type brokerLink struct {
	*baseLink
	client         *brokerClient
	isDialed       bool
	sent, received uint64
	offline        [][]byte // the frames that wait for the connection, if the policy is overflows
	hasSeenOutage  atomic.Bool
}

func (l *brokerLink) disconnected() {
	l.hasSeenOutage.Store(true)
	switch l.client.kind.links {
	case closesAtOnce, reportsCause:
		l.Close()
	case skipsUnread:
		select {
		case <-l.in:
		default:
		}
	}
}

func (l *brokerLink) Send(frame []byte) error {
	policy := l.client.kind.links
	l.sent++
	if l.hasSeenOutage.Load() {
		switch {
		case policy == closesOneEnd && l.isDialed:
			return transport.ErrClosed
		case policy == closesOneEnd, policy == staysDeaf:
			return nil
		case policy == stallsAfterGap:
			<-l.closed
		}
	}
	frame = append(binary.BigEndian.AppendUint64(nil, l.sent), frame...)
	for !l.client.reaches(l.peer) && !isClosed(l.closed) {
		if policy == overflows && len(l.offline) < 50 {
			l.offline = append(l.offline, frame)
		}
		if policy == closesAtHeartbeat {
			time.AfterFunc(20*time.Second, func() { l.Close() })
		}
		if policy != resumes && policy != skipsUnread {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	for ; len(l.offline) > 0; l.offline = l.offline[1:] {
		l.baseLink.Send(l.offline[0]) // an error recurs below
	}
	return l.baseLink.Send(frame)
}

func (l *brokerLink) Close() error {
	if l.client.kind.closeBlocks && l.hasSeenOutage.Load() {
		<-l.client.closed
	}
	return l.baseLink.Close()
}

func (l *brokerLink) Recv() ([]byte, error) {
	policy := l.client.kind.links
	f, err := l.baseLink.Recv()
	if err != nil {
		if policy == reportsCause && l.hasSeenOutage.Load() {
			err = errors.New("disconnected")
		}
		return nil, err
	}
	l.received++
	checksNumbers := policy != skipsGap && policy != skipsUnread && policy != overflows
	if checksNumbers && binary.BigEndian.Uint64(f) != l.received {
		l.Close()
		return nil, transport.ErrClosed
	}
	return f[8:], nil
}
