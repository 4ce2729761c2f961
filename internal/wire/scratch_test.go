package wire_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestScratch decodes frames of different sizes into one Frame, including frames whose values overflow the Scratch.
// All values must be right, and keys and large values must survive the frames that follow.
func TestScratch(t *testing.T) {
	f := wire.Frame{Scratch: new(wire.Scratch)}
	var kept [][2]string // what was decoded, and what it should still be
	for round, n := range []int{1, 20, 300, 20, 9, 300} {
		value := func(i int) string {
			sizes := []int{7, 0, wire.MaxScratchValue, wire.MaxScratchValue + 1}
			return strings.Repeat(string(rune('!'+(round+i)%90)), sizes[i%len(sizes)])
		}
		var b []byte
		for i := range n {
			body := wire.Body{Node: 1, Seq: uint64(i + 1)}.With(fmt.Sprint(i), value(i))
			b = wire.AppendInfo(b, &body, 1, 1, 0)
		}
		f.Clear()
		if err := f.Decode(b, wide); err != nil || len(f.Infos) != n {
			t.Fatalf("round %d: got %d entries and error %v, want %d", round, len(f.Infos), err, n)
		}
		if f.Scratch == nil {
			t.Fatal("the frame has lost its Scratch")
		}
		clear(b)
		for i := range f.Infos {
			in := &f.Infos[i]
			if in.Value() != value(i) {
				t.Fatalf("round %d: value %d is %.20q, want %.20q", round, i, in.Value(), value(i))
			}
			kept = append(kept, [2]string{in.Key(), fmt.Sprint(i)})
			if len(in.Value()) > wire.MaxScratchValue {
				kept = append(kept, [2]string{in.Value(), value(i)})
			}
		}
	}
	for _, k := range kept {
		if k[0] != k[1] {
			t.Fatalf("%.20q has changed to %.20q", k[1], k[0])
		}
	}
}
