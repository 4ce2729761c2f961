package grpctransport

import (
	"bytes"
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
)

// handleUnary is the handler for the unary method Gossip. Like a generated handler, it must decode the request and
// call the interceptor itself.
func (t *Transport) handleUnary(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	in := &frame{Message: requestType}
	if !grpc.EnableTracing {
		defer in.Reset()
	}
	if err := decode(in); err != nil {
		return nil, err
	}
	if intercept == nil {
		return t.exchange(ctx, in)
	}
	info := &grpc.UnaryServerInfo{Server: t, FullMethod: gossipgrpc.Gossip_Gossip_FullMethodName}
	return intercept(ctx, in, info, t.exchange)
}

// exchange presents a unary call to the node as a link. The link delivers the request, and the first frame sent on
// it becomes the response. The request is normally a *frame, but an interceptor may have replaced it with another
// message.
func (t *Transport) exchange(ctx context.Context, in any) (any, error) {
	var request []byte
	if f, ok := in.(*frame); ok {
		request = bytes.Clone(f.bytes)
	} else if m, ok := in.(proto.Message); ok {
		var err error
		if request, err = proto.Marshal(m); err != nil {
			return nil, err
		}
	} else {
		return nil, status.Errorf(codes.Internal, "request of type %T", in)
	}
	if size := len(request); size > t.opts.MaxFrame {
		return nil, status.Errorf(codes.ResourceExhausted, "frame of %d bytes, the limit is %d", size, t.opts.MaxFrame)
	}
	l := t.newLink(requestType, responseType)
	c := &call{link: l, request: request, response: make(chan []byte, 1)}
	err := t.serve(ctx, l, c)
	select {
	case response := <-c.response:
		out := &frame{Message: responseType}
		out.set(response)
		return out, nil
	default:
	}
	if err == nil {
		err = errNoResponse
	}
	return nil, err
}

// errNoResponse is the status of a unary call whose link the node closed without responding.
var errNoResponse = status.Error(codes.InvalidArgument, "no answer: the request is malformed, or the node has no time for it")

// call adapts a unary RPC to the stream interface. Sending the response closes the link.
type call struct {
	link     *link
	request  []byte // the encoded request; only RecvMsg uses this field and the next
	taken    bool
	response chan []byte // has capacity 1
}

var _ stream = (*call)(nil)

// RecvMsg returns the request on the first call. Later calls block until the link closes.
func (c *call) RecvMsg(m any) error {
	if !c.taken {
		c.taken = true
		m.(*frame).set(c.request)
		return nil
	}
	<-c.link.done
	return io.EOF
}

// SendMsg delivers the response and closes the link. Only the first message is delivered.
func (c *call) SendMsg(m any) error {
	select {
	case c.response <- m.(*frame).bytes:
		c.link.terminate(io.EOF)
		return nil
	default:
		return io.EOF
	}
}
