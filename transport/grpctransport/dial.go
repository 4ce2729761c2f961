package grpctransport

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/transport"
)

// Dial opens a link to the node whose Addr is to, on a new connection. If to has a ServerName, TLS and the
// :authority header use that name, but the connection still goes to the address.
//
// Dial returns as soon as the connection is established. If the peer then refuses the link or has no gossip
// service, the first Recv reports that. If the peer does not respond, Dial times out after 20 seconds.
//
// The values in ctx, such as outgoing metadata, apply to the link, which outlives ctx. A gossip node dials with the
// values of the context passed to its Run method. To add headers, see [Options].DialOptions.
//
// The error wraps ctx.Err() if ctx is done, and transport.ErrClosed if t is closed. Otherwise it wraps the gRPC
// status, which is UNAVAILABLE if the peer is unreachable or the TLS handshake fails. It also wraps the underlying
// error, such as syscall.ECONNREFUSED or a *tls.CertificateVerificationError, and wraps transport.ErrUnauthorized
// if either side rejects the other's certificate.
func (t *Transport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := t.dial(ctx, to, false)
	if t.AllowsPlaintext() && endpoint.AnsweredInPlaintext(err) {
		l, err = t.dial(ctx, to, true)
	}
	if err != nil {
		return nil, endpoint.DialError(to, endpoint.ExplainDial(err, t.opts.TLS, t.opts.DialTLS))
	}
	return l, nil
}

// dial opens a link, without the configured TLS if skipTLS is set.
func (t *Transport) dial(ctx context.Context, to transport.Addr, skipTLS bool) (*link, error) {
	if err := cmp.Or(t.closedErr(), ctx.Err()); err != nil {
		return nil, err
	}
	if to.IsZero() {
		return nil, errors.New("no address")
	}
	target := target(to)
	// Only gRPC and TLS need the server name. Remove it, so that the Dialer gets an Addr that compares equal to the
	// one that the peer advertises.
	to = to.WithServerName("")
	c, err := t.client(to, target, skipTLS)
	if err != nil {
		return nil, err
	}
	streamCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	l := t.newLink(responseType, requestType)
	var untrackKeys atomic.Pointer[func()]
	l.release = func() {
		cancel()
		if untrack := untrackKeys.Load(); untrack != nil {
			(*untrack)()
		}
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
		return nil, c.explainStatus(err)
	}
	// Calling s.Context has a useful side effect: it tells gRPC that the stream will not be retried, so gRPC stops
	// keeping the frames that were sent.
	l.attach(s.Context(), s, to)
	l.peer.Plaintext = skipTLS
	untrack := l.trackKeys(s.Context(), cmp.Or(t.opts.DialTLS, t.opts.TLS))
	untrackKeys.Store(&untrack)
	if l.isDone() {
		untrack() // release may have run too early to do so
	}
	return l, nil
}

// client returns a conn for the given address and gRPC target. It does not connect until it is first used.
func (t *Transport) client(to transport.Addr, target string, skipTLS bool) (*conn, error) {
	creds := t.opts.DialCredentials
	if !skipTLS && (t.opts.TLS != nil || t.opts.DialTLS != nil) {
		creds = credentials.NewTLS(guard.TLS(endpoint.DialTLS(t.opts.TLS, t.opts.DialTLS)))
	}
	c := &conn{plain: creds.Info().SecurityProtocol == "insecure"}
	if creds.Info().SecurityProtocol == "tls" {
		creds = alertCreds{creds, c.recordErr}
	}
	opts := []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			raw, err := t.opts.Dialer(ctx, to)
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
