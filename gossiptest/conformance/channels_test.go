package conformance_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
)

// This file has a transport that is built from scratch, to which docs/plugins.md links.

// Channels connects the nodes of one process. The zero value is ready to use.
type Channels struct{ transports sync.Map }

func (c *Channels) Listen(name string) transport.Transport {
	t := &chanTransport{network: c, addr: transport.MakeAddr("chan", name), backlog: make(chan transport.Link, 64)}
	t.open, t.close = context.WithCancel(context.Background())
	c.transports.Store(t.addr, t)
	return t
}

type chanTransport struct {
	network *Channels
	addr    transport.Addr
	backlog chan transport.Link
	open    context.Context // canceled by Close, which thereby closes the links too
	close   func()
}

func (t *chanTransport) Addr() transport.Addr { return t.addr }

func (t *chanTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	found, ok := t.network.transports.Load(to)
	switch {
	case t.open.Err() != nil:
		return nil, transport.ErrClosed
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case !ok:
		return nil, fmt.Errorf("no node %q", to)
	}
	peer := found.(*chanTransport)
	there, back := make(chan []byte, 16), make(chan []byte, 16) // Send blocks when one is full
	near := &chanLink{peer: peer.addr, out: there, in: back}
	far := &chanLink{peer: t.addr, out: back, in: there}
	near.open, near.close = context.WithCancel(t.open)
	far.open, far.close = context.WithCancel(peer.open)
	context.AfterFunc(near.open, far.close)
	context.AfterFunc(far.open, near.close)
	select {
	case peer.backlog <- far:
		return near, nil
	default:
		near.close()
		return nil, fmt.Errorf("node %q has too many links that it has not accepted", to)
	}
}

func (t *chanTransport) Accept() (transport.Link, error) { return takeFrom(t.open, t.backlog) }

func (t *chanTransport) Close() error {
	t.network.transports.CompareAndDelete(t.addr, t)
	t.close()
	return nil
}

type chanLink struct {
	peer    transport.Addr
	in, out chan []byte
	open    context.Context // canceled when either end or either transport is closed
	close   func()
}

func (l *chanLink) Peer() transport.Peer { return transport.Peer{Addr: l.peer} }

func (l *chanLink) Send(frame []byte) error {
	if l.open.Err() != nil {
		return transport.ErrClosed
	}
	select {
	case l.out <- frame: // a frame is immutable, so it needs no copy
		return nil
	case <-l.open.Done():
		return transport.ErrClosed
	}
}

func (l *chanLink) Recv() ([]byte, error) { return takeFrom(l.open, l.in) }

func (l *chanLink) Close() error {
	l.close()
	return nil
}

// takeFrom receives from c. Once open is canceled, it fails even if a value is waiting.
func takeFrom[T any](open context.Context, c <-chan T) (none T, err error) {
	if open.Err() != nil {
		return none, transport.ErrClosed
	}
	select {
	case v := <-c:
		return v, nil
	case <-open.Done():
		return none, transport.ErrClosed
	}
}

func TestChannels(t *testing.T) {
	conformance.TestTransport(t, conformance.TransportHarness{
		New: func(t *testing.T, n int) (ts []transport.Transport) {
			network := new(Channels)
			for i := range n {
				tr := network.Listen(fmt.Sprint("node-", i))
				t.Cleanup(func() { tr.Close() })
				ts = append(ts, tr)
			}
			return ts
		},
		Soak: time.Second, // channels have no timeouts to outlast
	})
}
