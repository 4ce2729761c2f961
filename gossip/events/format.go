package events

import (
	"encoding/binary"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// This file defines the entries that carry events. Stores and peers hold them, so every version of the format must
// stay readable.
//
// An event has the key "~event:<topic>:<node ID>:<slot>", and the retention as its TTL. Its value is the version, the
// run, the sequence number and the payload. Sequence numbers count from 1, and the slot is (offset + sequence number - 1)
// mod capacity. The offset is chosen so that a new run overwrites the oldest events first. If the head says isUpper, the
// slot in the key is higher by upperSlots.
//
// A head has the key "~event:<topic>:@<node ID>:<run>", and is written before the first event. Its value is the version
// and then the fields of the type head in order, with durations in milliseconds. Zeros may follow as padding.
//
// A reader ignores a head that does not begin with 1, but it also ignores trailing bytes. So a head always begins with 1, and
// the fields of later versions follow the number of the actual version. A head is written in the lowest version that can
// express it.
//
//   - Version 2 adds name, preceded by its length, and isGuess.
//   - Version 3 adds form and isUpper after those.
//
// The topic in a key is its name or an alias; see keyTopic.
//
// Numbers in keys are lowercase hexadecimal without leading zeros. In values, the run and the incarnation are 8 bytes,
// big-endian, and all other numbers are unsigned varints. A reader ignores an entry that it cannot parse.

// KeyPrefix is the prefix of all keys that this package writes, "~event:". See [IsKey].
const KeyPrefix = syskeys.EventPrefix

// IsKey reports whether key has one of the forms that this package writes. An application's write or deletion of such a
// key fails with [gossip.ErrBadKey]. Any other key belongs to the application, even if it starts with [KeyPrefix].
func IsKey(key string) bool { return syskeys.IsEvent(key) }

const (
	formatVersion = 1

	// The versions of a head, which precede its optional fields.
	headWithName = 2
	headWithForm = 3

	// upperSlots is the first slot in the keys of an upper ring. It is above the slots of every other ring.
	upperSlots = 1 << 16

	// headTTL is how long a head outlives its sender. It must be well above MaxRetention: a subscriber forgets a
	// stream after headTTL, and would deliver an event again if the event still existed then.
	headTTL = time.Hour

	// headRefresh is the interval at which an unchanged head is written again.
	headRefresh = 5 * time.Minute

	// staleHeadAge is the age of a head from which its sender no longer counts as running, even if it is a live member.
	staleHeadAge = 3 * headRefresh

	// paddedHeadSize is the size to which every head except a stream's first is padded with zeros, not counting the
	// optional fields. It is the size of the longest encoding. A write that does not enlarge an entry is never refused,
	// so a node that has exhausted even its reserve can still refresh and end its streams.
	paddedHeadSize = 40

	// maxSeq keeps arithmetic on sequence numbers from overflowing, whatever an entry or a position claims.
	maxSeq = 1 << 62
)

// A streamID identifies a stream, which is the sequence of events that one run of a node publishes on one topic.
// A long pause also starts a new stream; see resumeTimeout.
type streamID struct {
	node gossip.NodeID
	run  uint64
}

func topicPrefix(topic string) string { return KeyPrefix + topic + ":" }

// headPrefix returns the common prefix of the keys of a topic's heads.
func headPrefix(topic string) string { return topicPrefix(topic) + "@" }

func headKey(topic string, id streamID) string {
	var buf [16 + 1 + 16]byte
	b := append(strconv.AppendUint(buf[:0], uint64(id.node), 16), ':')
	return headPrefix(topic) + string(strconv.AppendUint(b, id.run, 16))
}

// parseHeadKey is the inverse of headKey.
func parseHeadKey(topic, key string) (id streamID, ok bool) {
	rest, ok := strings.CutPrefix(key, headPrefix(topic))
	if !ok {
		return id, false
	}
	node, run, _ := strings.Cut(rest, ":")
	n, isNode := syskeys.ParseHex(node)
	r, isRun := syskeys.ParseHex(run)
	return streamID{gossip.NodeID(n), r}, isNode && isRun && n != 0
}

// ringPrefix returns the common prefix of the keys that hold a node's events. It does not depend on the run, so
// that a node that restarts often reuses its keys.
func ringPrefix(topic string, node gossip.NodeID) string {
	return topicPrefix(topic) + strconv.FormatUint(uint64(node), 16) + ":"
}

// A ring maps the sequence numbers of a stream to keys.
type ring struct {
	prefix   string
	capacity uint64
	offset   uint64 // the slot of the first event
	isUpper  bool   // see head
}

// base returns the number that the keys add to each slot.
func (r ring) base() uint64 {
	if r.isUpper {
		return upperSlots
	}
	return 0
}

func (r ring) slotKey(slot uint64) string {
	var buf [16]byte
	return r.prefix + string(strconv.AppendUint(buf[:0], r.base()+slot, 16))
}

func (r ring) key(seq uint64) string { return r.slotKey((r.offset + seq - 1) % r.capacity) }

// A record is the value of a key in a ring.
type record struct {
	run, seq uint64
	payload  string
}

func encodeRecord(run, seq uint64, payload []byte) []byte {
	b := make([]byte, 0, 1+8+binary.MaxVarintLen64+len(payload))
	b = binary.BigEndian.AppendUint64(append(b, formatVersion), run)
	return append(binary.AppendUvarint(b, seq), payload...)
}

func parseRecord(value string) (r record, ok bool) {
	d := decoder{rest: value}
	version := d.uvarint(formatVersion)
	r = record{run: d.uint64(), seq: d.uvarint(maxSeq)}
	r.payload = d.rest
	return r, !d.failed && version == formatVersion && r.seq > 0
}

// A head describes a stream. It outlives the stream's events, so that a subscriber can tell what it has missed.
type head struct {
	ended            bool   // the sender has stopped cleanly or ended the stream, and publishes nothing after last without a new head
	incarnation      uint64 // the sender's, to be compared with the member list, or disowned
	capacity, offset uint64 // see ring
	last             uint64 // sequence number of the latest event when the head was written
	retention        time.Duration

	// The ages of the stream and of its latest event when the head was written.
	age, idle time.Duration

	// These optional fields never change within a stream.
	name    string // the sender's, which subscribers cannot look up once it has left; not validated
	isGuess bool   // the sender knew no earlier event, so an offset other than 0 does not imply an earlier run
	form    nameForm
	isUpper bool // the ring avoids the usual slots, because the sender's stream for the other form uses them
}

// disowned replaces the incarnation in the heads that a node wrote under an ID that it has given up, because it started
// from a copy of another node's disk. Such a stream is concurrent with the streams of the node that has kept the ID.
const disowned = 0

func (h head) encode() []byte {
	b := appendBool([]byte{formatVersion}, h.ended)
	b = binary.BigEndian.AppendUint64(b, h.incarnation)
	for _, n := range []uint64{h.capacity, h.offset, h.last} {
		b = binary.AppendUvarint(b, n)
	}
	for _, d := range []time.Duration{h.retention, h.age, h.idle} {
		b = binary.AppendUvarint(b, uint64(d.Milliseconds()))
	}
	return h.appendOptional(b)
}

func (h head) appendOptional(b []byte) []byte {
	switch {
	case h.form != anyForm || h.isUpper:
		b = h.appendNameAndGuess(append(b, headWithForm))
		return appendBool(append(b, byte(h.form)), h.isUpper)
	case h.name != "" || h.isGuess:
		return h.appendNameAndGuess(append(b, headWithName))
	}
	return b
}

func (h head) appendNameAndGuess(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(h.name)))
	return appendBool(append(b, h.name...), h.isGuess)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// parseHead ignores trailing bytes, so that the format can gain fields.
