package wire_test

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// frameOf returns a frame with one entry, whose value repeats the letter. All such frames have the same size.
func frameOf(letter string) []byte {
	body := wire.Body{Node: 1, Seq: 1}.With(letter, strings.Repeat(letter, 100))
	return wire.AppendInfo(nil, &body, 1, 1, 0)
}

// split returns whole as n fragments.
func split(whole []byte, id uint64, n int) (fragments [][]byte) {
	for i := range n {
		fragments = append(fragments, wire.AppendFragment(nil, whole, id, i*len(whole)/n, (i+1)*len(whole)/n))
	}
	return fragments
}

// assemble passes frames to an Assembler and describes each result: "." for a fragment, "!" for a fragment that
// reveals a loss, and otherwise the key of the frame's entry, in upper case if the frame was reassembled. It stops at
// the first error.
func assemble(lim wire.Limits, frames ...[]byte) (results string, err error) {
	var a wire.Assembler
	var f wire.Frame
	for _, b := range frames {
		f.Clear()
		b = bytes.Clone(b)
		err := a.Decode(&f, b, lim)
		clear(b) // drivers reuse their buffers
		switch {
		case err != nil:
			return results, err
		case f.Fragment != nil && f.Fragment.Lost:
			results += "!"
		case f.Fragment != nil:
			results += "."
		case f.Reassembled:
			results += strings.ToUpper(f.Infos[0].Key())
		default:
			results += f.Infos[0].Key()
		}
	}
	return results, nil
}

func TestAssembler(t *testing.T) {
	a, b, x := split(frameOf("a"), 1, 3), split(frameOf("b"), 2, 3), frameOf("x")
	tests := []struct {
		name   string
		frames [][]byte
		want   string
	}{
		{"two frames", slices.Concat(a, b), "..A..B"},
		{"a single fragment", split(x, 1, 1), "X"},
		{"whole frames in between", [][]byte{x, a[0], x, a[1], x, a[2], x}, "x.x.xAx"},
		{"first fragment lost", slices.Concat(a[1:], b), "!!..B"},
		{"middle fragment lost", [][]byte{a[0], a[2], b[0], b[1], b[2]}, ".!..B"},
		{"last fragment lost", slices.Concat(a[:2], b), "..!.B"},
		{"end of one frame and start of the next lost", [][]byte{a[0], b[1], b[2]}, ".!!"},
		{"fragment repeated", [][]byte{a[0], a[1], a[1], a[2]}, "..!!"},
		{"fragments out of order", [][]byte{a[0], a[2], a[1]}, ".!!"},
	}
	for _, tt := range tests {
		if got, err := assemble(wide, tt.frames...); got != tt.want || err != nil {
			t.Errorf("%s: got %q, %v, want %q", tt.name, got, err, tt.want)
		}
	}
}

// The limits apply to a reassembled frame as they do to any other, and an oversized frame is rejected at its first
// fragment.
func TestAssemblerRejects(t *testing.T) {
	whole := frameOf("a")
	a := split(whole, 1, 3)
	with := func(set func(*wire.Limits)) wire.Limits { lim := wide; set(&lim); return lim }
	fragment := func(size, offset uint64, data string) [][]byte {
		b, err := (&gossippb.Request{Fragment: &gossippb.Fragment{Size: size, Offset: offset, Data: []byte(data)}}).Marshal()
		if err != nil {
			t.Fatal(err)
		}
		return [][]byte{b}
	}
	tests := []struct {
		name   string
		lim    wire.Limits
		frames [][]byte
		before string
		want   error
	}{
		{"frame at the limit", with(func(l *wire.Limits) { l.Frame = len(whole) }), a, "..A", nil},
		{"frame over the limit", with(func(l *wire.Limits) { l.Frame = len(whole) - 1 }), a, "", wire.ErrTooLarge},
		{"value over the limit", with(func(l *wire.Limits) { l.Value = 99 }), a, "..", wire.ErrTooLarge},
		{"damaged value", wide, split(bytes.Replace(whole, []byte("aaa"), []byte("aba"), 1), 1, 3), "..", wire.ErrChecksum},
		{"nested fragment", wide, split(a[0], 2, 2), ".", wire.ErrMalformed},
		{"field before a fragment", wide, [][]byte{slices.Concat(whole, a[0])}, "", wire.ErrMalformed},
		{"field after a fragment", wide, [][]byte{slices.Concat(a[0], whole)}, "", wire.ErrMalformed},
		{"two fragments in a frame", wide, [][]byte{slices.Concat(a[0], a[1])}, "", wire.ErrMalformed},
		{"no data", wide, fragment(10, 0, ""), "", wire.ErrMalformed},
		{"no size", wide, fragment(0, 0, "x"), "", wire.ErrMalformed},
		{"data past the end", wide, fragment(10, 9, "xx"), "", wire.ErrMalformed},
		{"huge offset", wide, fragment(10, 1<<64-1, "x"), "", wire.ErrMalformed},
		{"huge size", wide, fragment(1<<64-1, 0, "x"), "", wire.ErrTooLarge},
	}
	for _, tt := range tests {
		if got, err := assemble(tt.lim, tt.frames...); got != tt.before || !errors.Is(err, tt.want) {
			t.Errorf("%s: got %q, %v, want %q, %v", tt.name, got, err, tt.before, tt.want)
		}
	}
}

