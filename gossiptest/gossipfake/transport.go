package gossipfake

import (
	"context"
	"fmt"
	"sync"

	"github.com/grapevine-go/grapevine/transport"
)

// nobody returns the address of fakes that have no other.
func nobody() transport.Addr { return transport.MakeAddr("fake", "nobody") }

// Transport is a transport.Transport made of functions. Without Base, nil functions behave like a
// transport that is connected to nobody: Addr returns "nobody" in the network "fake", Dial fails at
// once, and Accept blocks until Close.
type Transport struct {
	AddrFunc   func() transport.Addr                                                // Addr
	DialFunc   func(ctx context.Context, to transport.Addr) (transport.Link, error) // Dial
	AcceptFunc func() (transport.Link, error)                                       // Accept
	CloseFunc  func() error                                                         // Close

	// Base is called in place of nil functions; nil: see above. Its links are returned unchanged.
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
	return nobody()
}

// MaxFrame returns the limit of Base; 0 means that it is not known.
func (t *Transport) MaxFrame() int { return transport.MaxFrame(t.Base) }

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

// Close calls CloseFunc. CloseFunc must unblock AcceptFunc and DialFunc if they block.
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

// Link is a transport.Link made of functions. Without Base, nil functions behave like a link whose
// peer reads everything and sends nothing: Send discards the frame and returns nil, Recv blocks
// until Close, and Peer returns "nobody" in the network "fake". After Close, Send fails.
type Link struct {
	SendFunc  func(frame []byte) error // Send
	RecvFunc  func() ([]byte, error)   // Recv
	PeerFunc  func() transport.Peer    // Peer
	CloseFunc func() error             // Close

	// Base is called in place of nil functions; nil: see above.
	Base transport.Link

	end event
}

var _ transport.Link = (*Link)(nil)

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
	return transport.Peer{Addr: nobody()}
}

// Close calls CloseFunc. CloseFunc must unblock RecvFunc if it blocks.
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

// event is an event that happens once. The zero value is ready for use. The channel belongs to the
// synctest bubble, if any, in which wait is first called.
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
