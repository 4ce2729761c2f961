// Package endpoint contains the code that the socket-based transports share: listening and dialing, choosing the
// address to advertise, preparing TLS configurations, extracting peer names from certificates, and classifying
// errors.
package endpoint

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/transport"
)

// CheckAdvertised returns an error if peers cannot dial the given address, because its host is a wildcard or its
// port is impossible. It checks only TCP addresses; other networks are up to the transport's Dialer. It accepts an
// address without a port, because Listen or a custom Dialer may supply one.
func CheckAdvertised(a transport.Addr) error {
	if !strings.HasPrefix(a.Network(), "tcp") {
		return nil
	}
	host, port, err := net.SplitHostPort(a.String())
	hasPort := err == nil
	if !hasPort {
		host = withoutBrackets(a.String())
	}
	ip, err := netip.ParseAddr(host)
	if host == "" || err == nil && ip.Unmap().IsUnspecified() {
		return fmt.Errorf("peers cannot dial %s, the wildcard address: advertise a specific address of this machine", a)
	}
	if n, err := strconv.ParseUint(port, 10, 16); hasPort && (err != nil || n == 0) && !isName(port) {
		return fmt.Errorf("peers cannot dial %s: advertise the port that the node listens on, from 1 to 65535", a)
	}
	return nil
}

// withPort returns a, with the port of the listening address added if a is a TCP address that has only a host.
func withPort(a transport.Addr, listening net.Addr) (transport.Addr, error) {
	if !strings.HasPrefix(a.Network(), "tcp") {
		return a, nil
	}
	host, _, err := net.SplitHostPort(a.String())
	hasPort := err == nil
	if !hasPort {
		host = withoutBrackets(a.String())
	}
	if _, err := netip.ParseAddr(host); err != nil && !isName(host) {
		return a, fmt.Errorf("peers cannot dial %q: advertise a host name or an IP address, with an optional port", a)
	}
	if hasPort {
		return a, nil
	}
	bound, port, err := net.SplitHostPort(listening.String())
	if err != nil || !strings.HasPrefix(listening.Network(), "tcp") {
		return a, fmt.Errorf("peers cannot dial %s: advertise a port, because the listener has none", a)
	}
	// Any other address may be translated to the listener's on the way, but a loopback address is not.
	if ip, own := net.ParseIP(host), net.ParseIP(bound); ip.IsLoopback() && own != nil && !own.IsUnspecified() && !own.Equal(ip) {
		return a, fmt.Errorf("peers cannot dial %s, because the node listens only on %s", a, bound)
	}
	return transport.MakeAddr(a.Network(), net.JoinHostPort(host, port)).WithServerName(a.ServerName()), nil
}

// withoutBrackets removes the brackets around an IPv6 address.
func withoutBrackets(host string) string {
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		return host[1 : len(host)-1]
	}
	return host
}

// isName reports whether s could be the name of a host or a service, as opposed to a number, a URL or a list.
func isName(s string) bool {
	isForeign := func(r rune) bool {
		return r < utf8.RuneSelf && !unicode.IsLetter(r) && !strings.ContainsRune("0123456789-._", r)
	}
	return strings.ContainsFunc(s, unicode.IsLetter) && !strings.ContainsFunc(s, isForeign)
}

// A Choice is the address that a transport advertises.
type Choice struct {
	Addr transport.Addr

	// Doubt is nil unless Addr was picked among the machine's addresses, and other machines may be unable to reach it.
	Doubt error
}

// Advertised returns the address that peers should dial to reach a listener at the given address. For a wildcard
// address, it picks one of the machine's IP addresses.
func Advertised(listening net.Addr) (Choice, error) {
	if socket, ok := listening.(*net.UnixAddr); ok && !strings.HasPrefix(socket.Name, "@") {
		// Advertise an absolute path, because peers may have a different working directory.
		if path, err := filepath.Abs(socket.Name); err == nil {
			return Choice{Addr: transport.MakeAddr("unix", path)}, nil
		}
	}
	bound, ok := listening.(*net.TCPAddr)
	if !ok || !bound.IP.IsUnspecified() {
		return Choice{Addr: transport.MakeAddr(listening.Network(), listening.String())}, nil
	}
	locals, err := localAddrs()
	if err != nil {
		return Choice{}, fmt.Errorf("peers cannot dial %s: Advertise is needed: %w", bound, err)
	}
	if bound.IP.To4() != nil {
		locals = slices.DeleteFunc(locals, func(l localAddr) bool { return !l.ip.Is4() })
	}
	ip, doubt, err := chooseAddr(locals)
	if err != nil {
		return Choice{}, fmt.Errorf("peers cannot dial %s: %w", bound, err)
	}
	c := Choice{Addr: transport.MakeAddr(bound.Network(), net.JoinHostPort(ip.String(), strconv.Itoa(bound.Port)))}
	if doubt != "" {
		c.Doubt = errors.New(doubt)
	}
	return c, nil
}