// FuzzAssembler splits arbitrary bytes into fragments, and sends them twice with the second copy altered. Each bit of
// lost drops one fragment. A copy whose fragments all arrive must decode as it does whole, and no other may decode.
func FuzzAssembler(f *testing.F) {
	for i, s := range samples() {
		f.Add(s.bytes, uint8(i), uint16(0))
		f.Add(s.bytes, uint8(1), uint16(0b0110))
	}
	f.Fuzz(func(t *testing.T, first []byte, pieces uint8, lost uint16) {
		lim := wire.Limits{Frame: 1 << 16, Key: 64, Value: 256, Items: 100}
		if len(first) == 0 || len(first) > lim.Frame/2 {
			return
		}
		second := bytes.Clone(first)
		second[len(second)-1] ^= 1
		var a wire.Assembler
		for id, whole := range [][]byte{first, second} {
			want, wantErr := wire.Decode(whole, lim)
			fragments, intact := split(whole, uint64(id+1), min(1+int(pieces%8), len(whole))), true
			for i, b := range fragments {
				isLost := lost&1 != 0
				lost >>= 1
				if isLost {
					intact = false
					continue
				}
				var got wire.Frame
				switch err := a.Decode(&got, b, lim); {
				case !intact || i < len(fragments)-1:
					if err != nil || got.Fragment == nil {
						t.Fatalf("fragment %d of an incomplete frame yields %+v, %v", i, got, err)
					}
				case wantErr != nil || want.Fragment != nil:
					if err == nil {
						t.Fatalf("invalid frame %x is accepted in fragments", whole)
					}
					return // the link is closed
				default:
					want.Reassembled = true
					if err != nil || !reflect.DeepEqual(&got, want) {
						t.Fatalf("got %+v, %v, want %+v", got, err, want)
					}
				}
			}
		}
	})
}

// A receiver whose key limit is shorter than an alias must still accept the alias, or the marker that replaces an
// entry would close the link just as the entry would.
func TestAliasExceedsKeyLimit(t *testing.T) {
	lim := wire.Limits{Frame: 1 << 10, Key: 8, Value: 100, Items: 10}
	for _, tt := range []struct {
		size int
		want error
	}{
		{size: wire.MaxAlias},
		{size: wire.MaxAlias + 1, want: wire.ErrTooLarge},
	} {
		key := strings.Repeat("k", tt.size)
		if err := new(wire.Frame).Decode(wire.AppendWithheld(nil, wire.Withheld{Key: key, NodeID: 1, Seq: 1}), lim); !errors.Is(err, tt.want) {
			t.Errorf("marker with a key of %d bytes: got error %v, want %v", tt.size, err, tt.want)
		}
		if err := new(wire.Frame).Decode(wire.AppendStandin(nil, wire.Standin{Key: key, NodeID: 1, Seq: 1}), lim); !errors.Is(err, tt.want) {
			t.Errorf("stand-in with a key of %d bytes: got error %v, want %v", tt.size, err, tt.want)
		}
	}
}

// An Assembler reuses its memory while fragmented frames follow each other, and releases it afterward.
func TestAssemblerReusesMemory(t *testing.T) {
	var a wire.Assembler
	var f wire.Frame
	allocs := func(frames ...[]byte) float64 {
		return testing.AllocsPerRun(10, func() {
			for _, b := range frames {
				f.Clear()
				if err := a.Decode(&f, b, wide); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
	fragments := split(frameOf("a"), 1, 3)
	busy, interrupted := allocs(fragments...), allocs(append(fragments, nil)...) // an empty frame is a heartbeat
	if interrupted <= busy {
		t.Errorf("a frame takes %v allocations after a heartbeat and %v otherwise, want more after a heartbeat",
			interrupted, busy)
	}
}
