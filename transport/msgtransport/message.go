package msgtransport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
)

// This file encodes and decodes messages. DESIGN.md specifies the format, which must never change within a version.
const (
	// magic begins every message. Its first byte is not valid in UTF-8, so a broker that carries only text fails at the start.
	magic   = "\x89GV"
	version = 1

	maxName   = 64
	fixedSize = 3 + 4 + 2*8 // of the fields from the version to the runs
	maxHeader = len(magic) + fixedSize + 9*binary.MaxVarintLen64 + 1 + maxName
)

// These are the bits of the field flags.
const (
	flagUrgent = 1 << iota
	flagHidden
	flagListening
)

// A kind says what a message is for.
type kind byte

const (
	kindPing  kind = 1 + iota // tests the connection to the broker; sent to the sender's own inbox
	kindOpen                  // asks for a new stream
	kindAck                   // has only the header; the first one answers an open
	kindData                  // has a segment as its payload
	kindClose                 // ends a stream whose segments have all been acknowledged; answered by a reset
	kindReset                 // says that the sender's end of the stream does not exist; never answered
)

// An end identifies one end of a stream, or a session in a ping. The zero end is unknown.
type end struct {
	run    uint64 // random for each transport, so that processes with the same name ignore each other's messages
	serial uint64 // never reused within a run
}

// A message is what the transport publishes.
type message struct {
	kind     kind
	isUrgent bool // asks for an immediate acknowledgment
	to, from end
	name     []byte // the sender's inbox

	isHidden    bool // in a beacon: other nodes must not find the sender
	isListening bool // in an answer to a call: the sender has heard that call itself

	stamp uint64 // the sender's clock in microseconds; increases with each message of a stream
	echo  uint64 // the highest stamp that the sender has received on the stream, or zero
	delay uint64 // the microseconds since it has received that stamp
	seq   uint64 // the number of the segment in the payload, from zero
	ack   uint64 // the number of the first segment that the sender has not received
	held  uint64 // has bit i set if the sender has received segment ack+i
	limit uint64 // the total number of bytes that the sender is willing to receive on the stream

	payload []byte
}

// numbers returns the fields that are encoded as varints, in their order.
func (m *message) numbers() [9]*uint64 {
	return [...]*uint64{&m.to.serial, &m.from.serial, &m.stamp, &m.echo, &m.delay, &m.seq, &m.ack, &m.held, &m.limit}
}

// encode returns the bytes of m in new memory.
func (m *message) encode() []byte {
	var flags byte
	if m.isUrgent {
		flags |= flagUrgent
	}
	if m.isHidden {
		flags |= flagHidden
	}
	if m.isListening {
		flags |= flagListening
	}
	header := append(make([]byte, 0, maxHeader), magic...)
	header = append(header, version, byte(m.kind), flags)
	header = binary.BigEndian.AppendUint32(header, uint32(len(m.payload)))
	header = binary.BigEndian.AppendUint64(header, m.to.run)
	header = binary.BigEndian.AppendUint64(header, m.from.run)
	for _, n := range m.numbers() {
		header = binary.AppendUvarint(header, *n)
	}
	header = append(header, byte(len(m.name)))
	header = append(header, m.name...)
	return bytes.Join([][]byte{header, m.payload}, nil) // unlike make, does not clear the memory first
}

var (
	errForeign   = errors.New("it comes from another program, or the broker has altered it")
	errMalformed = errors.New("its header is malformed")
	errBadName   = fmt.Errorf("the name of an inbox must consist of 1 to %d ASCII letters, digits, '-' or '_'", maxName)

	errReservedName = fmt.Errorf("the inbox %q is reserved for the seed \"*\", so no node can have that name", lobbyInbox)
)

// decode sets m from data, to which its name and payload then refer.
func (m *message) decode(data []byte) error {
	rest, isOurs := bytes.CutPrefix(data, []byte(magic))
	switch {
	case !isOurs || len(rest) == 0:
		return errForeign
	case rest[0] != version:
		return fmt.Errorf("it has version %d of the format, but this node knows only version %d", rest[0], version)
	case len(rest) < fixedSize:
		return errMalformed
	}
	m.kind, m.isUrgent = kind(rest[1]), rest[2]&flagUrgent != 0
	m.isHidden, m.isListening = rest[2]&flagHidden != 0, rest[2]&flagListening != 0
	length := binary.BigEndian.Uint32(rest[3:])
	m.to.run, m.from.run = binary.BigEndian.Uint64(rest[7:]), binary.BigEndian.Uint64(rest[15:])
	rest = rest[fixedSize:]

	for _, n := range m.numbers() {
		value, size := binary.Uvarint(rest)
		if size <= 0 {
			return errMalformed
		}
		*n, rest = value, rest[size:]
	}
	if len(rest) == 0 || len(rest) <= int(rest[0]) {
		return errMalformed
	}
	nameEnd := 1 + int(rest[0])
	m.name, m.payload = rest[1:nameEnd], rest[nameEnd:]

	if m.kind < kindPing || m.kind > kindReset || m.from.run == 0 || !isName(m.name) {
		return errMalformed
	}
	if uint64(len(m.payload)) != uint64(length) {
		return fmt.Errorf("it has a payload of %d bytes instead of %d; check that the adapter can receive the MaxMessage of node %q",
			len(m.payload), length, m.name)
	}
	return nil
}

// isName reports whether name is valid for an inbox. Such a name has no special meaning in the subjects, topics and channels of
// the usual brokers, so an adapter need not escape it, although it comes from a peer.
func isName[T string | []byte](name T) bool {
	for i := range len(name) {
		c := name[i]
		isAllowed := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '_'
		if !isAllowed {
			return false
		}
	}
	return len(name) > 0 && len(name) <= maxName
}
