package gossip_test

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// brokenTransport is a transport whose methods a test can replace. A nil function leaves its
// method as it is.
type brokenTransport struct {
	transport.Transport
	dial     func(ctx context.Context, to transport.Addr) (transport.Link, error)
	accepted func(transport.Link) transport.Link
	close    func() error
}

func (b *brokenTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	if b.dial == nil {
		return b.Transport.Dial(ctx, to)
	}
	return b.dial(ctx, to)
}

func (b *brokenTransport) Accept() (transport.Link, error) {
	link, err := b.Transport.Accept()
	if err != nil || b.accepted == nil {
		return link, err
	}
	return b.accepted(link), nil
}

func (b *brokenTransport) Close() error {
	err := b.Transport.Close()
	if b.close != nil {
		return b.close()
	}
	return err
}

// brokenLink is a link whose methods a test can replace. A nil function leaves its method as it is.
type brokenLink struct {
	transport.Link
	send func(frame []byte) error
	recv func() ([]byte, error)
}

func (b *brokenLink) Send(frame []byte) error {
	if b.send == nil {
		return b.Link.Send(frame)
	}
	return b.send(frame)
}

func (b *brokenLink) Recv() ([]byte, error) {
	if b.recv == nil {
		return b.Link.Recv()
	}
	return b.recv()
}

// brokenStore is an empty store whose methods a test can replace.
type brokenStore struct {
	get   func() ([]byte, error)
	put   func() error
	first int // number of Put calls that succeed before put is used
}

func (b *brokenStore) Get(context.Context, string) ([]byte, error) {
	if b.get == nil {
		return nil, storage.ErrNotFound
	}
	return b.get()
}

func (b *brokenStore) Put(context.Context, string, []byte) error {
	if b.first > 0 || b.put == nil {
		b.first--
		return nil
	}
	return b.put()
}

func (b *brokenStore) Delete(context.Context, string) error { return nil }

// frozenClock always returns the same time, but its timers still fire.
type frozenClock struct{ at time.Time }

func (c frozenClock) Now() time.Time { return c.at }

func (c frozenClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	return clock.System().AfterFunc(d, f)
}

// aheadClock is a clock that is ahead by a fixed time.
type aheadClock struct{ by time.Duration }

func (c aheadClock) Now() time.Time { return time.Now().Add(c.by) }

func (c aheadClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	return clock.System().AfterFunc(d, f)
}
