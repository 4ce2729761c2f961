package endpoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/internal/platform/lookup"
	"github.com/grapevine-go/grapevine/internal/platform/system"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/transport"
)

// Listen returns a listener and the address that peers should dial to reach it. If l is nil, Listen opens a
// listener at the given address; see [transport.Listen]. Otherwise it wraps l in a [guard.Listener].
// The returned address is the argument "advertise" or, if
// that is the zero Addr, an address derived from the listener; see [Advertised].
//
// An advertised host without a port gets the listener's port, unless hasDialer is true: a custom Dialer may have
// its own way to find the port.
//
// If ifExposed is not nil, Listen returns that error instead of a listener that other machines can reach; see
// [CheckClients]. It judges the address that the system has bound, because a host name may stand for any address.
func Listen(address string, l net.Listener, advertise transport.Addr, hasDialer bool, ifExposed error) (net.Listener, Choice, error) {
	isOwn := l == nil
	if isOwn {
		var err error
		if l, err = transport.Listen(address); err != nil {
			return nil, Choice{}, err
		}
	} else {
		l = guard.NewListener(l)
	}
	c := Choice{Addr: advertise}
	var err error
	switch {
	case ifExposed != nil && IsExposed(l.Addr()) && !isBroken(l):
		err = ifExposed
	case advertise.IsZero():
		c, err = Advertised(l.Addr())
	case !hasDialer:
		c.Addr, err = withPort(advertise, l.Addr())
	}
	if err != nil && isOwn {
		l.Close()
	}
	return l, c, err
}

// isBroken reports whether a method of the application's listener has broken its contract. The listener then accepts no
// connection, and its Accept names the mistake.
func isBroken(l net.Listener) bool {
	guarded, ok := l.(*guard.Listener)
	return ok && guarded.Mistake() != nil
}

// Dial is the default dialer for transports whose options do not set a Dialer.
func Dial(ctx context.Context, to transport.Addr) (net.Conn, error) {
	conn, err := lookup.Dial(ctx, (&net.Dialer{KeepAlive: system.KeepAlive}).DialContext, to.Network(), to.String())
	return conn, system.SocketError(err)
}

// DialError prefixes an error from a transport's Dial with "dial" and the address, unless package net has already
// done so. It removes the secrets of an address that is a URL.
func DialError(to transport.Addr, err error) error {
	err = redact.Error(err, to.String())
	if strings.HasPrefix(err.Error(), fmt.Sprintf("dial %s %s: ", to.Network(), to)) {
		return printable.Error(err)
	}
	return printable.Error(fmt.Errorf("dial %s: %w", redact.URL(to.String()), err)) // the address, a status or a certificate comes from a peer
}

// IsTemporary reports whether an error from a listener's Accept is worth retrying.
//
// As accept(2) explains, most system errors concern only the pending connection or a shortage of resources, so they
// are temporary. The exceptions mean that the listening socket itself is invalid. Errors that do not come from the
// operating system are permanent, because custom listeners use them to report that they are closed.
func IsTemporary(err error) bool {
	if !system.HasErrno(err) {
		return false
	}
	err = system.SocketError(err)
	return !errors.Is(err, system.EBADF) && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, system.ENOTSOCK)
}

// IsDisconnect reports whether err only means that either side closed or reset the connection, as health checks do.
func IsDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, net.ErrClosed) ||
		errors.Is(system.SocketError(err), system.ECONNRESET) || errors.Is(err, system.EPIPE)
}
