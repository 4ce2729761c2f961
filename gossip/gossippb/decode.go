package gossippb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/planetscale/vtprotobuf/protohelpers"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// deltaField is the field number of the delta in Request and Response.
const deltaField = 5

func unmarshal(m message, b []byte) error {
	m.Reset()
	err := decode(m, b)
	if err != nil {
		return fmt.Errorf("decode %T: %w", m, err)
	}
	return nil
}

// decode runs the generated decoder, and adds the checks and the error types that it does not provide.
func decode(m message, b []byte) error {
	f, framed := m.(framed)
	if framed {
		if err := checkDelta(b, false); err != nil {
			return err
		}
	}
	err := m.UnmarshalVT(b)
	switch {
	case errors.Is(err, protohelpers.ErrInvalidLength):
		return ErrInvalidLengthGossip
	case errors.Is(err, protohelpers.ErrIntOverflow):
		return ErrIntOverflowGossip
	case errors.Is(err, io.ErrUnexpectedEOF) && pastEnd(b, m.(proto.Message).ProtoReflect().Descriptor()):
		return fmt.Errorf("%w: %w", ErrInvalidLengthGossip, err)
	case err != nil:
		return err
	}
	if framed {
		if err := checkText(f); err != nil {
			return err
		}
		delta := f.GetDelta()
		for key, info := range delta {
			if info == nil { // the map entry had a key but no value
				delta[key] = new(Info)
			}
		}
	}
	return nil
}

// checkDelta verifies that the fields of each delta entry in b stay within that entry. The generated decoder does
// not check this, and overlapping entries would make it use time and memory far out of proportion to len(b). entry
// is true if b is itself a delta entry.
func checkDelta(b []byte, entry bool) error {
	for len(b) > 0 {
		f, n, err := consume(b)
		switch {
		case err != nil:
			return err
		case entry && f.number <= 2 && f.typ != protowire.BytesType:
			return fmt.Errorf("field %d of an entry has wire type %d", f.number, f.typ)
		case !entry && f.number == deltaField:
			if err := checkDelta(f.content, true); err != nil {
				return fmt.Errorf("delta: %w", err)
			}
		}
		b = b[n:]
	}
	return nil
}

// pastEnd reports whether the truncated message b contains a length that points past its end. The generated decoder
// returns the same error for that as for a truncated integer.
func pastEnd(b []byte, m protoreflect.MessageDescriptor) bool {
	for len(b) > 0 {
		f, n, err := consume(b)
		if err != nil {
			return errors.Is(err, ErrInvalidLengthGossip)
		}
		field := m.Fields().ByNumber(f.number)
		if field != nil && field.Message() != nil && pastEnd(f.content, field.Message()) {
			return true
		}
		b = b[n:]
	}
	return false
}

// field is one encoded protobuf field.
type field struct {
	number  protowire.Number
	typ     protowire.Type
	content []byte // the payload, if the field is length-delimited
}

// consume parses the field at the start of b and returns it with its encoded size.
func consume(b []byte) (f field, size int, err error) {
	tag, at, err := varint(b)
	if err != nil {
		return f, 0, err
	}
	number, typ := protowire.DecodeTag(tag)
	f = field{number: number, typ: typ}
	switch {
	case !number.IsValid():
		return f, 0, fmt.Errorf("invalid field number %d", tag>>3)
	case typ == protowire.VarintType:
		_, n, err := varint(b[at:])
		return f, at + n, err
	case typ == protowire.BytesType:
		length, n, err := varint(b[at:])
		if err != nil {
			return f, 0, err
		}
		at += n
		if length > math.MaxInt64 {
			return f, 0, ErrInvalidLengthGossip
		}
		if length > uint64(len(b)-at) {
			return f, 0, fmt.Errorf("length %d exceeds the remaining %d bytes: %w: %w", length, len(b)-at, ErrInvalidLengthGossip, io.ErrUnexpectedEOF)
		}
		f.content = b[at : at+int(length)]
		return f, at + int(length), nil
	}
	n := protowire.ConsumeFieldValue(number, typ, b[at:])
	return f, at + n, protowire.ParseError(n)
}

// varint parses the varint at the start of b and returns it with its encoded size.
func varint(b []byte) (v uint64, size int, err error) {
	v, n := binary.Uvarint(b)
	switch {
	case n == 0:
		return 0, 0, io.ErrUnexpectedEOF
	case n < 0:
		return 0, 0, ErrIntOverflowGossip
	}
	return v, n, nil
}
