// Package websocket is a transport that connects gossip nodes over WebSockets, using github.com/coder/websocket.
// Start from it if your nodes must communicate through something that only carries HTTP, such as:
//
//   - the program's existing HTTP server, on the only open port;
//   - a load balancer or ingress in front of that server;
//   - a forward proxy, such as the one in HTTPS_PROXY.
//
// If nodes can dial each other directly, plain streamtransport is faster and uses less memory.
//
//	t, err := websocket.New("wss://node-1.example/gossip", &websocket.Options{Keys: keys})
//	if err != nil {
//		return err
//	}
//	mux.Handle("/gossip", t)
//	g, err := gossip.New(gossip.Config{Transport: t, ...})
//
// Peer addresses are URLs of the same form. To use one as a seed, parse it with [transport.ParseAddr] and pass the
// result to resolver.Static.
package websocket

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"

	"github.com/coder/websocket"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// Options configures a [Transport]. Keys or AllowPlaintext is required, because an HTTP server is usually public.
type Options struct {
	// Keys authenticates peers, and encrypts the traffic inside the WebSockets, so that proxies cannot read it either.
	Keys *transport.Keyring

	// AllowPlaintext admits every peer that reaches the handler. Set it if you wrap the handler in your own authentication.
	AllowPlaintext bool

	// Client is used to dial peers. If it is nil, http.DefaultClient is used, which honors the HTTPS_PROXY
	// environment variable. To use a different proxy, set Proxy in the client's http.Transport. For "wss" URLs, the
	// proxy only needs to support CONNECT. For "ws" URLs, it must forward WebSocket upgrades, which many proxies do
	// not.
	Client *http.Client

	// Header holds HTTP headers, such as Authorization, to send with every dial. Nodes learn addresses from other
	// members, so any member can cause these headers to be sent to a server of its choice.
	Header http.Header
}

// Transport is a [transport.Transport] whose links are WebSockets. It is also the [http.Handler] that accepts
// incoming links. A handler that wraps it can reject a peer with status 401 or 403.
type Transport struct {
	*streamtransport.Transport
	incoming *listener
}

var (
	_ transport.Refuser = (*Transport)(nil)
	_ http.Handler      = (*Transport)(nil)
)

// New returns a Transport that advertises address, which must have the form "ws://host/path" or "wss://host/path".
// The Transport dials only peers with the same scheme, so that a "wss" node never sends its Header in cleartext.
// Without Options.Keys or Options.AllowPlaintext, the error wraps gossip.ErrConfig.
func New(address string, opts *Options) (*Transport, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "ws" && u.Scheme != "wss" || u.Host == "" || u.User != nil {
		// All members learn the address, so it must have no password. The error does not quote it for the same reason.
		return nil, errors.New("the address is not a URL of the form ws://host/path or wss://host/path; pass any credentials in Options.Header")
	}
	addr, err := transport.ParseAddr(address)
	if err != nil {
		return nil, err
	}
	var o Options
	if opts != nil {
		o = *opts
	}
	var secure *tls.Config
	if o.Keys != nil {
		secure = o.Keys.TLS()
	} else if !o.AllowPlaintext {
		return nil, fmt.Errorf(`%w: anyone who can reach the handler could read and write all entries: make a key with `+
			`"openssl rand -base64 32", and set Options.Keys to the result of transport.NewKeyring`, gossip.ErrConfig)
	}
	l := &listener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
	t, err := streamtransport.Listen("", &streamtransport.Options{
		TLS: secure, AllowPlaintext: o.AllowPlaintext, Listener: l,
		Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			if to.Network() != addr.Network() {
				return nil, fmt.Errorf("this node dials only %s, not %q", addr.Network(), to.Network())
			}
			return o.dial(ctx, to.Network()+":"+to.String())
		},
	})
	return &Transport{Transport: t, incoming: l}, err
}

// dial opens a WebSocket to url. The error wraps transport.ErrUnauthorized if the peer responds with status 401 or
// 403.
func (o *Options) dial(ctx context.Context, url string) (net.Conn, error) {
	ws, resp, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: o.Client, HTTPHeader: o.Header})
	switch {
	case err == nil:
		return newConn(ws), nil
	case resp != nil && (resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden):
		return nil, fmt.Errorf("%w: %w", transport.ErrUnauthorized, err)
	}
	return nil, err
}

// ServeHTTP accepts an incoming link. It rejects cross-origin requests from browsers.
func (t *Transport) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ws, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has already written the error response.
	}
	select {
	case t.incoming.conns <- newConn(ws):
	case <-t.incoming.closed:
		ws.CloseNow()
	}
}

// conn adapts a WebSocket to a byte stream. Each Write sends one message, and a Read may return part of a message.
// Message boundaries therefore carry no meaning, and messages need no size limit.
type conn struct {
	net.Conn
	ws *websocket.Conn
}

// newConn wraps ws in a net.Conn. It uses a background context because the connection must outlive the HTTP request
// or the dial that created it.
func newConn(ws *websocket.Conn) net.Conn {
	return conn{Conn: websocket.NetConn(context.Background(), ws, websocket.MessageBinary), ws: ws}
}

// Close closes the connection without the WebSocket closing handshake, which would block on the peer. It always
// returns nil, because the only possible error is that TLS could not notify a peer that is already gone.
func (c conn) Close() error {
	c.ws.CloseNow()
	return nil
}

// listener is the net.Listener through which ServeHTTP hands accepted WebSockets to streamtransport.
type listener struct {
	addr   transport.Addr
	conns  chan net.Conn
	close  sync.Once
	closed chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Close() error {
	l.close.Do(func() { close(l.closed) })
	return nil
}
