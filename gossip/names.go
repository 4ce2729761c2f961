package gossip

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// MaxName is the maximum length of a node name, in bytes. It is long enough for any DNS name.
const MaxName = 255

// CheckName returns an error wrapping [ErrConfig] if name is not a valid node name. See [Config.Name] for the
// rules.
//
// The names that this package returns or logs have already been checked. The name inside a [NodeDescriptor] has
// not, because another program may have written the descriptor.
func CheckName(name string) error {
	if name == "" {
		return fmt.Errorf("%w: empty name", ErrConfig)
	}
	if problem := nameProblem(name); problem != "" {
		return fmt.Errorf("%w: name %s %s", ErrConfig, quoted(name), problem)
	}
	return nil
}

// nameProblem describes why name is not a valid node name, or returns "" if it is valid. The name must not be
// empty.
func nameProblem(name string) string {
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

// sanitizeName returns name, which came from a peer, if it is a valid node name. Otherwise it returns "".
func sanitizeName(name string) string {
	if name == "" || nameProblem(name) != "" {
		return ""
	}
	return name
}

// MakeNodeID derives a node ID from a name. It is the ID that a node uses if [Config.Name] is set and
// [Config.NodeID] is not.
//
// The ID is the first 52 bits of the SHA-256 hash of name, or 1 if those bits are all zero. This will not change in
// future releases. Using 52 bits keeps the ID exact in tools that parse numbers as floating point, such as
// JavaScript and jq. To compute an ID in a shell:
//
//	echo $((0x$(printf %s web-1 | sha256sum | cut -c-13)))
//
// Names are compared byte for byte, so "web-1" and "Web-1" have different IDs. In a cluster of 10,000 nodes, the
// probability that any two names collide is 1 in 90 million.
func MakeNodeID(name string) NodeID {
	hash := sha256.Sum256([]byte(name))
	return max(1, NodeID(binary.BigEndian.Uint64(hash[:])>>12))
}

// quotedName returns name in quotes followed by a space, or "" if name is empty.
func quotedName(name string) string {
	if name == "" {
		return ""
	}
	return fmt.Sprintf("%q ", name)
}

// fromWire and toWire convert between the wire format's address type and the transport's.
func fromWire(a wire.Addr) transport.Addr { return transport.MakeAddr(a.Network, a.Address) }

func toWire(a transport.Addr) wire.Addr {
	return wire.Addr{Network: a.Network(), Address: a.String()}
}
