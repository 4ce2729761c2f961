package wire

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// Decode decodes a frame, which is an encoded Request or Response, and performs every check that does not depend on
// the state of the link. An error wraps [ErrMalformed], [ErrTooLarge] or [ErrChecksum].
//
// Unknown fields are skipped, except inside an entry, where they are preserved so that they can be forwarded.
// Decode checks the limits before it allocates, and allocates memory in proportion to the size of the frame. It
// does not retain b.
func Decode(b []byte, lim Limits) (*Frame, error) {
	f := new(Frame)
	if err := f.Decode(b, lim); err != nil {
		return nil, err
	}
	return f, nil
}

// Decode is like the function [Decode], but decodes into f. f must be new or have been reset by [Frame.Clear], in
// which case the memory of f.Infos is reused. After an error, the contents of f are undefined.
func (f *Frame) Decode(b []byte, lim Limits) error {
	err := f.decode(b, lim)
	if f.Fragment != nil {
		f.Fragment.Data = bytes.Clone(f.Fragment.Data)
	}
	return err
}

// decode is like Decode, but the data of a fragment shares memory with b.
func (f *Frame) decode(b []byte, lim Limits) error {
	if len(b) > lim.Frame {
		return tooLarge("frame size", len(b), lim.Frame)
	}
	size := len(b)
	counts, err := count(b, lim)
	if err == nil && counts[unpacked] > 0 {
		b = repack(b)
		counts, err = count(b, lim)
	}
	if err != nil {
		return err
	}
	counts.allocate(f)
	f.Size = size
	f.Scratch.reset(len(b))
	keys := makeKeySet(counts[numberOf(frameDelta)], f.Scratch)
	r := reader{b: b}
	for r.next() {
		if err := f.decodeField(&r, &lim, &keys); err != nil {
			return fmt.Errorf("field %d at byte %d: %w", r.tag>>3, r.from, err)
		}
	}
	if x := f.Exchange; x != nil && x.zero() {
		f.Exchange = nil // in proto3, a field that is explicitly zero is the same as an absent one
	}
	return r.err
}

// Clear resets f, but keeps f.Scratch and the memory of f.Infos for the next Decode.
func (f *Frame) Clear() {
	clear(f.Infos)
	*f = Frame{Infos: f.Infos[:0], Scratch: f.Scratch}
}

// The type counts holds the number of occurrences of each field in a frame, indexed by field number.
type counts [frameLast>>3 + 1]int

// unpacked is a special index in the counts array. It counts the integers of the origins and adverts fields that
// were sent one by one instead of as a packed list. Index 0 is free for this because no protobuf field has the
// number 0.
const unpacked = 0

func numberOf(tag uint64) int { return int(tag >> 3) }

// count is the first of two decoding passes. It counts the fields, so that Decode can allocate slices of the right size,
// and returns an error if a field occurs too often.
func count(b []byte, lim Limits) (counts, error) {
	var n counts
	r := reader{b: b}
	for r.next() {
		number := numberOf(r.tag)
		if r.tag&7 != typeBytes || number >= len(n) {
			if r.tag == unpackedOrigins || r.tag == unpackedAdverts {
				n[unpacked]++
			}
			continue
		}
		n[number]++
		switch r.tag {
		case frameAddr, frameHello, framePing, frameBye, frameCluster, frameCursor, frameAbsences:
			if n[number] > 1 {
				return n, malformed("field %d at byte %d occurs twice", number, r.from)
			}
		case frameDelta:
			if int(r.v) < minEntry {
				return n, malformed("entry at byte %d is too short: %d bytes", r.from, int(r.v))
			}
		case frameAdverts, frameOrigins:
			n[number] += countTriples(r.bytes()) - 1
			if n[number] > lim.Items {
				return n, tooLarge(fmt.Sprintf("length of field %d", number), n[number], lim.Items)
			}
		case frameRange, frameStandin, framePrune, frameGraft, frameMark, frameWithheld:
			if n[number] > lim.Items {
				return n, tooLarge(fmt.Sprintf("length of field %d", number), n[number], lim.Items)
			}
		}
	}
	return n, r.err
}

