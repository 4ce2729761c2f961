package gossippb

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Checksum returns the value of [Value.Checksum] for an entry: the CRC-32 (IEEE) of key followed by rawBytes.
func Checksum(key string, rawBytes []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE([]byte(key)), crc32.IEEETable, rawBytes)
}

// GetUser always returns "node", the user name that a node's certificate must contain.
func (*Request) GetUser() string { return "node" }

// Lookup returns the value stored under key, or nil if the config has no such key. The result is not a copy.
func (x *SystemConfig) Lookup(key []byte) *Value {
	for _, kv := range x.GetValues() {
		if bytes.Equal(kv.GetKey(), key) {
			return kv.GetValue()
		}
	}
	return nil
}

// Marshal returns the encoding of x in a new slice. The entries of the delta are sorted by key.
func (x *Request) Marshal() ([]byte, error) { return marshal(x) }

// MarshalTo is like Marshal, but writes the encoding to the start of b and returns its length. If b is shorter than
// x.Size(), the error wraps [io.ErrShortBuffer].
func (x *Request) MarshalTo(b []byte) (int, error) { return marshalTo(x, b) }

// Size returns the length of the encoding of x, in bytes.
func (x *Request) Size() int { return x.SizeVT() }

// Unmarshal resets x and decodes b into it. It does not retain b. After an error, the contents of x are undefined.
// The error wraps [ErrInvalidLengthGossip] for an invalid length, [ErrIntOverflowGossip] for an integer that
// overflows, and [io.ErrUnexpectedEOF] if b is truncated.
func (x *Request) Unmarshal(b []byte) error { return unmarshal(x, b) }

// Marshal returns the encoding of x in a new slice. The entries of the delta are sorted by key.
func (x *Response) Marshal() ([]byte, error) { return marshal(x) }

// MarshalTo is like Marshal, but writes the encoding to the start of b and returns its length. If b is shorter than
// x.Size(), the error wraps [io.ErrShortBuffer].
func (x *Response) MarshalTo(b []byte) (int, error) { return marshalTo(x, b) }

// Size returns the length of the encoding of x, in bytes.
func (x *Response) Size() int { return x.SizeVT() }

// Unmarshal resets x and decodes b into it. It does not retain b. It returns the same errors as
// [Request.Unmarshal].
func (x *Response) Unmarshal(b []byte) error { return unmarshal(x, b) }

// Marshal returns the encoding of x in a new slice.
func (x *Info) Marshal() ([]byte, error) { return marshal(x) }

// MarshalTo is like Marshal, but writes the encoding to the start of b and returns its length. If b is shorter than
// x.Size(), the error wraps [io.ErrShortBuffer].
func (x *Info) MarshalTo(b []byte) (int, error) { return marshalTo(x, b) }

// Size returns the length of the encoding of x, in bytes.
func (x *Info) Size() int { return x.SizeVT() }

// Unmarshal resets x and decodes b into it. It does not retain b. It returns the same errors as
// [Request.Unmarshal].
func (x *Info) Unmarshal(b []byte) error { return unmarshal(x, b) }

// message is the set of generated codec methods that every message has.
type message interface {
	Reset()
	SizeVT() int
	MarshalToSizedBufferVT(b []byte) (int, error)
	UnmarshalVT(b []byte) error
}

// framed is implemented by Request and Response.
type framed interface {
	GetAddr() *UnresolvedAddr
	GetDelta() map[string]*Info
	GetHello() *Hello
	GetBye() *Bye
	GetStandins() []*Standin
	GetWithheld() []*Withheld
	GetClusterId() string
}

// checkText returns an error if any string field of f is not valid UTF-8. Protobuf requires valid UTF-8, but the
// generated codec does not check it. Info has no string fields, so it needs no check.
func checkText(f framed) error {
	texts := []string{f.GetClusterId(), f.GetHello().GetClusterId(), f.GetHello().GetName(), f.GetHello().GetJoinZone()}
	for _, s := range f.GetStandins() {
		texts = append(texts, s.GetKey())
	}
	for _, w := range f.GetWithheld() {
		texts = append(texts, w.GetKey())
	}
	addrs := []*UnresolvedAddr{f.GetAddr()}
	switch f := f.(type) {
	case *Request:
		addrs = append(addrs, f.GetLAddr())
	case *Response:
		addrs = append(addrs, f.GetAlternate())
	}
	for _, m := range slices.Concat(f.GetHello().GetAlternates(), f.GetBye().GetAlternates()) {
		addrs = append(addrs, m.GetAddr())
	}
	for _, a := range addrs {
		texts = append(texts, a.GetNetwork(), a.GetAddress())
	}
	for key := range f.GetDelta() {
		if !utf8.ValidString(key) {
			return fmt.Errorf("key %q is not UTF-8", key)
		}
	}
	for _, text := range texts {
		if !utf8.ValidString(text) {
			return fmt.Errorf("string %q is not UTF-8", text)
		}
	}
	return nil
}

func marshal(m message) ([]byte, error) {
	b := make([]byte, m.SizeVT())
	_, err := marshalTo(m, b)
	return b, err
}

func marshalTo(m message, b []byte) (int, error) {
	size := m.SizeVT()
	if len(b) < size {
		return 0, fmt.Errorf("encode %T: need %d bytes, have %d: %w", m, size, len(b), io.ErrShortBuffer)
	}
	b = b[:size]
	f, framed := m.(framed)
	if framed {
		if err := checkText(f); err != nil {
			return 0, fmt.Errorf("encode %T: %w", m, err)
		}
	}
	if _, err := m.MarshalToSizedBufferVT(b); err != nil {
		return 0, fmt.Errorf("encode %T: %w", m, err)
	}
	if framed && len(f.GetDelta()) > 1 {
		sortDelta(b, len(f.GetDelta()))
	}
	return size, nil
}

// sortDelta sorts the n delta entries of the encoded Request or Response b by key, in place. It relies on the
// generated encoder, which writes the entries next to each other in map order, each starting with its key.
func sortDelta(b []byte, n int) {
	type entry struct{ key, field []byte }
	entries := make([]entry, 0, n)
	start, end := 0, 0
	for at := 0; len(entries) < n; at = end {
		number, typ, head := protowire.ConsumeTag(b[at:])
		end = at + head + protowire.ConsumeFieldValue(number, typ, b[at+head:])
		if number != deltaField {
			start = end
			continue
		}
		content, _ := protowire.ConsumeBytes(b[at+head:])
		key, _ := protowire.ConsumeBytes(content[1:])
		entries = append(entries, entry{key: key, field: b[at:end]})
	}
	slices.SortFunc(entries, func(x, y entry) int { return bytes.Compare(x.key, y.key) })
	sorted := make([]byte, 0, end-start)
	for _, e := range entries {
		sorted = append(sorted, e.field...)
	}
	copy(b[start:end], sorted)
}
