package remote

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// maxIdleReturns is the number of consecutive results of Recv without a sign of a live peer that the node tolerates. Each
// is an empty frame, or any frame after Close.
//
// An empty frame is a heartbeat, so a Recv that returns (nil, nil) on a closed link would keep a dead member alive, and make the
// reader spin. But at least every fourth heartbeat is a full ping, at any interval (rule L9).
const maxIdleReturns = 100

// A Link stands between the node and a link of the application's Transport. Its methods do not panic, their errors are safe
// to inspect, and they report each breach of the contract of transport.Link. They cannot prevent runtime.Goexit, so their callers
// must clean up in deferred functions.
type Link struct {
	conn transport.Link

	// Describe sets these fields, except that Transport.Accept has already set peer.
	peer    transport.Peer
	hasPeer bool
	names   []string

	// Report receives the mistakes of the link, on the goroutine that has met them. It may be replaced until the link is
	// shared between goroutines.
	Report func(error)

	isClosed    atomic.Bool
	idleReturns int // see maxIdleReturns; belongs to the goroutine that calls Recv
}

var (
	_ transport.Batcher = (*Link)(nil)
	_ transport.Named   = (*Link)(nil)
)

// NewLink wraps conn, without calling it. The function report becomes Link.Report.
func NewLink(conn transport.Link, report func(error)) *Link { return &Link{conn: conn, Report: report} }

// Describe asks the link about its peer, for Peer and Names. It must be called before the link is shared between goroutines that
// use those, and on a goroutine that serves only this link.
func (l *Link) Describe() error {
	if err := l.askPeer(); err != nil {
		return err
	}
	return call("Link.Names or Link.Unwrap", l.Report, func() error { l.names = transport.Names(l.conn); return nil })
}

func (l *Link) askPeer() error {
	if l.hasPeer {
		return nil
	}
	return call("Link.Peer", l.Report, func() error {
		l.peer = l.conn.Peer()
		l.hasPeer = true
		return nil
	})
}

// call is like callout.Call, but also passes a mistake to report, even if it ends the goroutine.
func call(method string, report func(error), f func() error) (err error) {
	err = callout.ErrGoexit
	defer func() {
		if err == callout.ErrGoexit {
			report(callout.Exited(method))
		} else if callout.IsMistake(err) {
			report(err)
		}
	}()
	return callout.Call(method, f)
}

// Unwrap returns the link of the Transport.
func (l *Link) Unwrap() transport.Link { return l.conn }

// Peer implements [transport.Link].
func (l *Link) Peer() transport.Peer { return l.peer }

// Names implements [transport.Named].
func (l *Link) Names() []string { return l.names }

// Send implements [transport.Link].
func (l *Link) Send(frame []byte) error {
	return l.checkSend("Link.Send", call("Link.Send", l.Report, func() error { return l.conn.Send(frame) }))
}

// SendBatch implements [transport.Batcher], whether or not the link of the Transport does.
func (l *Link) SendBatch(frames [][]byte) error {
	if b, ok := l.conn.(transport.Batcher); ok {
		return l.checkSend("Link.SendBatch", call("Link.SendBatch", l.Report, func() error { return b.SendBatch(frames) }))
	}
	for _, frame := range frames {
		if err := l.Send(frame); err != nil {
			return err
		}
	}
	return nil
}

// checkSend returns err, the result of the named method, and reports it if the contract does not allow it.
func (l *Link) checkSend(method string, err error) error {
	if err != nil && !errors.Is(err, transport.ErrClosed) && !errors.Is(err, transport.ErrFrameTooLarge) && !callout.IsMistake(err) {
		l.Report(fmt.Errorf("an error of %s must wrap transport.ErrClosed or ErrFrameTooLarge: %w", method, err))
	}
	return err
}

// Recv implements [transport.Link].
func (l *Link) Recv() (frame []byte, err error) {
	// The reader of an idle link waits here, so this method keeps its stack small instead of using call.
	err = callout.ErrGoexit
	defer l.checkRecv(&frame, &err)
	return l.conn.Recv()
}

// checkRecv reports the results of Recv if the contract does not allow them, and replaces them if they are unsafe. It must be deferred.
func (l *Link) checkRecv(frame *[]byte, result *error) {
	const method = "Link.Recv"
	var mistake error
	switch v, err := recover(), *result; {
	case v != nil:
		mistake = callout.Panicked(method, v)
	case err == callout.ErrGoexit:
		mistake = callout.Exited(method)
	case err != nil:
		mistake = callout.CheckError(method, err)
		if mistake == nil && callout.IsMistake(err) { // a bundled transport has found it
			mistake = err
		} else if mistake == nil && !errors.Is(err, transport.ErrClosed) {
			l.Report(fmt.Errorf("an error of Link.Recv must wrap transport.ErrClosed: %w", err))
		}
	case len(*frame) > 0 && !l.isClosed.Load():
		l.idleReturns = 0
	case l.idleReturns < maxIdleReturns:
		l.idleReturns++
	default:
		mistake = callout.Mistake(method, "keeps returning no error, although the link is closed or has no frame; "+
			"it must block until a frame arrives, and return an error that wraps transport.ErrClosed once the link is closed")
	}
	if mistake != nil {
		*frame, *result = nil, mistake
		l.Report(mistake)
	}
}

// Close closes the link, and returns nil. The node has no further use for the link, so it ignores an error that the contract allows.
func (l *Link) Close() error {
	defer l.isClosed.Store(true) // frames may arrive until Close has returned
	_ = call("Link.Close", l.Report, l.conn.Close)
	return nil
}

// ExpectMember lets the wrappers of the link find the node at the other end in its first frame; see transport.MemberOf.
func (l *Link) ExpectMember(limits wire.Limits) {
	l.eachRecorder(func(r plugin.MemberRecorder) {
		r.Expect(func(frame []byte) (plugin.Member, bool) {
			f, err := wire.Decode(frame, limits)
			if err != nil || f.Hello == nil {
				return plugin.Member{}, false
			}
			return plugin.Member{NodeID: f.NodeID, Name: SanitizeName(f.Hello.Name)}, true
		})
	})
}

// SetMember tells the wrappers of the link which node is at the other end, in case they could not decode its first frame.
func (l *Link) SetMember(id uint64, name string) {
	l.eachRecorder(func(r plugin.MemberRecorder) { r.SetMember(plugin.Member{NodeID: id, Name: SanitizeName(name)}) })
}

func (l *Link) eachRecorder(f func(plugin.MemberRecorder)) {
	_ = call("Link.Unwrap", l.Report, func() error { // a mistake only leaves the member unknown
		for layer := range plugin.Layers(l.conn) {
			if r, ok := layer.(plugin.MemberRecorder); ok {
				f(r)
			}
		}
		return nil
	})
}
