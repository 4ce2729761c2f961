package transport

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/grapevine-go/grapevine/internal/redact"
)

// Addr is the address of a node. It consists of a network, such as "tcp" or "unix", and an address in that network,
// such as "10.0.0.1:7946", "[::1]:7946" or "/run/node.sock". It may also carry the host name that it was resolved
// from; see [Addr.WithServerName]. The zero Addr means "no address".
//
// Only the transport that dials an Addr interprets it; other code does not resolve, complete or normalize it. Addrs
// can be compared with == and used as map keys. The comparison is textual and includes the server name, so
// "localhost:1" and "127.0.0.1:1" are different Addrs.
//
// Addr implements [net.Addr]. An Addr with both a network and an address can be marshaled as text, so it works as a
// log attribute, a JSON value or a [flag.TextVar].
type Addr struct{ network, address, serverName string }

var _ net.Addr = Addr{}

// MakeAddr returns the Addr with the given network and address. It does not validate them: Dial reports an unknown
// network or a malformed address, and [Addr.MarshalText] reports an invalid network name or an empty address.
func MakeAddr(network, address string) Addr { return Addr{network: network, address: address} }

// WithServerName returns a copy of the address that records the host name it was resolved from. A transport that
// authenticates servers then expects a certificate for that name instead of for the IP address. An empty name
// removes the server name. String and MarshalText do not include the server name.
func (a Addr) WithServerName(name string) Addr {
	a.serverName = name
	return a
}

// ServerName returns the name set by [Addr.WithServerName], or "" if none was set.
func (a Addr) ServerName() string { return a.serverName }

// ParseAddr parses "network:address", the format of [Addr.MarshalText]. The network name must start with a letter,
// followed by letters, digits, '+', '-' or '.'.
//
// Do not use ParseAddr for user input: it parses "localhost:7946" as address "7946" in a network named "localhost".
// Use resolver.Parse instead.
func ParseAddr(text string) (Addr, error) {
	network, address, ok := strings.Cut(text, ":")
	a := MakeAddr(network, address)
	if !ok {
		return Addr{}, fmt.Errorf("parse address %q: no network", redact.URL(text))
	}
	if err := a.check(); err != nil {
		return Addr{}, fmt.Errorf("parse address %q: %w", redact.URL(text), err)
	}
	return a, nil
}

// Network returns the name of the network, such as "tcp".
func (a Addr) Network() string { return a.network }

// String returns the address without the network, such as "10.0.0.1:7946".
func (a Addr) String() string { return a.address }

// Equal reports whether a == b. It lets go-cmp compare addresses.
func (a Addr) Equal(b Addr) bool { return a == b }

// IsZero reports whether a is the zero Addr.
func (a Addr) IsZero() bool { return a == Addr{} }

// MarshalText returns "network:address", or empty text for the zero Addr. It returns an error if the address is
// empty or the network name is invalid; see [ParseAddr].
func (a Addr) MarshalText() ([]byte, error) {
	if a.IsZero() {
		return nil, nil
	}
	if err := a.check(); err != nil {
		return nil, fmt.Errorf("marshal address %q of network %q: %w", redact.URL(a.address), a.network, err)
	}
	return []byte(a.network + ":" + a.address), nil
}

// UnmarshalText parses text with [ParseAddr] and stores the result in the receiver. Empty text yields the zero
// Addr. On error, the receiver is unchanged.
func (a *Addr) UnmarshalText(text []byte) error {
	if len(text) == 0 {
		*a = Addr{}
		return nil
	}
	b, err := ParseAddr(string(text))
	if err != nil {
		return err
	}
	*a = b
	return nil
}

// check returns an error if the address would not survive a round trip through MarshalText and ParseAddr.
func (a Addr) check() error {
	for i, c := range []byte(a.network) {
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
		other := '0' <= c && c <= '9' || c == '+' || c == '-' || c == '.'
		if !letter && (i == 0 || !other) {
			return fmt.Errorf("invalid network name %q", a.network)
		}
	}
	switch {
	case a.network == "":
		return errors.New("no network")
	case a.address == "":
		return errors.New("no address")
	}
	return nil
}
