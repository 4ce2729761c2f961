package wire_test

import (
	"bytes"
	"errors"
	"math"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestCallLimits(t *testing.T) {
	largest := wire.Call{ID: math.MaxUint64, Kind: -1, Timeout: math.MaxUint64,
		Size: math.MaxUint64, Offset: math.MaxUint64, Limit: math.MaxUint64, Ping: math.MaxUint64, Pong: math.MaxUint64,
		PingAt: math.MaxUint64,
		Method: strings.Repeat("m", wire.MaxCallMethod), Payload: make([]byte, wire.MaxCallPayload)}
	frame := wire.EncodeCall(largest)
	if _, err := wire.DecodeCall(frame); err != nil || len(frame) > 65536 {
		t.Errorf("the largest call has %d bytes, and decoding it returns %v", len(frame), err)
	}
	small := wire.EncodeCall(wire.Call{ID: 1})
	for _, tt := range []struct {
		name  string
		frame []byte
		want  error
	}{
		{"long name", wire.EncodeCall(wire.Call{Method: largest.Method + "m"}), wire.ErrTooLarge},
		{"long payload", wire.EncodeCall(wire.Call{Payload: append(largest.Payload, 0)}), wire.ErrTooLarge},
		{"no call", nil, wire.ErrMalformed},
		{"two calls", bytes.Repeat(small, 2), wire.ErrMalformed},
		{"truncated", small[:len(small)-1], wire.ErrMalformed},
	} {
		if _, err := wire.DecodeCall(tt.frame); !errors.Is(err, tt.want) {
			t.Errorf("%s: error = %v, want %v", tt.name, err, tt.want)
		}
	}
}

// FuzzDecodeCall checks that package protobuf reads an accepted frame, and its re-encoding, as DecodeCall does.
func FuzzDecodeCall(f *testing.F) {
	f.Add(wire.EncodeCall(wire.Call{}))
	f.Add(wire.EncodeCall(wire.Call{ID: 300, Kind: wire.CallRequest, Method: "has",
		Payload: []byte("key"), Timeout: 5e6}))
	f.Add(wire.EncodeCall(wire.Call{ID: 7, GoAway: true}))
	f.Add(wire.EncodeCall(wire.Call{ID: 7, Kind: wire.CallOK, Size: 1, Offset: 2, Limit: 3, Ping: 4, Pong: 5, PingAt: 6}))
	f.Fuzz(func(t *testing.T, frame []byte) {
		c, err := wire.DecodeCall(frame)
		if err != nil {
			if !errors.Is(err, wire.ErrMalformed) && !errors.Is(err, wire.ErrTooLarge) {
				t.Fatalf("error = %v, want ErrMalformed or ErrTooLarge", err)
			}
			return
		}
		got := &gossippb.Call{GoAway: c.GoAway, Id: c.ID, Kind: gossippb.CallKind(c.Kind), Method: []byte(c.Method),
			Payload: c.Payload, Timeout: c.Timeout, Retire: c.Retire,
			Size: c.Size, Offset: c.Offset, Limit: c.Limit, Ping: c.Ping, Pong: c.Pong, PingAt: c.PingAt}
		for i, b := range [][]byte{frame, wire.EncodeCall(c)} {
			var want gossippb.Request
			err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, &want)
			if err != nil && i == 0 {
				continue // a field that DecodeCall skips is malformed
			}
			if err != nil || !proto.Equal(got, want.Call) {
				t.Fatalf("DecodeCall = %v, but protobuf reads %x as %v, %v", got, b, want.Call, err)
			}
		}
	})
}
