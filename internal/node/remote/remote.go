// Package remote handles what a node gets from outside: the names and addresses that peers send, and the links that a
// Transport returns.
package remote

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// MaxName is the maximum length of a node name, in bytes.
const MaxName = 255

// DescriptorAddr returns the address that d advertises.
func DescriptorAddr(d *gossippb.NodeDescriptor) wire.Addr {
	return wire.Addr{Network: d.GetAddress().GetNetwork(), Address: d.GetAddress().GetAddress()}
}

// NameProblem describes why name is not a valid node name, or returns "" if it is valid. The name must not be
// empty.
func NameProblem(name string) string {
	switch {
	case len(name) > MaxName:
		return fmt.Sprintf("has %d bytes, but the limit is %d", len(name), MaxName)
	case !utf8.ValidString(name):
		return "is not UTF-8"
	case strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return "contains a non-printable character"
	case name[0] == ' ' || name[len(name)-1] == ' ':
		return "begins or ends with a space"
	}
	return ""
}

// SanitizeName returns name, which came from a peer, if it is a valid node name. Otherwise it returns "".
func SanitizeName(name string) string {
	if name == "" || NameProblem(name) != "" {
		return ""
	}
	return name
}

// FromWire converts an address of the wire format to the transport's type.
func FromWire(a wire.Addr) transport.Addr { return transport.MakeAddr(a.Network, a.Address) }

// ToWire is the inverse of [FromWire].
func ToWire(a transport.Addr) wire.Addr {
	return wire.Addr{Network: a.Network(), Address: a.String()}
}
