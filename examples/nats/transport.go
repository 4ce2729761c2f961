package main

import (
	"context"
	"errors"
	"net/url"
	"regexp"
	"slices"

	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/nats-io/nats.go"
)

// errBrokerURL replaces the errors that would quote a URL, which may contain a password.
var errBrokerURL = errors.New("want URLs of the form nats://[USER:PASSWORD@]HOST:PORT, with special characters escaped")

// OpenBroker returns an adapter for [msgtransport.Listen], with which the node NAME receives on the core NATS subject
// "grapevine.CLUSTER.inbox.NAME". It connects once to learn the broker's max_payload, and leaves nothing to close.
//
// The argument urls is one URL or a list separated by commas. List every server of a clustered broker, because the transport
// reconnects only to those. Errors do not quote the passwords in urls. The options supply credentials, TLS and the like, and
// must not include [nats.NoEcho], because the transport tests its connection with messages to itself.
func OpenBroker(urls, cluster string, options ...nats.Option) (msgtransport.Broker, error) {
	if !regexp.MustCompile(`^[\w-]{1,64}$`).MatchString(cluster) {
		return msgtransport.Broker{}, errors.New("want a cluster name of 1 to 64 letters, digits, '-' or '_'")
	}
	// The client could mistake part of a password for a host or a port, which the error of a dial would quote. So in each URL,
	// credentials must not contain '/', '?', '#' or ',', and the rest may have only one colon outside of square brackets.
	if !regexp.MustCompile(`^(((^|\s*\w+://)([^/?#,]*@)?)?(\[[^@,]*\])?[^@,:]*:?[^@,:]*(,|$))*$`).MatchString(urls) {
		return msgtransport.Broker{}, errBrokerURL
	}
	// The transport replaces a failed connection itself. The required options come last, so that they override the caller's.
	prefix := nats.CustomInboxPrefix("grapevine." + cluster + ".inbox")
	options = slices.Concat(options, []nats.Option{prefix, nats.NoReconnect(), nats.RetryOnFailedConnect(false)})

	connect := func(_ context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		conn, err := nats.Connect(urls, options...)
		if err != nil {
			return nil, err
		}
		// The broker denies a subscription asynchronously, so the denial shows in LastError after a round trip.
		_, err = conn.Subscribe(conn.Opts.InboxPrefix+"."+inbox, func(m *nats.Msg) { deliver(m.Data) })
		if err := errors.Join(err, conn.Flush(), conn.LastError()); err != nil {
			conn.Close()
			return nil, err
		}
		return natsConn{conn}, nil
	}

	probe, err := nats.Connect(urls, options...)
	if errors.As(err, new(*url.Error)) {
		return msgtransport.Broker{}, errBrokerURL
	} else if err != nil {
		return msgtransport.Broker{}, err
	}
	defer probe.Close()
	err = probe.Flush() // the max_payload of an account may arrive after Connect has returned
	return msgtransport.Broker{Connect: connect, MaxMessage: int(min(probe.MaxPayload(), 128<<10))}, err
}

// A natsConn is a [msgtransport.Conn].
type natsConn struct{ *nats.Conn }

func (c natsConn) Publish(inbox string, message []byte) error {
	return c.Conn.Publish(c.Opts.InboxPrefix+"."+inbox, message)
}

func (c natsConn) Close() error {
	c.Conn.Close()
	return nil
}
