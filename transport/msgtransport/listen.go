package msgtransport

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// These are the default and the limits of Broker.MaxMessage, in bytes.
const (
	defaultMaxMessage = 32 << 10
	minMaxMessage     = 512
	maxMaxMessage     = 16 << 20
)

// A Broker describes how to reach a message broker. It may be shared by any number of transports.
//
// Choose the broker's cheapest kind of delivery, without acknowledgments or persistence, and let the client buffer nothing while it is
// disconnected. A work queue works too, if its messages expire. If clusters share a broker, put the cluster's name into the subjects.
//
// Do not rely on a client's own list of hosts. Most clients wait for a dead first host far longer than Connect may take, and never try
// the second. With MQTT, let the client ID be empty or depend on the inbox, because a node may have two connections.
//
// If the broker requires acknowledgments, raise the client's prefetch or in-flight limit to 1,000 messages or more. With a limit
// of one, which is the default of some clients, a node receives one message in each round trip. It then falls behind and suspects
// live members. The conformance suite does not find this, because it adds no latency to a broker.
type Broker struct {
	// Connect opens a new connection to the broker, and subscribes to inbox. It is required. The transport calls it again
	// whenever a connection stops working, so turn off the client's own reconnection.
	//
	// The connection must pass every message for inbox to deliver, including those that it has published itself. That
	// function copies the message, does not block, and may be called concurrently and at any time. The subscription may
	// become active shortly after Connect has returned. The broker may still count a connection that has died silently as a
	// subscriber, so subscribe in such a way that a dead connection takes no share of the inbox's messages.
	//
	// For the seed "*", the transport may also connect with the inbox "_any_", which all nodes share. That connection must not end the
	// node's other one. It does not matter whether the broker passes a message to all subscribers of that inbox, or to one.
	//
	// A call may take up to 30 seconds. If the broker has several hosts, give each a timeout of a few seconds, so that a dead
	// one leaves time for the others. Limit the lookup of each name too, and allow for a handshake of many round trips with a distant
	// host. Make the broker drop the connections of a client that has become unreachable, or they may use up its limit.
	//
	// While it is reconnecting, the transport makes further calls beside one that is slow, which get three seconds at first, and keeps
	// the connection that it gets first. So do not let the calls wait for each other.
	//
	// The context has no deadline. It is canceled when the transport gives up the attempt, or just before it calls Close, so
	// it also serves the goroutines of the connection. If Connect returns an error, it must release what it has acquired,
	// because the Conn is ignored. The error appears in the node's log, without the user, password and query of any URL in it.
	// So do the errors of Publish. Nothing else is removed, so an error should not contain a password in any other form.
	Connect func(ctx context.Context, inbox string, deliver func(message []byte)) (Conn, error)

	// MaxMessage is the size in bytes of the largest message that Publish can send, from 512 bytes to 16 MiB. Zero means
	// 32 KiB. It does not limit frames or entries, which the transport splits. A size above 128 KiB is no faster. Every node must
	// be able to receive the largest size that any node has set. Only [Listen] checks that a binary message of this size gets through.
	MaxMessage int
}

// A Conn is a connection to a broker. It may lose, repeat, delay and reorder messages, but must not alter them. A message
// can contain any bytes, so encode it if the broker carries only text.
type Conn interface {
	// Publish sends message to the subscribers of inbox, and may retain or modify it.
	//
	// The transport makes one call at a time, for all peers together. So Publish must not wait for a subscriber, but drop the
	// message if an inbox is full or absent. It may block while the connection is busy. It should not wait for the reply of a
	// distant broker, because the node could then send only one message in each round trip. The node warns if the calls take
	// nearly all the time.
	//
	// After an error, the transport publishes a message to its own inbox, and discards the connection if that fails too.
	// So Publish may return an error for an inbox that does not exist. To get an error of the subscription into the node's
	// log, return it from every later call.
	//
	// The transport publishes to its own inbox at least every 20 seconds. If a server can become a replica that keeps its
	// clients, check its role in those calls and in Connect, and return an error to leave it. After a failover, the messages of
	// such clients still come back to them, but reach no one on the new primary.
	Publish(inbox string, message []byte) error

	// Close releases the connection. The transport calls it once, possibly during Publish, which it should unblock. Its
	// error is ignored, because the connection has often failed already.
	Close() error
}

// Listen connects to the broker, and returns a transport whose address is addr. The network of addr is any name that the
// nodes agree on, such as "mqtt". The rest of addr names the node's inbox. It must be unique among the nodes, and consist of
// 1 to 64 ASCII letters, digits, hyphens and underscores. The name "_any_" is reserved.
//
// Listen returns once a message of b.MaxMessage bytes has come back through the inbox. It fails if the broker is down, so
// that a wrong URL, password or size is noticed at the start. The error then wraps that of Connect or Publish, or ctx.Err().
// If the inbox has kept old messages, Listen discards them for about a minute at most.
// The context applies only to the call. Afterward the transport reconnects without limit until it is closed.
//
// The options may be nil. Their Listener, Dialer and Advertise must not be set.
func Listen(ctx context.Context, addr transport.Addr, b Broker, opts *streamtransport.Options) (*streamtransport.Transport, error) {
	t, err := listen(ctx, addr, b, opts)
	if err != nil {
		return nil, fmt.Errorf("listen for gossip as %q: %w", addr.Network()+":"+redact.URL(addr.String()), err)
	}
	return t, nil
}

func listen(ctx context.Context, addr transport.Addr, b Broker, opts *streamtransport.Options) (*streamtransport.Transport, error) {
	var o streamtransport.Options
	if opts != nil {
		o = *opts
	}
	b.MaxMessage = cmp.Or(b.MaxMessage, defaultMaxMessage)
	if err := checkArguments(addr, b, o); err != nil {
		return nil, err
	}

	addr = addr.WithServerName("")
	e := newEndpoint(addr, b)
	o.Listener, o.Dialer, o.Advertise = e, e.dial, addr
	t, err := streamtransport.Listen("", &o) // checks the other options before the broker is contacted
	if err != nil {
		return nil, cmp.Or(errors.Unwrap(err), err) // without the empty address in its prefix
	}
	if err := e.start(ctx); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// checkArguments returns an error that lists every invalid argument of Listen.
func checkArguments(addr transport.Addr, b Broker, o streamtransport.Options) error {
	var errs []error
	if !isName(addr.String()) {
		errs = append(errs, errBadName)
	} else if addr.String() == lobbyInbox {
		errs = append(errs, errReservedName)
	} else if _, err := addr.MarshalText(); err != nil {
		errs = append(errs, err)
	}
	if b.Connect == nil {
		errs = append(errs, errors.New("Broker.Connect is nil"))
	}
	if b.MaxMessage < minMaxMessage || b.MaxMessage > maxMaxMessage {
		errs = append(errs, fmt.Errorf("Broker.MaxMessage is %d, but must be from %d to %d", b.MaxMessage, minMaxMessage, maxMaxMessage))
	}
	if o.Listener != nil || o.Dialer != nil || !o.Advertise.IsZero() {
		errs = append(errs, errors.New("the options Listener, Dialer and Advertise must not be set, because the broker replaces them"))
	}
	return errors.Join(errs...)
}
