package wire_test

import (
	"bytes"
	"compress/flate"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// deltaOf returns a frame with n entries.
func deltaOf(n int) []byte {
	var b []byte
	for _, body := range bodies(n) {
		b = wire.AppendClaimingInfo(b, &body, 0, 1, 1e6, 1, false)
	}
	return b
}

// packed compresses arbitrary bytes into a frame, optionally with trailing bytes after the compressed data.
func packed(t testing.TB, b []byte, behind ...byte) []byte {
	t.Helper()
	var buf bytes.Buffer
	w, err := flate.NewWriter(&buf, flate.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return protowire.AppendBytes(protowire.AppendTag(nil, 31, protowire.BytesType), append(buf.Bytes(), behind...))
}

// TestUnpackReleased decodes a compressed frame that a release 1 node with 40 entries sent to a joining node.
func TestUnpackReleased(t *testing.T) {
	b, err := os.ReadFile("testdata/packed.bin")
	if err != nil {
		t.Fatal(err)
	}
	f, err := wire.Decode(b, wide)
	if err != nil {
		t.Fatal(err)
	}
	if f.Size != len(b) {
		t.Errorf("Size = %d, want %d, what was sent", f.Size, len(b))
	}
	got, want := map[string]string{}, map[string]string{}
	for _, in := range f.Infos {
		if strings.HasPrefix(in.Key(), "load:") {
			got[in.Key()] = in.Value()
		}
	}
	for i := range 40 {
		want[fmt.Sprintf("load:%d", i)] = strconv.Itoa(i)
	}
	if !maps.Equal(got, want) {
		t.Errorf("infos of the frame: %v, want %v", got, want)
	}
	if len(f.Origins) != 1 || f.Origins[0].NodeID != 1 {
		t.Errorf("Origins = %+v, want the origin of node 1", f.Origins)
	}
}

// TestUnpack checks that a frame decodes to the same result, apart from Size, with and without compression.
func TestUnpack(t *testing.T) {
	plain := deltaOf(100)
	small := packed(t, plain)
	want, err := wire.Decode(plain, wide)
	if err != nil {
		t.Fatal(err)
	}
	got, err := wire.Decode(small, wide)
	if err != nil {
		t.Fatal(err)
	}
	if got.Size != len(small) {
		t.Errorf("Size = %d, want %d, what was sent", got.Size, len(small))
	}
	got.Size = want.Size
	if !reflect.DeepEqual(got, want) {
		t.Errorf("packed: %+v, want %+v", got, want)
	}
}

// TestUnpackHostile checks that a compressed frame is rejected if it is too large, is nested, or has other fields
// next to it.
func TestUnpackHostile(t *testing.T) {
	inner := deltaOf(4)
	whole := packed(t, inner)
	ping := wire.AppendPing(nil, wire.Ping{Digest: 1})
	nothing := bytes.Repeat([]byte{0, 0, 0, 0xff, 0xff}, wire.MaxPacked/5+1) // empty DEFLATE blocks
	narrow := wide
	narrow.Frame = len(inner) - 1
	for _, c := range []struct {
		name string
		b    []byte
		lim  wire.Limits
		want error
	}{
		{"cut", packed(t, inner)[:len(whole)-1], wide, wire.ErrMalformed},
		{"no DEFLATE", protowire.AppendBytes(protowire.AppendTag(nil, 31, protowire.BytesType), []byte("\xff\xff")), wide, wire.ErrMalformed},
		{"stream without end", protowire.AppendBytes(protowire.AppendTag(nil, 31, protowire.BytesType), []byte{0}), wide, wire.ErrMalformed},
		{"a byte behind the stream", packed(t, inner, 0), wide, wire.ErrMalformed},
		{"before another field", append(bytes.Clone(whole), ping...), wide, wire.ErrMalformed},
		{"behind another field", append(bytes.Clone(ping), whole...), wide, wire.ErrMalformed},
		{"twice", packed(t, whole), wide, wire.ErrMalformed},
		{"over the frame's limit", whole, narrow, wire.ErrTooLarge},
		{"over MaxPacked, of nothing", protowire.AppendBytes(protowire.AppendTag(nil, 31, protowire.BytesType), nothing), wide, wire.ErrTooLarge},
		{"over MaxPacked", packed(t, []byte(strings.Repeat("\x00", wire.MaxPacked+1))), wide, wire.ErrTooLarge},
	} {
		if f, err := wire.Decode(c.b, c.lim); !errors.Is(err, c.want) || f != nil {
			t.Errorf("%s: Decode = %+v, %v, want %v", c.name, f, err, c.want)
		}
	}
}
