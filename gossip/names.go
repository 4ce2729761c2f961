package gossip

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// MaxName is the most bytes of the name of a node. A DNS name is no longer.
const MaxName = 255

// CheckName says whether name can be the name of a node: see Config.Name. The error wraps
// ErrConfig. Names that this package returns or logs are checked. A NodeDescriptor may have any
// name, since another program may have written it.
func CheckName(name string) error {
	if name == "" {
		return fmt.Errorf("%w: empty name", ErrConfig)
	}
	if problem := nameProblem(name); problem != "" {
		return fmt.Errorf("%w: name %s %s", ErrConfig, quoted(name), problem)
	}
	return nil
}

// nameProblem says why name, which is not empty, cannot be the name of a node. "": it can.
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

// sanitizeName returns the name that a peer gave, or "" if it cannot be one.
func sanitizeName(name string) string {
	if name == "" || nameProblem(name) != "" {
		return ""
	}
	return name
}

// MakeNodeID returns the ID of a node that has this Config.Name and no Config.NodeID. It is never 0, and the
// same in all releases: the first 52 bits of the SHA-256 hash of name, or 1 if these are 0. So the ID is the
// same in tools that read numbers as floating point, as JavaScript and jq do. A shell computes it, too:
//
//	echo $((0x$(printf %s web-1 | sha256sum | cut -c-13)))
//
// Every byte counts: "web-1" and "Web-1" have different IDs. In a cluster of 10,000 nodes, two
// different names have one ID with a probability of 1 in 90 million.
func MakeNodeID(name string) NodeID {
	hash := sha256.Sum256([]byte(name))
	return max(1, NodeID(binary.BigEndian.Uint64(hash[:])>>12))
}

// quotedName returns name in quotes, with a space behind it, or "" for no name.
func quotedName(name string) string {
	if name == "" {
		return ""
	}
	return fmt.Sprintf("%q ", name)
}

// fromWire and toWire convert between addresses of the protocol and of the transport.
func fromWire(a wire.Addr) transport.Addr { return transport.MakeAddr(a.Network, a.Address) }

func toWire(a transport.Addr) wire.Addr {
	return wire.Addr{Network: a.Network(), Address: a.String()}
}

func compareAddrs(a, b wire.Addr) int {
	return cmp.Or(strings.Compare(a.Network, b.Network), strings.Compare(a.Address, b.Address))
}
