package grpctransport

import (
	"cmp"
	"context"
	"errors"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
)

// Dial connects to the node whose Addr is to and opens a link to it, over a connection of the link's own.
// Where to has a ServerName, TLS verifies that and the server is asked for it, while the connection goes to
// the address. Dial returns when the connection is up, and does not wait for the peer to accept the link: a
// peer that refuses it, or has no gossip service, shows in the first Recv. Where nobody answers it gives up
// after 20 seconds. What ctx carries, such as outgoing metadata, goes with the link, which outlives ctx.
// A gossip node dials with the values of the ctx of its Run. For headers, see [Options].DialOptions.
//
// An error wraps ctx.Err() if ctx ended, transport.ErrClosed if t is closed, and else the status of gRPC:
// UNAVAILABLE where nobody could be reached, or where TLS did not like who was. Beside the status it wraps
// the error of the Dialer or of the TLS handshake, such as syscall.ECONNREFUSED or a
// *tls.CertificateVerificationError, and transport.ErrUnauthorized where one end does not accept the
// certificate of the other.
func (t *Transport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := t.dial(ctx, to)
	if err != nil {
		return nil, endpoint.DialError(to, endpoint.ExplainDial(err, t.opts.TLS, t.opts.DialTLS))
	}
	return l, nil
}

func (t *Transport) dial(ctx context.Context, to transport.Addr) (*link, error) {
	if err := cmp.Or(t.closedErr(), ctx.Err()); err != nil {
		return nil, err
	}
	if to.IsZero() {
		return nil, errors.New("no address")
	}
	target := target(to)
	to = to.WithServerName("") // That is for gRPC and TLS: the Dialer gets what is equal to the node's address.
	c, err := t.client(to, target)
	if err != nil {
		return nil, err
	}
	streamCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	l := t.newLink(responseType, requestType)
	l.release = func() {
		cancel()
		t.untrack(l)
		go func() {
			defer t.work.Done()
			c.close()
		}()
	}
	if !t.track(l) {
		cancel()
		c.close()
		return nil, t.closedErr()
	}
	stop := context.AfterFunc(ctx, func() { l.terminate(nil) })
	s, err := c.grpc.NewStream(streamCtx, &connectDesc, gossipgrpc.Gossip_Connect_FullMethodName,
		grpc.ForceCodecV2(codec{}), grpc.WaitForReady(false),
		grpc.MaxCallRecvMsgSize(t.opts.MaxFrame), grpc.MaxCallSendMsgSize(t.opts.MaxFrame))
	switch {
	case !stop():
		l.terminate(nil)
		return nil, ctx.Err()
	case l.isDone():
		return nil, t.closedErr()
	case err != nil:
		l.terminate(err)
		return nil, c.explain(err)
	}
	l.attach(s.Context(), s, to) // Context also has gRPC forget what it would need to send frames once more
	return l, nil
}

// client returns a conn to the address to, which gRPC calls target and which connects when it is used.
func (t *Transport) client(to transport.Addr, target string) (*conn, error) {
	creds := t.opts.DialCredentials
	if t.opts.TLS != nil || t.opts.DialTLS != nil {
		creds = credentials.NewTLS(endpoint.DialTLS(t.opts.TLS, t.opts.DialTLS))
	}
	c := &conn{plain: creds.Info().SecurityProtocol == "insecure"}
	if creds.Info().SecurityProtocol == "tls" {
		creds = alertCreds{creds, c.recordErr}
	}
	opts := []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			raw, err := t.opts.Dialer(ctx, to)
			if raw == nil && err == nil {
				err = errors.New("the Dialer returned neither a connection nor an error")
			}
			c.recordErr(err)
			if err != nil {
				return nil, err
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			c.raw = append(c.raw, raw)
			return raw, nil
		}),
		grpc.WithReadBufferSize(readBuffer),
		grpc.WithInitialWindowSize(streamWindow),
		grpc.WithInitialConnWindowSize(connWindow),
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
	}
	var err error
	c.grpc, err = grpc.NewClient(target, append(opts, t.opts.DialOptions...)...)
	return c, err
}
