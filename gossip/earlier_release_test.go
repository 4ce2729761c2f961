package gossip_test

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/transport"
)

// withoutCaps removes the capabilities from every Hello that its node receives. The node then treats its peers as
// nodes of an earlier release. In particular, it sends them entries that exceed their size limits.
type withoutCaps struct{ transport.Transport }

func (w withoutCaps) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := w.Transport.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	return linkWithoutCaps{l}, nil
}

func (w withoutCaps) Accept() (transport.Link, error) {
	l, err := w.Transport.Accept()
	if err != nil {
		return nil, err
	}
	return linkWithoutCaps{l}, nil
}

type linkWithoutCaps struct{ transport.Link }

func (l linkWithoutCaps) Recv() ([]byte, error) {
	frame, err := l.Link.Recv()
	var r gossippb.Response // a Request has its Hello in the same field
	if err != nil || proto.Unmarshal(frame, &r) != nil || r.Hello == nil {
		return frame, err
	}
	r.Hello.Capabilities = 0
	return proto.Marshal(&r)
}
