package streamtransport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"testing"
	"testing/iotest"
)

func written(frames ...[]byte) (b []byte) {
	for _, f := range frames {
		b = append(binary.AppendUvarint(b, uint64(len(f))), f...)
	}
	return b
}

func TestReader(t *testing.T) {
	large := bytes.Repeat([]byte("grapevine"), 50_000)
	frames := [][]byte{nil, []byte("a"), large, []byte("b"), large[:idleBufferSize-2], large[:idleBufferSize-1], large[:idleBufferSize], []byte("c"), []byte("d")}
	for name, r := range map[string]io.Reader{
		"at once": bytes.NewReader(written(frames...)), "by byte": iotest.OneByteReader(bytes.NewReader(written(frames...))),
		"with the error": iotest.DataErrReader(bytes.NewReader(written(frames...))),
	} {
		in := reader{conn: r}
		for i, want := range frames {
			if got, err := in.next(len(large)); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%s: frame %d has %d bytes, %v, want %d", name, i, len(got), err, len(want))
			}
		}
		if _, err := in.next(len(large)); err != io.EOF {
			t.Errorf("%s: after the last frame, the error is %v, want EOF", name, err)
		}
		if len(in.buf) != idleBufferSize {
			t.Errorf("%s: behind small frames, the buffer has %d bytes, want %d", name, len(in.buf), idleBufferSize)
		}
	}
}

func TestReaderDropsBytesThatComeWithFailure(t *testing.T) {
	broken := io.MultiReader(bytes.NewReader(written([]byte("garbled"))), iotest.ErrReader(io.ErrUnexpectedEOF))
	in := reader{conn: iotest.DataErrReader(broken)}
	if frame, err := in.next(100); err == nil {
		t.Errorf("next returned the frame %q, want an error", frame)
	}
}

// TestReaderGrowsWithReceivedData checks that the buffer stays small when a peer declares a large frame but
// sends little of it.
func TestReaderGrowsWithReceivedData(t *testing.T) {
	sent := append(binary.AppendUvarint(nil, 1<<30), make([]byte, 10_000)...)
	in := reader{conn: bytes.NewReader(sent)}
	if _, err := in.next(1 << 30); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("the error is %v, want an unexpected EOF", err)
	}
	if len(in.buf) > 5*len(sent) {
		t.Errorf("for %d bytes, the buffer has %d", len(sent), len(in.buf))
	}
}

func FuzzReader(f *testing.F) {
	f.Add(written([]byte("a"), nil, make([]byte, 3000)))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, data []byte) {
		const limit = 1 << 20
		in := reader{conn: bytes.NewReader(data)}
		var again []byte
		for {
			frame, err := in.next(limit)
			if err != nil {
				break
			}
			again = append(binary.AppendUvarint(again, uint64(len(frame))), frame...)
		}
		if len(again) > len(data) || len(in.buf) > max(idleBufferSize, 4*len(data)) {
			t.Errorf("%d bytes are read as %d, in a buffer of %d", len(data), len(again), len(in.buf))
		}
	})
}
