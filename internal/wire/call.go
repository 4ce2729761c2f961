package wire

import "google.golang.org/protobuf/encoding/protowire"

// CallKind mirrors the enum in package gossippb.
type CallKind int32

// The kinds of a [Call]. CallOK and all later kinds are responses.
const (
	CallHeartbeat CallKind = iota
	CallRequest
	CallCancel
	CallOK
	CallFailed
	CallPanicked
	CallTooLarge
	CallCanceled
	CallNoHandler
	CallBusy
	CallBadRequest
	CallStopping
	CallRequestTooLarge
)

const (
	// MaxCallMethod is the maximum length of Call.Method, in bytes.
	MaxCallMethod = 128

	// MaxCallPayload is the maximum length of Call.Payload, in bytes. The largest call fits in the 64 KiB that every
	// transport must carry, so two nodes need not agree on a limit.
	MaxCallPayload = 60 << 10

	// callOverhead is an upper bound on the size of an encoded call without its method and payload.
	callOverhead = 128
)

// Call is a frame of a call connection. The message with the same name in package gossippb documents the fields.
type Call struct {
	ID      uint64
	Kind    CallKind
	Method  string
	Payload []byte
	Timeout uint64 // in microseconds
	GoAway  bool
	Retire  bool

	// The following fields belong to [CapCallParts], which both ends of a call connection must support.
	Size, Offset, Limit uint64
	Ping, Pong          uint64
	PingAt              uint64 // in microseconds
}

// EncodeCall returns the frame that holds c.
func EncodeCall(c Call) []byte {
	b, at := begin(make([]byte, 0, callOverhead+len(c.Method)+len(c.Payload)), frameCall)
	b = appendUint(b, callID, c.ID)
	b = appendUint(b, callKind, uint64(c.Kind))
	b = appendString(b, callMethod, c.Method)
	if len(c.Payload) > 0 {
		b = protowire.AppendBytes(protowire.AppendVarint(b, callPayload), c.Payload)
	}
	b = appendUint(b, callTimeout, c.Timeout)
	b = appendBool(b, callGoAway, c.GoAway)
	b = appendUint(b, callSize, c.Size)
	b = appendUint(b, callOffset, c.Offset)
	b = appendUint(b, callLimit, c.Limit)
	b = appendUint(b, callPing, c.Ping)
	b = appendUint(b, callPong, c.Pong)
	b = appendBool(b, callRetire, c.Retire)
	b = appendUint(b, callPingAt, c.PingAt)
	return end(b, at)
}

// DecodeCall decodes a frame of a call connection, and skips unknown fields. The payload of the result shares memory
// with b. An error wraps [ErrMalformed] or [ErrTooLarge].
func DecodeCall(b []byte) (c Call, err error) {
	var message []byte
	found := 0
	r := reader{b: b}
	for r.next() {
		if r.tag == frameCall {
			message = r.bytes()
			found++
		}
	}
	if r.err != nil {
		return Call{}, r.err
	}
	if found != 1 {
		return Call{}, malformed("frame has %d calls instead of one", found)
	}
	for r = (reader{b: message}); r.next(); {
		switch r.tag {
		case callID:
			c.ID = r.v
		case callKind:
			c.Kind = CallKind(r.v)
		case callMethod:
			if len(r.bytes()) > MaxCallMethod {
				return Call{}, tooLarge("method name", len(r.bytes()), MaxCallMethod)
			}
			c.Method = string(r.bytes())
		case callPayload:
			if c.Payload = r.bytes(); len(c.Payload) > MaxCallPayload {
				return Call{}, tooLarge("payload", len(c.Payload), MaxCallPayload)
			}
		case callTimeout:
			c.Timeout = r.v
		case callGoAway:
			c.GoAway = r.v != 0
		case callSize:
			c.Size = r.v
		case callOffset:
			c.Offset = r.v
		case callLimit:
			c.Limit = r.v
		case callPing:
			c.Ping = r.v
		case callPong:
			c.Pong = r.v
		case callPingAt:
			c.PingAt = r.v
		case callRetire:
			c.Retire = r.v != 0
		}
	}
	return c, r.err
}
