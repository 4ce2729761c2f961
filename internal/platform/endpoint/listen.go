package endpoint

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/platform/lookup"
	"github.com/grapevine-go/grapevine/internal/platform/system"
	"github.com/grapevine-go/grapevine/transport"
)

// Listen returns l, or a listener at address if l is nil, and what peers dial to reach it: advertise, unless
// that is the zero Addr. An address is "host:port" for TCP, or "unix:" and the path of a socket.
func Listen(address string, l net.Listener, advertise transport.Addr) (net.Listener, transport.Addr, error) {
	isOwn := l == nil
	if isOwn {
		var err error
		if l, err = transport.Listen(address); err != nil {
			return nil, advertise, err
		}
	}
	if !advertise.IsZero() {
		return l, advertise, nil
	}
	advertise, err := Advertised(l.Addr())
	if err != nil && isOwn {
		l.Close()
	}
	return l, advertise, err
}

// Dial opens a connection as a transport does whose options have no Dialer.
func Dial(ctx context.Context, to transport.Addr) (net.Conn, error) {
	conn, err := lookup.Dial(ctx, new(net.Dialer).DialContext, to.Network(), to.String())
	return conn, system.SocketError(err)
}

// DialError adds the operation and the address to an error of a transport's Dial, unless package net has
// already put both at the start of the message.
func DialError(to transport.Addr, err error) error {
	if strings.HasPrefix(err.Error(), fmt.Sprintf("dial %s %s: ", to.Network(), to)) {
		return err
	}
	return fmt.Errorf("dial %s: %w", to, err)
}

// IsTemporary reports whether an error of a listener's Accept passes by itself.
//
// An error of the operating system is about the connection that was to be accepted, or about
// resources, as accept(2) explains, except for those that say that the socket is none any more. Any
// other error is final, since that is how listeners of other kinds say that they are closed.
func IsTemporary(err error) bool {
	var errno syscall.Errno
	if !errors.As(err, &errno) {
		return false
	}
	switch errno {
	case syscall.EBADF, syscall.EINVAL, syscall.ENOTSOCK,
		10009, 10022, 10038: // the same on Windows
		return false
	}
	return true
}