// repack returns a copy of the frame b in which origins and adverts are each a single packed field, as this package
// writes them. Protobuf allows an encoder to write each integer of a repeated field separately, and requires
// decoders to accept that.
func repack(b []byte) []byte {
	all := make([]byte, 0, len(b))
	var origins, adverts []byte
	r := reader{b: b}
	for r.next() {
		switch r.tag {
		case frameOrigins:
			origins = append(origins, r.bytes()...)
		case unpackedOrigins:
			origins = protowire.AppendVarint(origins, r.v)
		case frameAdverts:
			adverts = append(adverts, r.bytes()...)
		case unpackedAdverts:
			adverts = protowire.AppendVarint(adverts, r.v)
		default:
			all = append(all, b[r.from:r.at]...)
		}
	}
	all = protowire.AppendBytes(protowire.AppendVarint(all, frameOrigins), origins)
	return protowire.AppendBytes(protowire.AppendVarint(all, frameAdverts), adverts)
}

// allocate resets f and allocates its slices with the capacities in n.
func (n *counts) allocate(f *Frame) {
	infos := f.Infos[:0]
	if n[numberOf(frameDelta)] > cap(infos) {
		infos = makeSlice[Info](n, frameDelta)
	}
	*f = Frame{
		Origins:  makeSlice[Origin](n, frameOrigins),
		Infos:    infos,
		Ranges:   makeSlice[Range](n, frameRange),
		Standins: makeSlice[Standin](n, frameStandin),
		Adverts:  makeSlice[Advert](n, frameAdverts),
		Prunes:   makeSlice[Prune](n, framePrune),
		Grafts:   makeSlice[Graft](n, frameGraft),
		Marks:    makeSlice[Mark](n, frameMark),
		Withheld: makeSlice[Withheld](n, frameWithheld),
		Scratch:  f.Scratch,
	}
}

// makeSlice returns an empty slice with capacity for all occurrences of the field with the given tag, or nil if the
// field does not occur.
func makeSlice[T any](n *counts, tag uint64) []T {
	if k := n[numberOf(tag)]; k > 0 {
		return make([]T, 0, k)
	}
	return nil
}

func (f *Frame) decodeField(r *reader, lim *Limits, keys *keySet) error {
	switch r.tag {
	case frameNodeID:
		f.NodeID = r.v
		return nil
	case frameAddr:
		return decodeAddr(r.bytes(), &f.Addr)
	case frameDelta:
		return decodeInfo(r.bytes(), &f.Infos, lim, keys, f.Scratch)
	case frameHello:
		f.Hello = new(Hello)
		return decodeHello(r.bytes(), f.Hello, lim.Items)
	case frameOrigins:
		return decodeOrigins(&f.Origins, r.bytes())
	case frameRange:
		return decodeRange(r.bytes(), add(&f.Ranges))
	case framePart:
		f.Part = r.v
	case frameStandin:
		return decodeStandin(r.bytes(), add(&f.Standins), max(lim.Key, MaxAlias))
	case frameWithheld:
		return decodeWithheld(r.bytes(), add(&f.Withheld), max(lim.Key, MaxAlias))
	case frameFragment:
		if r.from != 0 || r.at != len(r.b) {
			return malformed("a fragment shares its frame with other fields")
		}
		f.Fragment = new(Fragment)
		return decodeFragment(r.bytes(), f.Fragment, lim.Frame)
	case frameAdverts:
		return decodeAdverts(&f.Adverts, r.bytes())
	case framePrune:
		return decodePrune(r.bytes(), add(&f.Prunes))
	case frameGraft:
		return decodeGraft(r.bytes(), add(&f.Grafts))
	case frameMark:
		return decodeMark(r.bytes(), add(&f.Marks))
	case framePing:
		f.Ping = new(Ping)
		return decodePing(r.bytes(), f.Ping)
	case frameAbsences:
		f.Absences = new(Absences)
		return decodeAbsences(r.bytes(), f.Absences, lim.Items)
	case frameBye:
		f.Bye = new(Bye)
		return decodeBye(r.bytes(), f.Bye, lim.Items)
	case frameMarksEnd:
		f.MarksEnd = r.v != 0
	case frameMaxSeq, frameCluster, frameCursor, frameIncarnation:
		if f.Exchange == nil {
			f.Exchange = new(Exchange)
		}
		return decodeExchange(r, f.Exchange)
	}
	return nil
}

// LimitsOf returns limits that are high enough to decode the frame b. It is meant for tools and tests
// that only observe traffic.
func LimitsOf(b []byte) Limits {
	n := len(b)
	return Limits{Frame: n, Key: n, Value: n, Items: n}
}
