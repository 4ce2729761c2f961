package gossip_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
)

// TestTextFromPeersIsEscaped checks the types that format what a peer has chosen: its address, the reason for a refusal,
// or a part of a value that a codec repeats in its error.
func TestTextFromPeersIsEscaped(t *testing.T) {
	const raw, want = "a\nb\x1b[2J", `a\nb\x1b[2J`
	addr, cause := transport.MakeAddr("tcp", raw), errors.New(raw)
	for _, v := range []any{
		gossip.Peer{Addr: addr},
		gossip.Peer{NodeID: 1, Addr: addr},
		gossip.Attempt{Addr: addr, Why: "refused"},
		&gossip.RefusedError{Reason: cause},
		&gossip.RefusedError{Reason: cause, ByPeer: true},
		&gossip.DecodeError{Key: "k", Err: cause},
		&gossip.DecodeError{Key: "k", NodeID: 1, Err: cause},
		&events.Gap{Err: cause},
		members.Member{NodeID: 1, Address: raw},
	} {
		if got := fmt.Sprint(v); !strings.Contains(got, want) {
			t.Errorf("%T is formatted as %q, want %q in it", v, got, want)
		}
	}
}
