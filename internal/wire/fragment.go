package wire

import "slices"

// Fragment is one piece of a frame that is sent in several. On a slow link, each piece shows the receiver that the
// sender is alive, even if the transport delivers only whole frames.
type Fragment struct {
	ID     uint64 // differs between consecutive fragmented frames of a link
	Size   int    // size of the whole frame, in bytes
	Offset int    // position of Data in the whole frame
	Data   []byte // never empty

	// Lost is set by an [Assembler] if an earlier fragment did not arrive. It is not encoded.
	Lost bool
}

// AppendFragment appends a frame that consists of the fragment whole[from:to]. id identifies whole.
func AppendFragment(b, whole []byte, id uint64, from, to int) []byte {
	b, at := begin(b, frameFragment)
	b = appendUint(b, fragmentSize, uint64(len(whole)))
	b = appendUint(b, fragmentOffset, uint64(from))
	b = appendUint(b, fragmentID, id)
	b, data := begin(b, fragmentData)
	return end(end(append(b, whole[from:to]...), data), at)
}

func decodeFragment(p []byte, f *Fragment, maxFrame int) error {
	r := reader{b: p}
	for r.next() {
		switch r.tag {
		case fragmentSize:
			f.Size = size(r.v)
		case fragmentOffset:
			f.Offset = size(r.v)
		case fragmentID:
			f.ID = r.v
		case fragmentData:
			f.Data = r.bytes()
		}
	}
	switch {
	case r.err != nil:
		return r.err
	case f.Size > maxFrame:
		return tooLarge("size of the fragmented frame", f.Size, maxFrame)
	case len(f.Data) == 0 || f.Offset > f.Size-len(f.Data):
		return malformed("fragment of %d bytes at offset %d in a frame of %d", len(f.Data), f.Offset, f.Size)
	}
	return nil
}

// An Assembler decodes the frames that arrive in one direction of a link, and reassembles fragmented ones. The zero
// value is ready to use. It holds at most one incomplete frame.
type Assembler struct {
	id    uint64 // ID of the incomplete frame
	size  int    // its size, or 0 if no frame is incomplete
	parts []byte // its bytes so far; the memory is reused until an unfragmented frame follows a complete one
}

// Decode is like [Frame.Decode]. If b is the last fragment of a frame, f receives the whole frame. For any other
// fragment, f.Fragment is set, and its Data shares memory with b. Unfragmented frames may arrive between two
// fragments.
//
// If a fragment is missing, the frame is discarded, as if the transport had lost it whole.
func (a *Assembler) Decode(f *Frame, b []byte, lim Limits) error {
	if err := f.decode(b, lim); err != nil || f.Fragment == nil {
		if a.size == 0 {
			a.parts = nil
		}
		return err
	}
	p := f.Fragment
	switch {
	case p.Offset == 0:
		p.Lost, *a = a.size != 0, Assembler{id: p.ID, size: p.Size, parts: a.parts[:0]}
	case p.ID != a.id || p.Size != a.size || p.Offset != len(a.parts):
		p.Lost, *a = true, Assembler{}
		return nil
	}
	if len(a.parts)+len(p.Data) > cap(a.parts) {
		// Allocate an ordinary frame in one step. Beyond that, grow only in proportion to the bytes that have arrived.
		a.parts = slices.Grow(a.parts, min(a.size-len(a.parts), max(len(a.parts), 64<<10)))
	}
	if a.parts = append(a.parts, p.Data...); len(a.parts) < a.size {
		return nil
	}
	whole := a.parts
	*a = Assembler{parts: whole[:0]}
	f.Clear()
	if err := f.Decode(whole, lim); err != nil {
		return err
	}
	f.Reassembled = true
	if f.Fragment != nil {
		return malformed("fragment nested in a fragmented frame")
	}
	return nil
}
