package events

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// A Position records how far a subscription has read the events of each sender. Save the [Event.Position] of the
// last event that was handled, and pass it as [SubscribeOptions.From] to continue after that event, on any node of
// the cluster. [Bus.Position] returns a position without an event, and [SubscribeOptions.Progress] keeps
// a saved one fresh. The zero Position stands for no position.
//
// A Position is immutable and safe for concurrent use. Its text is opaque, is safe in a URL, and grows by about 50
// bytes for each run of a sender in the last hour. It stays valid across upgrades.
type Position struct {
	topic   string
	checked time.Duration // see subscription.checked

	// log is a prefix of the subscription's append-only log, in which a later cursor replaces an earlier one of the
	// same stream, and one whose field next is 0 removes it. Sharing the log keeps the cost of an event independent of
	// the number of senders.
	log []cursor

	// The cursors of these shared streams precede the log.
	past  []*stream
	start start
}

// A cursor is the part of a subscription's state about one stream that a Position preserves.
type cursor struct {
	id          streamID
	incarnation uint64        // orders the streams of one node
	next        uint64        // each lower sequence number has been delivered, reported or skipped as too old
	moved       time.Duration // when the cursor was created or last advanced, since the Unix epoch
	flags       flags
}

type flags uint8

const (
	// exact means that the subscriber is owed all events from cursor.next on. Without it, some of them may precede
	// the subscription or have been delivered long ago, so a gap has no known size.
	exact flags = 1 << iota

	// settled means that no further event is expected: the stream has ended, or SenderLost has been reported.
	settled

	// started means that an event has been delivered, so that earlier runs of the node must deliver no more.
	started

	allFlags = exact | settled | started
)

const (
	positionVersion = 1
	maxCursorSize   = 3*8 + 3*binary.MaxVarintLen64
	maxPositionSize = 2*syskeys.MaxTopic + MaxSenders*maxCursorSize
	maxSeconds      = math.MaxInt64 / uint64(time.Second)
)

// IsZero reports whether p is the zero Position.
func (p Position) IsZero() bool { return p.topic == "" }

// Equal reports whether p and other have the same text, so a Position equals its saved and restored copy.
func (p Position) Equal(other Position) bool { return p.String() == other.String() }

// cursors returns the latest cursor of each stream, in a fixed order.
func (p Position) cursors() []cursor {
	latest := make(map[streamID]cursor)
	for _, st := range p.past {
		latest[st.id] = p.start.apply(st.cursor)
	}
	for _, c := range p.log {
		latest[c.id] = c
		if c.next == 0 {
			delete(latest, c.id)
		}
	}
	return slices.SortedFunc(maps.Values(latest), func(a, b cursor) int { return a.id.compare(b.id) })
}

func (a streamID) compare(b streamID) int {
	return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.run, b.run))
}

// String returns the same text as [Position.MarshalText].
func (p Position) String() string {
	text, _ := p.MarshalText()
	return string(text)
}

// MarshalText implements [encoding.TextMarshaler]. The zero Position has an empty text. The error is always nil.
func (p Position) MarshalText() ([]byte, error) {
	if p.IsZero() {
		return []byte{}, nil
	}
	seconds := func(d time.Duration) uint64 { return uint64(max(0, d/time.Second)) }
	b := append([]byte{positionVersion, byte(len(p.topic))}, p.topic...)
	b = binary.AppendUvarint(b, seconds(p.checked))
	for _, c := range p.cursors() {
		for _, n := range []uint64{uint64(c.id.node), c.id.run, c.incarnation} {
			b = binary.BigEndian.AppendUint64(b, n)
		}
		for _, n := range []uint64{c.next, seconds(c.moved), uint64(c.flags)} {
			b = binary.AppendUvarint(b, n)
		}
	}
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
	return base64.RawURLEncoding.AppendEncode(nil, b), nil
}

// UnmarshalText implements [encoding.TextUnmarshaler]. It ignores surrounding white space and a byte order mark, which
// an editor may add to a file. If text is not from [Position.MarshalText], it leaves p unchanged and returns an error
// wrapping [ErrBadPosition].
func (p *Position) UnmarshalText(text []byte) error {
	if text = bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff"))); len(text) == 0 {
		*p = Position{}
		return nil
	}
	if len(text) > base64.RawURLEncoding.EncodedLen(maxPositionSize) {
		return fmt.Errorf("%w: %d bytes are too many", ErrBadPosition, len(text))
	}
	b, err := base64.RawURLEncoding.Strict().AppendDecode(nil, text)
	if err != nil {
		return fmt.Errorf("%w: %v", ErrBadPosition, err)
	}
	end := len(b) - crc32.Size
	switch {
	case end < 1 || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]):
		return fmt.Errorf("%w: the checksum does not match, so the text is truncated or damaged", ErrBadPosition)
	case b[0] != positionVersion:
		return fmt.Errorf("%w: version %d is unknown", ErrBadPosition, b[0])
	}
	parsed, ok := parsePosition(string(b[1:end]))
	if !ok {
		return fmt.Errorf("%w: invalid contents", ErrBadPosition)
	}
	*p = parsed
	return nil
}

func parsePosition(body string) (p Position, ok bool) {
	d := decoder{rest: body}
	size := int(d.uvarint(syskeys.MaxTopic))
	if size > len(d.rest) || !syskeys.IsTopic(d.rest[:size]) {
		return p, false
	}
	p.topic, d.rest = d.rest[:size], d.rest[size:]
	seconds := func() time.Duration { return time.Duration(d.uvarint(maxSeconds)) * time.Second }
	p.checked = seconds()
	var previous streamID
	for d.rest != "" && !d.failed {
		c := cursor{id: streamID{gossip.NodeID(d.uint64()), d.uint64()}, incarnation: d.uint64(),
			next: d.uvarint(maxSeq + 1), moved: seconds(), flags: flags(d.uvarint(uint64(allFlags)))}
		if c.id.node == 0 || c.next == 0 || c.id.compare(previous) <= 0 || len(p.log) == MaxSenders {
			return p, false
		}
		p.log, previous = append(p.log, c), c.id
	}
	return p, !d.failed
}
