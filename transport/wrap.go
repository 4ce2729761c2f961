package transport

import (
	"context"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/plugin"
)

// Wrap returns a transport that passes each link that t dials or accepts to wrap, and returns the result in its place. It
// is the way to meter, trace or disturb a node's traffic: the node sees all optional interfaces of t and the names of
// each link, and every frame passes through the wrapper's Send or Recv. Closing the result closes t.
//
// The function wrap may be called concurrently, and must neither block nor return nil. Its result usually embeds the
// argument, with which it can call [MemberOf]. That argument is a [Batcher]. The node batches frames only if the result
// is one too, and reuses its buffers only if both the result and the link of t are a [Copier].
//
// If wrap panics or returns nil, the link is closed, and Dial or Accept returns an error that says so.
func Wrap(t Transport, wrap func(Link) Link) Transport { return &wrappedTransport{t, wrap} }

type wrappedTransport struct {
	Transport
	wrap func(Link) Link
}

func (t *wrappedTransport) Unwrap() Transport { return t.Transport }

func (t *wrappedTransport) Dial(ctx context.Context, to Addr) (Link, error) {
	l, err := t.Transport.Dial(ctx, to)
	return t.wrapLink("Dial", l, err)
}

func (t *wrappedTransport) Accept() (Link, error) {
	l, err := t.Transport.Accept()
	return t.wrapLink("Accept", l, err)
}

// wrapLink wraps the result of the named method of the inner transport.
func (t *wrappedTransport) wrapLink(method string, l Link, err error) (Link, error) {
	if err != nil {
		if callout.CheckError(method, err) != nil && !isUnusable(l) { // it has succeeded, but its error is a nil pointer
			l.Close()
		}
		return nil, err
	}
	if isUnusable(l) {
		return nil, callout.Mistake(method+" of the transport passed to transport.Wrap",
			"returned neither a link nor an error, but must return one of them")
	}
	inner := &innerLink{Link: l}
	outer := &outerLink{inner: inner}
	const function = "the function passed to transport.Wrap"
	err = callout.Await(context.Background(), function, func() error {
		outer.Link = t.wrap(inner)
		if isUnusable(outer.Link) {
			return callout.Mistake(function, "must not return nil")
		}
		return nil
	}, nil)
	if err != nil {
		l.Close() // the caller never sees the link, and the peer would keep waiting on the link
		return nil, err
	}
	_, wrapperCopies := outer.Link.(Copier)
	_, linkCopies := l.(Copier)
	if wrapperCopies && linkCopies {
		return copyingLink{outer}, nil
	}
	return outer, nil
}

func isUnusable(l Link) bool { return callout.IsUnusable(l, func() { l.Peer() }) }

// An innerLink is what the application wraps.
type innerLink struct {
	Link
	member   atomic.Pointer[Member]
	identify atomic.Pointer[func([]byte) (plugin.Member, bool)] // nil after the first frame
}

func (l *innerLink) Expect(identify func([]byte) (plugin.Member, bool)) { l.identify.Store(&identify) }

func (l *innerLink) Recv() ([]byte, error) {
	frame, err := l.Link.Recv()
	if identify := l.identify.Load(); identify != nil && err == nil {
		l.identify.Store(nil)
		if m, ok := (*identify)(frame); ok {
			l.SetMember(m)
		}
	}
	return frame, err
}

func (l *innerLink) Unwrap() Link                    { return l.Link }
func (l *innerLink) SendBatch(frames [][]byte) error { return sendBatch(l.Link, frames) }
func (l *innerLink) SetMember(m plugin.Member)       { l.member.Store((*Member)(&m)) }

// An outerLink is what the node sees. It leads to the innerLink even if the application's wrapper has no Unwrap method.
type outerLink struct {
	Link
	inner *innerLink
}

func (l *outerLink) Unwrap() Link                    { return l.inner }
func (l *outerLink) SendBatch(frames [][]byte) error { return sendBatch(l.Link, frames) }

func (l *outerLink) Names() []string {
	if n, ok := l.Link.(Named); ok {
		return n.Names()
	}
	return namesBehind(l.inner, l.Peer())
}

type copyingLink struct{ *outerLink }

func (copyingLink) CopiesFrames() {}

func sendBatch(l Link, frames [][]byte) error {
	if b, ok := l.(Batcher); ok {
		return b.SendBatch(frames)
	}
	for _, frame := range frames {
		if err := l.Send(frame); err != nil {
			return err
		}
	}
	return nil
}

// A Member identifies the node at the other end of a link.
type Member struct {
	NodeID uint64 // 0 for a client that has no ID
	Name   string // empty if the node has no name
}

// MemberOf returns the node at the other end of l, whichever end has dialed. l must be a link that [Wrap] has passed to
// its function. If the link carries calls that a hub relays, that node is the hub.
//
// The result is zero until Recv has returned the peer's first frame, so the first frame that is sent on a dialed link belongs
// to no member. If the wrappers change the frames, it is zero until the next Recv. The result is what the peer claims, before
// gossip.Admission has compared that with its credentials. MemberOf never blocks, and is safe for concurrent use.
func MemberOf(l Link) Member {
	inner, ok := l.(*innerLink) // the usual case, which is faster
	if !ok {
		inner, ok = plugin.As[*innerLink](l)
	}
	if ok {
		if m := inner.member.Load(); m != nil {
			return *m
		}
	}
	return Member{}
}
