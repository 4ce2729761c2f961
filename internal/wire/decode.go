package wire

import (
	"bytes"
	"compress/flate"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
)

// Decode reads a frame: the bytes of a Request or a Response. It checks everything that can be checked
// without knowing the link: after an error, which wraps [ErrMalformed], [ErrTooLarge] or [ErrChecksum],
// nothing of the frame is known.
//
// Decode unpacks a packed frame, which older nodes send; lim.Frame bounds it before and after.
//
// Fields that it does not know are skipped, and kept where they are in an Info, which other nodes are told.
// The memory it takes is proportional to the frame, unpacked, and limited before it is taken. Decode keeps no
// part of b.
func Decode(b []byte, lim Limits) (*Frame, error) {
	f := new(Frame)
	if err := f.Decode(b, lim); err != nil {
		return nil, err
	}
	return f, nil
}

// Decode reads a frame into f, as the function [Decode] does. F has to be new, or emptied by
// [Frame.Clear]: then its Infos use their memory again. After an error, f is undefined.
func (f *Frame) Decode(b []byte, lim Limits) error {
	if len(b) > lim.Frame {
		return tooLarge("bytes of a frame", len(b), lim.Frame)
	}
	size := len(b)
	b, err := unpack(b, lim.Frame)
	if err != nil {
		return err
	}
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
	keys := makeKeySet(counts[numberOf(frameDelta)])
	r := reader{b: b}
	for r.next() {
		if err := f.decodeField(&r, &lim, &keys); err != nil {
			return fmt.Errorf("field %d at byte %d: %w", r.tag>>3, r.from, err)
		}
	}
	if x := f.Exchange; x != nil && x.zero() {
		f.Exchange = nil // fields that are written and zero are no fields
	}
	return r.err
}

// Clear empties f, and leaves the memory of its Infos for the next Decode.
func (f *Frame) Clear() {
	clear(f.Infos)
	*f = Frame{Infos: f.Infos[:0]}
}

// counts are how often the fields of a frame occur, by number.
type counts [32]int

// loose is where counts has how many numbers of the origins and adverts came in fields of their own. No field
// has this number.
const unpacked = 0

func numberOf(tag uint64) int { return int(tag >> 3) }

// count walks over the fields of a frame, so that Decode makes slices of the right size, and fails where
// there are too many of one.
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
		case frameAddr, frameHello, framePing, frameBye, frameCluster, frameCursor:
			if n[number] > 1 {
				return n, malformed("field %d at byte %d occurs twice", number, r.from)
			}
		case framePacked:
			return n, malformed("packed frame at byte %d of another frame", r.from)
		case frameDelta:
			if int(r.v) < minEntry {
				return n, malformed("info at byte %d has %d bytes", r.from, int(r.v))
			}
		case frameAdverts, frameOrigins:
			n[number] += countTriples(r.bytes()) - 1
			if n[number] > lim.Items {
				return n, tooLarge(fmt.Sprintf("entries of field %d", number), n[number], lim.Items)
			}
		case frameRange, frameStandin, framePrune, frameGraft, frameMark:
			if n[number] > lim.Items {
				return n, tooLarge(fmt.Sprintf("entries of field %d", number), n[number], lim.Items)
			}
		}
	}
	return n, r.err
}

// joined returns the fields of b with all numbers of the origins in one field, and those of the adverts in
// another, as this module writes them. Other encoders may give each number a field of its own, which parsers
// have to take.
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

// makeRoom empties f, and allocates its slices for as many elements as count has found.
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
	}
}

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
		return decodeInfo(r.bytes(), &f.Infos, lim, keys)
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
		return decodeStandin(r.bytes(), add(&f.Standins), lim.Key)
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

// MaxPacked bounds the bytes of a packed frame, before and after unpacking. It limits what a few bytes that
// unpack to many cost the receiver. Commit e2615620 and earlier ones pack frames of 32 infos and more; later
// nodes read such frames and write none.
const MaxPacked = 128 << 10

// unpack returns the fields of the frame b: what its packed field holds (DEFLATE, RFC 1951), or b itself if
// it has none. A packed field stands alone.
func unpack(b []byte, limit int) ([]byte, error) {
	r := reader{b: b}
	if !r.next() || r.tag != framePacked {
		return b, nil
	}
	packed := r.bytes()
	if r.next() || r.err != nil {
		return nil, malformed("field %d beside a packed frame", r.tag>>3)
	}
	if len(packed) > MaxPacked { // blocks of nothing take time, too
		return nil, tooLarge("bytes of a packed frame", len(packed), MaxPacked)
	}
	limit = min(limit, MaxPacked)
	in := bytes.NewReader(packed)
	all, err := io.ReadAll(io.LimitReader(flate.NewReader(in), int64(limit)+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: packed: %w", ErrMalformed, err)
	case len(all) > limit:
		return nil, tooLarge("bytes of a packed frame", len(all), limit)
	case in.Len() > 0:
		return nil, malformed("%d bytes behind a packed frame", in.Len())
	}
	return all, nil
}

// LimitsOf returns limits that any frame keeps which is as large as b, packed or not: for whoever only looks
// at what others send.
func LimitsOf(b []byte) Limits {
	n := max(len(b), MaxPacked)
	return Limits{Frame: n, Key: n, Value: n, Items: n}
}
