package calls_test

// The tests in this file send the routes of a faulty peer by hand.

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestCalleeChecksRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, n, other := pair(t)
		from := nodetest.NewPeer(t, network)
		for _, e := range []*calls.Endpoint{calls.For(n.Gossip), calls.For(other.Gossip)} {
			must(t, e.Handle("who", func(_ context.Context, from calls.Caller, _ []byte) ([]byte, error) {
				return fmt.Append(nil, from.NodeID, from.Identities), nil
			}, nil))
		}
		must(t, n.Bar(66, "stolen"))
		time.Sleep(time.Second)
		behind := func(id uint64, names ...string) *gossippb.Route {
			frame, err := proto.Marshal(&gossippb.Request{NodeId: id, Hello: hello()})
			must(t, err)
			r := &gossippb.Route{Relays: 1, Hello: frame}
			for _, name := range names {
				r.Names = append(r.Names, []byte(name))
			}
			return r
		}
		otherID := uint64(other.GetNodeID())
		for _, tt := range []struct {
			name       string
			id         uint64
			route      *gossippb.Route
			want       gossippb.Refusal
			wantCaller string
		}{
			{name: "relayed to this node", id: 9, route: behind(10), wantCaller: "10 []"},
			{name: "relayed by this node", id: 9, route: &gossippb.Route{To: otherID}, wantCaller: "9 []"},
			{name: "name that the relay does not have", id: 9, route: behind(10, "admin"), want: gossippb.Refusal_NO_ROUTE},
			{name: "banned caller", id: 9, route: behind(66), want: gossippb.Refusal_BARRED},
			{name: "banned relay", id: 66, route: behind(10), want: gossippb.Refusal_BARRED},
			{name: "banned caller asks for a relay", id: 66, route: &gossippb.Route{To: otherID}, want: gossippb.Refusal_BARRED},
			{name: "malformed Hello", id: 9, route: &gossippb.Route{Hello: []byte{0xff}}, want: gossippb.Refusal_CORRUPT},
			{name: "unknown member", id: 9, route: &gossippb.Route{To: 77}, want: gossippb.Refusal_NO_ROUTE},
			{name: "too many relays", id: 9, route: &gossippb.Route{To: otherID, Relays: 2}, want: gossippb.Refusal_NO_ROUTE},
			{name: "unknown ticket", id: 9, route: &gossippb.Route{Ticket: 5}, want: gossippb.Refusal_NO_ROUTE},
		} {
			l, err := from.Dial(t.Context(), n.Addr)
			must(t, err)
			send(t, l, &gossippb.Request{NodeId: tt.id, Hello: hello(), Route: tt.route})
			refusal := recv(t, l).GetHello().GetRefusal()
			send(t, l, request(1, "who"))
			if caller := string(recv(t, l).GetCall().GetPayload()); refusal != tt.want || caller != tt.wantCaller {
				t.Errorf("%s: the refusal is %v and the caller %q, want %v and %q", tt.name, refusal, caller, tt.want, tt.wantCaller)
			}
			l.Close()
		}
	})
}
