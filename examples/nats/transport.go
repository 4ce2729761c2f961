package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/nats-io/nats.go"
)

// maxBrokerMessage is the size in bytes above which larger messages make msgtransport no faster.
const maxBrokerMessage = 128 << 10

// brokerClusterName matches the names that are safe as one token of a subject.
var brokerClusterName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// errBrokerURL replaces the errors that would quote a URL, which may contain a password.
var errBrokerURL = errors.New("want URLs of the form nats://[USER:PASSWORD@]HOST:PORT, with special characters escaped")

// OpenBroker returns an adapter for [msgtransport.Listen], with which the node NAME receives on the core NATS subject
// "grapevine.CLUSTER.inbox.NAME". It connects once to learn the broker's max_payload, and leaves nothing to close.
//
// The argument urls is one URL or a list separated by commas, and must not be empty. List every server of a clustered broker,
// because the transport reconnects only to those. They must all belong to one cluster: core NATS has no primary, so the adapter
// uses any server that accepts it. Errors do not quote the passwords in urls.
//
// The options supply credentials, TLS and the like. They must not include [nats.NoEcho], because the transport tests its
// connection with messages to itself. [nats.Timeout] limits the wait for each server, and is two seconds by default. Keep it
// short, because the transport allows 30 seconds for the whole list.
func OpenBroker(urls, cluster string, options ...nats.Option) (msgtransport.Broker, error) {
	if !brokerClusterName.MatchString(cluster) {
		return msgtransport.Broker{}, errors.New("want a cluster name of 1 to 64 letters, digits, '-' or '_'")
	}
	servers, err := parseBrokerURLs(urls)
	if err != nil {
		return msgtransport.Broker{}, err
	}
	b := &natsBroker{servers: servers, options: nats.GetDefaultOptions(), prefix: "grapevine." + cluster + ".inbox."}
	b.options.FlusherTimeout = 5 * time.Second // Close waits for a blocked write, by default for a minute
	for _, option := range options {
		if option == nil {
			continue
		}
		if err := option(&b.options); err != nil {
			return msgtransport.Broker{}, err
		}
	}
	// The transport replaces a failed connection itself, whatever the caller's options say.
	b.options.AllowReconnect = false
	b.options.RetryOnFailedConnect = false
	// As in nats.Connect, one URL that asks for TLS requires it of all servers.
	if slices.ContainsFunc(servers, func(u *url.URL) bool { return u.Scheme == "tls" || u.Scheme == "wss" }) {
		b.options.Secure = true
	}

	probe, err := b.connect(context.Background(), func(*nats.Conn) error { return nil })
	if err != nil {
		return msgtransport.Broker{}, err
	}
	defer probe.Close()
	return msgtransport.Broker{Connect: b.subscribe, MaxMessage: int(min(probe.MaxPayload(), maxBrokerMessage))}, nil
}

// parseBrokerURLs parses a list of URLs. It rejects a list without a host, for which the client would choose localhost. It also
// rejects each URL in which an unescaped character makes part of a password look like a host or a port, because the error of a
// dial would quote that part.
func parseBrokerURLs(list string) (servers []*url.URL, err error) {
	scheme := "nats"
	for i, text := range strings.Split(list, ",") {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		if !strings.Contains(text, "://") {
			if i > 0 && strings.Contains(text, "@") { // the preceding comma may be part of the password
				return nil, errBrokerURL
			}
			text = scheme + "://" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" {
			return nil, errBrokerURL
		}
		isCutShort := strings.Contains(u.Path+u.RawQuery+u.Fragment, "@")                     // by '/', '?' or '#' in the password
		lacksAtSign := strings.Contains(u.Hostname(), ":") && !strings.HasPrefix(u.Host, "[") // as in USER:PASSWORD:HOST:PORT
		if isCutShort || lacksAtSign {
			return nil, errBrokerURL
		}
		servers = append(servers, u)
		scheme = u.Scheme
	}
	if len(servers) == 0 {
		return nil, fmt.Errorf("the URL is empty; %w", errBrokerURL)
	}
	return servers, nil
}

// A natsBroker opens connections. It does not change after OpenBroker has returned, so calls of its methods may overlap.
type natsBroker struct {
	servers []*url.URL
	options nats.Options
	prefix  string // "grapevine.CLUSTER.inbox."
}

