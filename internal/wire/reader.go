package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

// reader iterates over the fields of one encoded protobuf message:
//
//	r := reader{b: message}
//	for r.next() {
//		switch r.tag { … }
//	}
//	return r.err
type reader struct {
	b   []byte
	at  int   // offset of the next field, which is also the end of the current one
	err error // the error that stopped the iteration; it wraps ErrMalformed

	// The current field.
	from int    // offset of the field's tag
	tag  uint64 // field number<<3 | wire type
	v    uint64 // the field's value or, if it is length-delimited, its length
}

// next advances to the next field. It returns false at the end of the message or on an error.
func (r *reader) next() bool {
	if r.at >= len(r.b) {
		return false
	}
	tag, v, end := field(r.b, r.at)
	if end < 0 {
		r.err, r.at = fieldError(r.b, r.at), len(r.b)
		return false
	}
	r.from, r.at, r.tag, r.v = r.at, end, tag, v
	return true
}

// bytes returns the payload of the current field, which must be length-delimited. The result aliases r.b.
func (r *reader) bytes() []byte { return r.b[r.content():r.at] }

// content returns the offset of the payload of the current field, which must be length-delimited.
func (r *reader) content() int { return r.at - int(r.v) }

// The function field parses the protobuf field that starts at b[at]. It returns the tag, the value or length, and
// the offset at which the field ends. That offset is negative if the field is invalid, and [fieldError] then says
// why. Most varints are one byte long, so that case is handled inline.
func field(b []byte, at int) (tag, v uint64, end int) {
	if tag = uint64(b[at]); tag < 0x80 {
		at++
	} else if tag, at = varint(b, at); at < 0 {
		return 0, 0, -1
	}
	if tag>>3-1 >= uint64(protowire.MaxValidNumber) {
		return 0, 0, -1
	}
	switch tag & 7 {
	case typeVarint:
		if at < len(b) && b[at] < 0x80 {
			return tag, uint64(b[at]), at + 1
		}
		v, at = varint(b, at)
		return tag, v, at
	case typeBytes:
		if at < len(b) && b[at] < 0x80 {
			v = uint64(b[at])
			at++
		} else if v, at = varint(b, at); at < 0 {
			return 0, 0, -1
		}
		if v > uint64(len(b)-at) {
			return 0, 0, -1
		}
		return tag, v, at + int(v)
	case typeFixed64:
		if len(b)-at < 8 {
			return 0, 0, -1
		}
		return tag, binary.LittleEndian.Uint64(b[at:]), at + 8
	case typeFixed32:
		if len(b)-at < 4 {
			return 0, 0, -1
		}
		return tag, uint64(binary.LittleEndian.Uint32(b[at:])), at + 4
	case typeGroup:
		n := protowire.ConsumeFieldValue(protowire.Number(tag>>3), protowire.StartGroupType, b[at:])
		if n < 0 {
			return 0, 0, -1
		}
		return tag, 0, at + n
	}
	return 0, 0, -1
}

// varint parses the varint that starts at b[at], and returns it with the offset at which it ends. That offset is
// negative if the varint is invalid.
func varint(b []byte, at int) (v uint64, end int) {
	v, n := protowire.ConsumeVarint(b[at:])
	if n < 0 {
		return 0, -1
	}
	return v, at + n
}

// fieldError returns an error that explains why the field at b[at] is invalid.
func fieldError(b []byte, at int) error {
	return malformed("field at byte %d: %w", at, cause(b[at:]))
}

func cause(b []byte) error {
	tag, n := protowire.ConsumeVarint(b)
	if n < 0 {
		return varintError(n)
	}
	b = b[n:]
	number, typ := protowire.DecodeTag(tag)
	switch {
	case !number.IsValid():
		return fmt.Errorf("invalid field number %d", tag>>3)
	case typ == protowire.VarintType:
		_, n := protowire.ConsumeVarint(b)
		return varintError(n)
	case typ == protowire.BytesType:
		length, n := protowire.ConsumeVarint(b)
		switch {
		case n < 0:
			return varintError(n)
		case length > math.MaxInt64:
			return gossippb.ErrInvalidLengthGossip
		}
		return fmt.Errorf("length %d exceeds the remaining %d bytes: %w: %w", length, len(b)-n, gossippb.ErrInvalidLengthGossip, io.ErrUnexpectedEOF)
	}
	return protowire.ParseError(protowire.ConsumeFieldValue(number, typ, b))
}

func varintError(n int) error {
	err := protowire.ParseError(n)
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		return gossippb.ErrIntOverflowGossip
	}
	return err
}
