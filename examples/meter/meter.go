// Package meter wraps a transport in order to count the bytes that a node exchanges with each member.
package meter

import "github.com/grapevine-go/grapevine/transport"

// Wrap returns a transport that calls count for each frame of t. The calls are concurrent, and must not block.
func Wrap(t transport.Transport, count func(member transport.Member, sent, received int)) transport.Transport {
	return transport.Wrap(t, func(l transport.Link) transport.Link { return metered{l, count} })
}

type metered struct {
	transport.Link
	count func(member transport.Member, sent, received int)
}

func (l metered) Send(frame []byte) error {
	err := l.Link.Send(frame)
	if err == nil {
		l.count(transport.MemberOf(l.Link), len(frame), 0)
	}
	return err
}

func (l metered) Recv() ([]byte, error) {
	frame, err := l.Link.Recv()
	l.count(transport.MemberOf(l.Link), 0, len(frame))
	return frame, err
}

func (metered) CopiesFrames() {} // retains no frame, so the node may reuse its buffers
