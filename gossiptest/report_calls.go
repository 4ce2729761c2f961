package gossiptest

import (
	"fmt"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// callOutcomes describes the frames of a call that have no payload.
var callOutcomes = map[wire.CallKind]string{
	wire.CallCancel:    "cancel",
	wire.CallCanceled:  "canceled",
	wire.CallPanicked:  "handler panicked",
	wire.CallTooLarge:  "response too large",
	wire.CallNoHandler: "no handler",
	wire.CallBusy:      "handler busy",
	wire.CallStopping:  "node stopping",
}

// describeCall describes a frame of package calls. It returns false if raw is another frame, or only a heartbeat.
func describeCall(raw []byte) (string, bool) {
	c, err := wire.DecodeCall(raw)
	if err != nil || c.Kind == wire.CallHeartbeat {
		return "", false
	}
	what, ok := callOutcomes[c.Kind]
	switch {
	case ok:
	case c.Kind == wire.CallRequest:
		what = fmt.Sprintf("request %s %s", backquoteStart(c.Method), backquoteStart(string(c.Payload)))
	case c.Kind == wire.CallOK:
		what = "response " + backquoteStart(string(c.Payload))
	default:
		what = "error " + backquoteStart(string(c.Payload))
	}
	return fmt.Sprintf("call %d: %s", c.ID, what), true
}
