package wire_test

import (
	"bytes"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestRouteLimits(t *testing.T) {
	ticket := wire.AppendRoute(nil, wire.Route{Ticket: 1})
	for _, tt := range []struct {
		name  string
		frame []byte
		want  error
	}{
		{"no route", wire.EncodeCall(wire.Call{ID: 1}), nil},
		{"long", wire.AppendRoute(nil, wire.Route{Hello: make([]byte, 60<<10)}), wire.ErrTooLarge},
		{"two routes", bytes.Repeat(ticket, 2), wire.ErrMalformed},
		{"truncated", ticket[:len(ticket)-1], wire.ErrMalformed},
	} {
		if _, err := wire.DecodeRoute(tt.frame); !errors.Is(err, tt.want) {
			t.Errorf("%s: error = %v, want %v", tt.name, err, tt.want)
		}
	}
	if !wire.IsRoute(ticket) || wire.IsRoute(wire.EncodeCall(wire.Call{})) || wire.IsRoute(nil) {
		t.Error("IsRoute does not tell a ticket from other frames")
	}
}

// FuzzDecodeRoute checks that package protobuf reads an accepted frame, and its re-encoding, as DecodeRoute does.
func FuzzDecodeRoute(f *testing.F) {
	f.Add(wire.AppendRoute(nil, wire.Route{Ticket: 1 << 63}))
	f.Add(wire.AppendRoute(nil, wire.Route{Check: 1, Checked: 300, Failure: "refused\xff", SeenAt: "10.0.0.5", Misplaced: true}))
	f.Add(wire.AppendRoute(wire.AppendHello(nil, 1, wire.Addr{}, &wire.Hello{Reason: wire.ForCalls}, false),
		wire.Route{To: 300, Relays: 1, Hello: make([]byte, 200), Names: []string{"web-1", "", "\xff"}}))
	f.Add(wire.AppendRoute(nil, wire.Route{RollCall: &wire.RollCall{Caller: 1, Incarnation: 1 << 60, Round: 3, Attempt: 4,
		Holds:   wire.Mark{NodeID: 5, Incarnation: 6, Seq: 7},
		Answers: []wire.Answer{{NodeID: 8, Incarnation: 9, Seq: 10, Waits: true, Peer: 11}, {}}}}))
	f.Fuzz(func(t *testing.T, frame []byte) {
		r, err := wire.DecodeRoute(frame)
		if err != nil {
			if !errors.Is(err, wire.ErrMalformed) && !errors.Is(err, wire.ErrTooLarge) {
				t.Fatalf("error = %v, want ErrMalformed or ErrTooLarge", err)
			}
			return
		}
		got := &gossippb.Route{To: r.To, Ticket: r.Ticket, Relays: r.Relays, Hello: r.Hello,
			Check: r.Check, Checked: r.Checked, Failure: []byte(r.Failure), SeenAt: []byte(r.SeenAt), Misplaced: r.Misplaced}
		for _, name := range r.Names {
			got.Names = append(got.Names, []byte(name))
		}
		if c := r.RollCall; c != nil {
			got.RollCall = &gossippb.RollCall{Caller: c.Caller, Incarnation: c.Incarnation, Round: c.Round, Attempt: c.Attempt,
				Holds: &gossippb.Mark{NodeId: c.Holds.NodeID, Incarnation: c.Holds.Incarnation, Seq: c.Holds.Seq,
					Sponsor: c.Holds.Sponsor, Lasting: c.Holds.Lasting}}
			for _, a := range c.Answers {
				got.RollCall.Answers = append(got.RollCall.Answers,
					&gossippb.RollCallAnswer{NodeId: a.NodeID, Incarnation: a.Incarnation, Seq: a.Seq, Waits: a.Waits, Peer: a.Peer})
			}
		}
		for i, b := range [][]byte{frame, wire.AppendRoute(nil, r)} {
			want := gossippb.Request{Route: new(gossippb.Route)}
			err := proto.UnmarshalOptions{DiscardUnknown: true, Merge: true}.Unmarshal(b, &want)
			if err != nil && i == 0 {
				continue // a field that DecodeRoute skips is malformed
			}
			if c := want.Route.GetRollCall(); c != nil && c.Holds == nil {
				c.Holds = new(gossippb.Mark)
			}
			if err != nil || !proto.Equal(got, want.Route) {
				t.Fatalf("DecodeRoute = %v, but protobuf reads %x as %v, %v", got, b, want.Route, err)
			}
		}
	})
}
