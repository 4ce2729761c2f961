package wire_test

import (
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/wire"
)

func appendInfos(b []byte, list []wire.Body) []byte {
	for i := range list {
		b = wire.AppendInfo(b, &list[i], 0, 3, 1_500_000)
	}
	return b
}

// TestEncodeAllocs checks that encoding into a large enough buffer does not allocate.
func TestEncodeAllocs(t *testing.T) {
	for _, s := range samples() {
		frame, err := wire.Decode(s.bytes, wide)
		if err != nil {
			t.Fatal(err)
		}
		b := make([]byte, 0, len(s.bytes)+8)
		if got := testing.AllocsPerRun(100, func() { encodeInto(b, frame) }); got != 0 {
			t.Errorf("%s: encoding allocates %v times, want 0", s.name, got)
		}
	}
	list := bodies(1000)
	b := appendInfos(nil, list)
	if got := testing.AllocsPerRun(10, func() { appendInfos(b[:0], list) }); got != 0 {
		t.Errorf("encoding 1,000 infos allocates %v times, want 0", got)
	}
}

// TestDecodeAllocs checks that decoding allocates once per entry, plus a few times per frame.
func TestDecodeAllocs(t *testing.T) {
	for _, n := range []int{1, 8, 100, 1000} {
		b := appendInfos(nil, bodies(n))
		limit := float64(n + 3)
		if got := testing.AllocsPerRun(10, func() { _, _ = wire.Decode(b, wide) }); got > limit {
			t.Errorf("decoding %d infos allocates %v times, want at most %v", n, got, limit)
		}
	}
}

// TestDecodeIntoUsedFrame decodes every sample into the same Frame. Each result must equal a freshly decoded one,
// and the Infos slice must be reused.
func TestDecodeIntoUsedFrame(t *testing.T) {
	used := new(wire.Frame)
	full := wire.Body{Node: 1, Seq: 9, Stamp: wire.Stamp{Wall: 1, Logical: 1}, TTL: 1, Keep: 1, Again: true, UsesReserve: true, Adopted: true, Tag: 1}.With("k", "v")
	least := wire.Body{Node: 1, Seq: 9}.With("k", "v")
	all := append(samples(),
		sample{name: "an info with all fields", bytes: wire.AppendClaimingInfo(nil, &full, 1, 1, 1, 1, true)},
		sample{name: "an info with the least fields", bytes: wire.AppendInfo(nil, &least, 0, 0, 0)})
	for _, s := range all {
		want, err := wire.Decode(s.bytes, wide)
		if err != nil {
			t.Fatal(err)
		}
		if err := used.Decode(s.bytes, wide); err != nil {
			t.Fatal(err)
		}
		if len(used.Infos) == 0 {
			used.Infos = want.Infos
		}
		if !reflect.DeepEqual(used, want) {
			t.Errorf("%s: the used frame has %+v, want %+v", s.name, used, want)
		}
		used.Clear()
	}
	b := appendInfos(nil, bodies(100))
	decode := func() {
		if err := used.Decode(b, wide); err != nil {
			t.Fatal(err)
		}
		used.Clear()
	}
	decode()
	if got := testing.AllocsPerRun(10, decode); got > 102 {
		t.Errorf("decoding 100 infos into a used frame allocates %v times, want at most 102", got)
	}
}

// TestDecodeMemory bounds the memory used to decode frames that are crafted to be expensive for their size.
func TestDecodeMemory(t *testing.T) {
	const size = 1 << 20
	list := make([]wire.Body, size/16)
	for i := range list {
		list[i] = wire.Body{Node: 1, Seq: 1, State: wire.Expired}.With(fmt.Sprint(i), "")
	}
	frames := map[string][]byte{
		"entries of nothing":               []byte(strings.Repeat("\x2a\x00", size/2)),
		"least entries":                    []byte(strings.Repeat("\x2a\x0a\x0a\x01k\x12\x05\x20\x01\x88\x01\x01", size/12)),
		"smallest infos":                   appendInfos(nil, list),
		"empty ranges":                     []byte(strings.Repeat("\x92\x01\x00", size/3)),
		"a superseded write of a megabyte": append([]byte("\xd2\x01\x84\x80\x40\x0a\x80\x80\x40"), make([]byte, size)...),
		"a promised gigabyte":              []byte("\x2a\xff\xff\xff\xff\x03" + strings.Repeat("\x00", size)),
		"alternates":                       append([]byte("\xc2\x01\x80\x80\x40"), strings.Repeat("\x12\x00", size/2)...),
	}
	for name, b := range frames {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := wire.Decode(b, wide)
			runtime.ReadMemStats(&after)
			if got, limit := after.TotalAlloc-before.TotalAlloc, uint64(64*len(b)); got > limit {
				t.Errorf("decoding %d bytes takes %d, want at most %d; error %v", len(b), got, limit, err)
			}
		})
	}
}

func BenchmarkEncode(b *testing.B) {
	list := bodies(1000)
	buf := appendInfos(nil, list)
	b.ReportAllocs()
	for b.Loop() {
		appendInfos(buf[:0], list)
	}
	perInfo(b, len(list))
}

func BenchmarkDecode(b *testing.B) {
	list := bodies(1000)
	buf := appendInfos(nil, list)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := wire.Decode(buf, wide); err != nil {
			b.Fatal(err)
		}
	}
	perInfo(b, len(list))
}

func BenchmarkWith(b *testing.B) {
	value := strings.Repeat("v", 256)
	b.ReportAllocs()
	for b.Loop() {
		wire.Body{Node: 7, Seq: 1, Stamp: stamp, TTL: 60e9}.With("node:0123456789012345678901234567", value)
	}
}

// perInfo reports the benchmark's time per entry.
func perInfo(b *testing.B, infos int) {
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*infos), "ns/info")
}

// manyParts returns a frame with a thousand of each kind of section other than entries.
func manyParts() *wire.Frame {
	f := new(wire.Frame)
	for i := range uint64(1000) {
		node, life := i<<40+1, uint64(stamp.Wall)
		f.Ranges = append(f.Ranges, wire.Range{NodeID: node, From: i, To: i + 300, Repair: i%2 == 0, Incarnation: life})
		f.Standins = append(f.Standins, wire.Standin{Key: "load:1", NodeID: node, Seq: i + 1, Keep: 60e9})
		f.Prunes = append(f.Prunes, wire.Prune{NodeID: node, Mode: wire.Mute})
		f.Grafts = append(f.Grafts, wire.Graft{NodeID: node, From: i + 1, Mode: wire.Eager})
		f.Marks = append(f.Marks, wire.Mark{NodeID: node, Incarnation: life, Seq: i, Sponsor: 1, Lasting: life})
	}
	return f
}

func BenchmarkEncodeParts(b *testing.B) {
	f := manyParts()
	buf := encode(f)
	b.ReportAllocs()
	for b.Loop() {
		encodeInto(buf[:0], f)
	}
}

func BenchmarkDecodeParts(b *testing.B) {
	buf := encode(manyParts())
	b.ReportAllocs()
	for b.Loop() {
		if _, err := wire.Decode(buf, wide); err != nil {
			b.Fatal(err)
		}
	}
}
