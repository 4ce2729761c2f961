package wire

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"
)

// maxRoute is the maximum size of an encoded Route, in bytes. With a Hello, it fits in the 64 KiB that every transport
// must carry.
const maxRoute = 60 << 10

// Route says where a call connection leads, or belongs to an address check or a roll call. The message with the same name
// in package gossippb documents the fields.
type Route struct {
	To     uint64
	Ticket uint64
	Relays uint64
	Hello  []byte
	Names  []string
	AddressCheck
	RollCall *RollCall
}

// AddressCheck holds the fields of a Route that ask for an address check or respond to one.
type AddressCheck struct {
	Check     uint64
	Checked   uint64
	Failure   string
	SeenAt    string
	Misplaced bool
}

// AppendRoute appends r to the frame b. It appends nothing if r is empty.
func AppendRoute(b []byte, r Route) []byte {
	if r.To == 0 && r.Ticket == 0 && r.Relays == 0 && len(r.Hello) == 0 && len(r.Names) == 0 && r.AddressCheck == (AddressCheck{}) &&
		r.RollCall == nil {
		return b
	}
	b, at := begin(b, frameRoute)
	b = appendUint(b, routeTo, r.To)
	b = appendFixed64(b, routeTicket, r.Ticket)
	b = appendUint(b, routeRelays, r.Relays)
	b = appendString(b, routeHello, string(r.Hello))
	for _, name := range r.Names {
		b = protowire.AppendString(protowire.AppendVarint(b, routeNames), name)
	}
	b = appendUint(b, routeCheck, r.Check)
	b = appendUint(b, routeChecked, r.Checked)
	b = appendString(b, routeFailure, r.Failure)
	b = appendString(b, routeSeenAt, r.SeenAt)
	b = appendBool(b, routeMisplaced, r.Misplaced)
	if r.RollCall != nil {
		b = appendRollCall(b, r.RollCall)
	}
	return end(b, at)
}

// IsRoute reports whether frame begins with a Route. On a gossip link, such a frame holds nothing else.
func IsRoute(frame []byte) bool {
	return len(frame) >= 2 && frame[0] == frameRoute&0x7f|0x80 && frame[1] == frameRoute>>7
}

// DecodeRoute returns the Route in frame, or an empty one if frame has no route, and skips all other fields. The result does
// not share memory with frame. An error wraps [ErrMalformed] or [ErrTooLarge].
func DecodeRoute(frame []byte) (route Route, err error) {
	var message []byte
	r, found := reader{b: frame}, 0
	for r.next() {
		if r.tag == frameRoute {
			message = r.bytes()
			found++
		}
	}
	switch {
	case r.err != nil:
		return Route{}, r.err
	case found > 1:
		return Route{}, malformed("frame has %d routes", found)
	case len(message) > maxRoute:
		return Route{}, tooLarge("route", len(message), maxRoute)
	}
	for r = (reader{b: message}); r.next(); {
		switch r.tag {
		case routeTo:
			route.To = r.v
		case routeTicket:
			route.Ticket = r.v
		case routeRelays:
			route.Relays = r.v
		case routeHello:
			route.Hello = bytes.Clone(r.bytes())
		case routeNames:
			route.Names = append(route.Names, string(r.bytes()))
		case routeCheck:
			route.Check = r.v
		case routeChecked:
			route.Checked = r.v
		case routeFailure:
			route.Failure = string(r.bytes())
		case routeSeenAt:
			route.SeenAt = string(r.bytes())
		case routeMisplaced:
			route.Misplaced = r.v != 0
		case routeRollCall:
			if route.RollCall == nil {
				route.RollCall = new(RollCall)
			}
			if err := route.RollCall.decode(r.bytes()); err != nil {
				return Route{}, err
			}
		}
	}
	return route, r.err
}
