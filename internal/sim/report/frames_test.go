package report

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestReportShowsCalls(t *testing.T) {
	for want, call := range map[string]wire.Call{
		"call 1: request `has` `k`": {ID: 1, Kind: wire.CallRequest, Method: "has", Payload: []byte("k")},
		"call 1: response `true`":   {ID: 1, Kind: wire.CallOK, Payload: []byte("true")},
		"call 2: error `no`":        {ID: 2, Kind: wire.CallFailed, Payload: []byte("no")},
		"call 3: no handler":        {ID: 3, Kind: wire.CallNoHandler},
	} {
		p := simhost.FrameEvent{Fate: "recv", Frame: wire.EncodeCall(call)}
		if got := describeContent(p); got != want || isRoutine(p) {
			t.Errorf("frame %+v is described as %q (routine: %v), want %q", call, got, isRoutine(p), want)
		}
	}
}

func TestDescribeBytes(t *testing.T) {
	p := simhost.FrameEvent{At: time.Second, From: 1, Frame: []byte("GET /"), Stream: true, Fate: "cut"}
	if got, want := new(Frames).describe(p), "  1000.000ms  drop  n1 -> n0  5 bytes (cut)"; got != want {
		t.Errorf("describe() = %q, want %q", got, want)
	}
}
