package calls_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
)

const rawText, escapedText = "no\nERROR forged \x1b[2J", `no\nERROR forged \x1b[2J`

func TestTextFromMemberIsEscaped(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, nil)
		caller, callee := c.App(0), c.App(1)
		fail := func(context.Context, calls.Caller, string) (string, error) { return "", errors.New(rawText) }
		rejecting := gossip.Codec[string]{Encode: text.Encode, Decode: func([]byte) (string, error) { return "", errors.New(rawText) }}
		failing := calls.NewMethod("failing", text, text, nil)
		if err := errors.Join(failing.Handle(callee, fail),
			calls.NewMethod("rejecting", rejecting, text, nil).Handle(callee, fail)); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)

		_, err := failing.Call(s.Context(), caller, 2, "")
		handler, ok := errors.AsType[*calls.HandlerError](err)
		if !ok || handler.Text != rawText {
			s.Fatalf("error = %q, want a HandlerError with the original text", err)
		}
		_, badRequest := calls.NewMethod("rejecting", text, text, nil).Call(s.Context(), caller, 2, "")
		for _, err := range []error{err, handler, badRequest, errors.Unwrap(badRequest)} {
			if err == nil || !strings.HasSuffix(err.Error(), escapedText) {
				s.Errorf("error = %q, want it to end in %q", err, escapedText)
			}
		}
	})
}
