package nodetest

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

// A Peer is a hand-written peer at the address "stranger". It sends only the frames that the test gives it.
type Peer struct {
	transport.Transport
	t testing.TB
}

// NewPeer returns a peer on net, which closes with all of its links when the test ends.
func NewPeer(t testing.TB, net *gossiptest.Network) *Peer {
	tr := net.Listen("stranger")
	t.Cleanup(func() { tr.Close() })
	return &Peer{tr, t}
}

// Connect opens a link and sends the given frames on it.
func (p *Peer) Connect(to transport.Addr, frames ...[]byte) transport.Link {
	p.t.Helper()
	link, err := p.Dial(p.t.Context(), to)
	Must(p.t, err)
	for _, frame := range frames {
		Must(p.t, link.Send(frame))
	}
	return link
}

// Hello returns the first frame of a [Peer] that joins the cluster "test" as node 9. If change is not nil, it edits
// the frame first.
func Hello(change func(*gossippb.Request)) []byte {
	r := &gossippb.Request{
		NodeId: 9,
		Addr:   &gossippb.UnresolvedAddr{Network: "mem", Address: "stranger"},
		Hello: &gossippb.Hello{
			MinVersion: 1, MaxVersion: 1, ClusterId: "test", Incarnation: 5, Instance: 99, Reason: gossippb.Reason_JOIN,
		},
	}
	if change != nil {
		change(r)
	}
	frame, err := proto.Marshal(r)
	if err != nil {
		panic(err)
	}
	return frame
}
