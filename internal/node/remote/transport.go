package remote

import (
	"context"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/transport"
)

// A Transport stands between the node and the application's Transport, as a [Link] does for its links. It is safe for
// concurrent use.
type Transport struct {
	Plugin transport.Transport

	// Report receives each mistake of the transport or of one of its links, with the address of the peer if that is known.
	Report func(peer transport.Addr, mistake error)
}

// Dial is like transport.Transport.Dial.
func (t Transport) Dial(ctx context.Context, to transport.Addr) (*Link, error) {
	report := func(err error) { t.Report(to, err) }
	conn, err := open("Transport.Dial", report, func() (transport.Link, error) { return t.Plugin.Dial(ctx, to) })
	if err != nil {
		return nil, err
	}
	return NewLink(conn, report)
}

// Accept is like transport.Transport.Accept.
func (t Transport) Accept() (*Link, error) {
	report := func(err error) { t.Report(transport.Addr{}, err) }
	conn, err := open("Transport.Accept", report, t.Plugin.Accept)
	if err != nil {
		return nil, err
	}
	return NewLink(conn, report)
}

// open returns the link from f, which calls the named method.
func open(method string, report func(error), f func() (transport.Link, error)) (conn transport.Link, err error) {
	err = call(method, report, func() (err error) {
		if conn, err = f(); err == nil && callout.IsUnusable(conn, func() { conn.Peer() }) {
			err = callout.Mistake(method, "returned neither a link nor an error, but must return one of them")
		}
		return err
	})
	return conn, err
}