func parseHead(value string) (h head, ok bool) {
	const century = 100 * 365 * 24 * time.Hour
	d := decoder{rest: value}
	version := d.uvarint(formatVersion)
	h = head{ended: d.uvarint(1) == 1, incarnation: d.uint64(),
		capacity: d.uvarint(MaxCapacity), offset: d.uvarint(MaxCapacity), last: d.uvarint(maxSeq),
		retention: d.millis(MaxRetention), age: d.millis(century), idle: d.millis(century)}
	ok = !d.failed && version == formatVersion && h.offset < h.capacity

	version = d.uvarint(math.MaxUint64)
	if version < headWithName {
		return h, ok
	}
	size := int(d.uvarint(gossip.MaxName))
	if d.failed || size >= len(d.rest) {
		return h, ok
	}
	h.name, h.isGuess = d.rest[:size], d.rest[size] == 1
	d.rest = d.rest[size+1:]

	if version >= headWithForm {
		h.form = nameForm(d.uvarint(uint64(aliasForm)))
		h.isUpper = d.uvarint(1) == 1
	}
	return h, ok
}

// A decoder reads numbers from untrusted input. If one is missing or out of range, it returns 0 and sets failed.
type decoder struct {
	rest   string
	failed bool
}

func (d *decoder) uint64() uint64 {
	if len(d.rest) < 8 {
		d.failed = true
		return 0
	}
	n := binary.BigEndian.Uint64([]byte(d.rest[:8]))
	d.rest = d.rest[8:]
	return n
}

func (d *decoder) uvarint(limit uint64) uint64 {
	n, size := binary.Uvarint([]byte(d.rest[:min(len(d.rest), binary.MaxVarintLen64)]))
	if size <= 0 || n > limit {
		d.failed = true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) millis(limit time.Duration) time.Duration {
	return time.Duration(d.uvarint(uint64(limit.Milliseconds()))) * time.Millisecond
}
