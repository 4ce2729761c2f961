package remote

import (
	"context"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
	"github.com/grapevine-go/grapevine/transport"
)

// A Transport stands between the node and the application's Transport, as a [Link] does for its links. It is safe for
// concurrent use.
type Transport struct {
	Plugin transport.Transport

	// Report receives each mistake of the transport or of one of its links, with the address of the peer if that is known.
	Report func(peer transport.Addr, mistake error)

	// Stalls reports a dial that outlasts its context. It may be nil.
	Stalls *stalls.Watchdog
}

// Dial is like transport.Transport.Dial.
func (t Transport) Dial(ctx context.Context, to transport.Addr) (*Link, error) {
	defer t.Stalls.AfterDone(ctx, "Transport.Dial")()
	report := func(err error) { t.Report(to, err) }
	return open("Transport.Dial", report, func() (transport.Link, error) { return t.Plugin.Dial(ctx, to) })
}

// Accept is like transport.Transport.Accept. The link's Peer is valid even before Describe. Accept skips a link whose
// Peer panics, so that one connection cannot stop the node.
func (t Transport) Accept() (*Link, error) {
	report := func(err error) { t.Report(transport.Addr{}, err) }
	for {
		l, err := open("Transport.Accept", report, t.Plugin.Accept)
		if err != nil || l.askPeer() == nil {
			return l, err
		}
		l.Close()
	}
}

// open returns the link from f, which calls the named method.
func open(method string, report func(error), f func() (transport.Link, error)) (*Link, error) {
	var l *Link
	err := call(method, report, func() error {
		conn, err := f()
		if !callout.IsUnusable(conn, func() { conn.Peer() }) {
			l = NewLink(conn, report)
		} else if err == nil {
			return callout.Mistake(method, "returned neither a link nor an error, but must return one of them")
		}
		return err
	})
	if err == nil {
		return l, nil
	}
	if l != nil && callout.IsMistake(err) { // the method has succeeded, but has returned a nil pointer as its error
		l.Close()
	}
	return nil, err
}