// subscribe is the Connect function of a [msgtransport.Broker].
func (b *natsBroker) subscribe(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
	c, err := b.connect(ctx, func(conn *nats.Conn) error {
		_, err := conn.Subscribe(b.prefix+inbox, func(m *nats.Msg) { deliver(m.Data) })
		return err
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// connect returns a connection to the first server on which prepare succeeds, or else the errors of all servers.
//
// The client could go through the list itself, but it reports only the last error. A server that is down would then hide that
// the others reject the password.
func (b *natsBroker) connect(ctx context.Context, prepare func(*nats.Conn) error) (natsConn, error) {
	servers := slices.Clone(b.servers)
	if !b.options.NoRandomize { // spreads the nodes, and keeps a dead first server from delaying every attempt
		rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	}

	type result struct {
		conn natsConn
		err  error
	}
	var errs []error
	for i, server := range servers {
		if err := ctx.Err(); err != nil {
			return natsConn{}, err
		}
		// The client takes no context. An abandoned attempt continues until its timeout, and then releases its connection.
		done := make(chan result)
		go func() {
			conn, err := b.connectTo(ctx, server, prepare, i == len(servers)-1)
			select {
			case done <- result{conn, err}:
			case <-ctx.Done():
				if err == nil {
					conn.Close()
				}
			}
		}()
		select {
		case r := <-done:
			if r.err == nil {
				return r.conn, nil
			}
			errs = append(errs, fmt.Errorf("server %s: %w", server.Host, r.err))
		case <-ctx.Done():
			return natsConn{}, ctx.Err()
		}
	}
	return natsConn{}, errors.Join(errs...)
}

// connectTo connects to one server, calls prepare, and waits until the server has processed the resulting requests.
func (b *natsBroker) connectTo(ctx context.Context, server *url.URL, prepare func(*nats.Conn) error, isLast bool) (natsConn, error) {
	if !isLast && !b.options.SkipHostLookup {
		// The client's own lookup has no timeout, so a name server that does not respond would hold up the remaining servers.
		lookup, cancel := context.WithTimeout(ctx, cmp.Or(b.options.Timeout, nats.DefaultTimeout))
		defer cancel()
		if _, err := net.DefaultResolver.LookupHost(lookup, server.Hostname()); os.IsTimeout(err) {
			return natsConn{}, err
		}
	}
	c := natsConn{prefix: b.prefix, host: server.Host, denials: new(sync.Map)}
	c.working, c.fail = context.WithCancelCause(ctx)

	// The client calls these handlers in the order of the events, so the server's reason precedes the EOF that follows it.
	options := b.options
	options.Servers = []string{server.String()}
	options.AsyncErrorCB = func(conn *nats.Conn, sub *nats.Subscription, err error) {
		c.record(err)
		if b.options.AsyncErrorCB != nil {
			b.options.AsyncErrorCB(conn, sub, err)
		}
	}
	options.ClosedCB = func(conn *nats.Conn) {
		c.fail(closeReason(conn))
		if b.options.ClosedCB != nil {
			b.options.ClosedCB(conn)
		}
	}

	var err error
	if c.Conn, err = options.Connect(); err != nil {
		c.fail(err)
		return natsConn{}, err
	}
	// The server denies a subscription asynchronously, and may announce the max_payload of an account after the handshake. Both
	// have arrived after a round trip.
	if err = prepare(c.Conn); err == nil {
		err = c.FlushTimeout(c.Opts.Timeout)
	}
	if err = cmp.Or(c.LastError(), err); err != nil {
		c.Close()
		return natsConn{}, err
	}
	return c, nil
}

// closeReason returns why conn has closed. The client's Publish says only that it has.
func closeReason(conn *nats.Conn) error {
	switch err := conn.LastError(); {
	case err == nil:
		return nats.ErrConnectionClosed
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%w: %w; see the server's log, because it gives no reason when it stops or drops a slow consumer", nats.ErrConnectionClosed, err)
	default:
		return fmt.Errorf("%w: %w", nats.ErrConnectionClosed, err)
	}
}

// A natsConn is a [msgtransport.Conn].
type natsConn struct {
	*nats.Conn
	prefix string // "grapevine.CLUSTER.inbox."
	host   string // of the server, for errors

	working context.Context // canceled with the first error that closes the connection or breaks the subscription
	fail    context.CancelCauseFunc
	denials *sync.Map // for each subject, the server's refusal of a message, until Publish has returned it
}

// record keeps an asynchronous error for Publish. A denied message concerns only one inbox, and must not disturb the links to
// other peers. Any other error, such as a revoked subscription or a slow consumer, calls for a new connection.
func (c natsConn) record(err error) {
	_, rest, isDenial := strings.Cut(err.Error(), `Permissions Violation for Publish to "`)
	if !isDenial {
		c.fail(err)
		return
	}
	subject, _, _ := strings.Cut(rest, `"`)
	c.denials.Store(subject, err)
}

// Publish does not wait for the server, so it returns the errors that have arrived since earlier calls. That is how they reach
// the node's log and status.
func (c natsConn) Publish(inbox string, message []byte) error {
	subject := c.prefix + inbox
	err := c.Conn.Publish(subject, message)
	if errors.Is(err, nats.ErrConnectionClosed) {
		<-c.working.Done() // the handlers are about to record the reason
	}
	if denial, ok := c.denials.LoadAndDelete(subject); ok {
		err = denial.(error)
	}
	if err = cmp.Or(context.Cause(c.working), err); err != nil {
		return fmt.Errorf("server %s: %w", c.host, err)
	}
	return nil
}

func (c natsConn) Close() error {
	c.fail(nats.ErrConnectionClosed)
	c.Conn.Close()
	return nil
}
