package gossipfake

import (
	"context"
	"fmt"
	"sync"

	"github.com/grapevine-go/grapevine/transport"
)

// defaultAddr returns the default address of a fake Transport and of a fake Link's peer.
func defaultAddr() transport.Addr { return transport.MakeAddr("fake", "nobody") }

// Transport is a fake transport.Transport. By default, it has no peers: Addr returns the address "nobody" in the
// network "fake", Dial fails immediately, and Accept blocks until Close.
type Transport struct {
	AddrFunc   func() transport.Addr                                                // implements Addr
	DialFunc   func(ctx context.Context, to transport.Addr) (transport.Link, error) // implements Dial
	AcceptFunc func() (transport.Link, error)                                       // implements Accept
	CloseFunc  func() error                                                         // implements Close

	// Base, if not nil, handles the methods whose function is nil. The links that it returns are not wrapped.
	Base transport.Transport

	end event
}

var _ transport.FrameLimiter = (*Transport)(nil)

// Addr calls AddrFunc.
func (t *Transport) Addr() transport.Addr {
	switch {
	case t.AddrFunc != nil:
		return t.AddrFunc()
	case t.Base != nil:
		return t.Base.Addr()
	}
	return defaultAddr()
}

// MaxFrame returns the maximum frame size of Base, or 0 if Base is nil or does not report one.
func (t *Transport) MaxFrame() int { return transport.MaxFrame(t.Base) }

// Unwrap returns Base, so that a node finds its optional interfaces.
func (t *Transport) Unwrap() transport.Transport { return t.Base }

// Dial calls DialFunc.
func (t *Transport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	switch {
	case t.DialFunc != nil:
		return t.DialFunc(ctx, to)
	case t.Base != nil:
		return t.Base.Dial(ctx, to)
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("dial %v: %w", to, err)
	}
	if t.end.happened() {
		return nil, fmt.Errorf("dial %v: %w", to, transport.ErrClosed)
	}
	return nil, fmt.Errorf("dial %v: the fake transport has no peers", to)
}

// Accept calls AcceptFunc.
func (t *Transport) Accept() (transport.Link, error) {
	switch {
	case t.AcceptFunc != nil:
		return t.AcceptFunc()
	case t.Base != nil:
		return t.Base.Accept()
	}
	<-t.end.wait()
	return nil, fmt.Errorf("accept: %w", transport.ErrClosed)
}

// Close calls CloseFunc. If the test supplies an AcceptFunc or DialFunc that blocks, its CloseFunc must unblock
// them.
func (t *Transport) Close() error {
	t.end.trigger()
	switch {
	case t.CloseFunc != nil:
		return t.CloseFunc()
	case t.Base != nil:
		return t.Base.Close()
	}
	return nil
}

// Link is a fake transport.Link. By default, its peer reads everything and sends nothing: Send discards the frame
// and returns nil, Recv blocks until Close, and Peer returns the address "nobody" in the network "fake". After
// Close, Send fails.
type Link struct {
	SendFunc  func(frame []byte) error // implements Send
	RecvFunc  func() ([]byte, error)   // implements Recv
	PeerFunc  func() transport.Peer    // implements Peer
	CloseFunc func() error             // implements Close

	// Base, if not nil, handles the methods whose function is nil.
	Base transport.Link

	end event
}

var _ transport.Link = (*Link)(nil)

// Unwrap returns Base, so that a node finds its optional interfaces.
func (l *Link) Unwrap() transport.Link { return l.Base }

// Send calls SendFunc.
func (l *Link) Send(frame []byte) error {
	switch {
	case l.SendFunc != nil:
		return l.SendFunc(frame)
	case l.Base != nil:
		return l.Base.Send(frame)
	case l.end.happened():
		return fmt.Errorf("send to %v: %w", l.Peer().Addr, transport.ErrClosed)
	}
	return nil
}

// Recv calls RecvFunc.
func (l *Link) Recv() ([]byte, error) {
	switch {
	case l.RecvFunc != nil:
		return l.RecvFunc()
	case l.Base != nil:
		return l.Base.Recv()
	}
	<-l.end.wait()
	return nil, fmt.Errorf("recv from %v: %w", l.Peer().Addr, transport.ErrClosed)
}

// Peer calls PeerFunc.
func (l *Link) Peer() transport.Peer {
	switch {
	case l.PeerFunc != nil:
		return l.PeerFunc()
	case l.Base != nil:
		return l.Base.Peer()
	}
	return transport.Peer{Addr: defaultAddr()}
}

// Close calls CloseFunc. If the test supplies a RecvFunc that blocks, its CloseFunc must unblock it.
func (l *Link) Close() error {
	l.end.trigger()
	switch {
	case l.CloseFunc != nil:
		return l.CloseFunc()
	case l.Base != nil:
		return l.Base.Close()
	}
	return nil
}

// An event is a one-time signal whose zero value is ready to use. The channel is created by the first call to
// event.wait, so it belongs to that caller's synctest bubble, if any.
type event struct {
	mu   sync.Mutex // guards the following fields
	done chan struct{}
	over bool
}

// wait returns a channel that is closed when the event has happened.
func (e *event) wait() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.done == nil {
		e.done = make(chan struct{})
		if e.over {
			close(e.done)
		}
	}
	return e.done
}

func (e *event) happened() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.over
}

func (e *event) trigger() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.over && e.done != nil {
		close(e.done)
	}
	e.over = true
}
