package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	seedTTL         = 30 * time.Second // how long the address of a dead node remains
	refreshInterval = seedTTL / 3
	requestTimeout  = 5 * time.Second  // for one round trip
	leaveAfter      = 10 * time.Second // how long JetStream may be unavailable on one server; outlasts most elections
	maxStreamBytes  = 1 << 20          // about 10,000 addresses; beyond that, the stream keeps those that were refreshed last
	maxAddrLength   = 512              // in bytes; the broker closes a connection that uses a very long subject
)

// errCodeNotClustered is the code with which a server that is not part of a cluster refuses more than one replica.
const errCodeNotClustered jetstream.ErrorCode = 10074

// errResolverURL replaces the errors that would quote a URL, which may contain a password.
var errResolverURL = errors.New("want URLs of the form nats://[USER:PASSWORD@]HOST:PORT, with special characters escaped")

// Resolver is a [resolver.Watcher] that lists the addresses that nodes have registered with a NATS broker. The broker needs
// JetStream. A Resolver works with any transport, and is safe for concurrent use.
//
// Each address is an empty message on the subject "grapevine.CLUSTER.seed.ADDRESS", in base64, in the stream
// "grapevine-CLUSTER". Messages expire, so every node keeps publishing its own, which also refills a broker that has lost
// its state. A key-value bucket would work too, but listing its keys takes a consumer, whereas one request lists the
// subjects of a stream.
//
// Nodes dial whatever is registered, so restrict the subjects and the stream with the broker's accounts or permissions.
type Resolver struct {
	conn    *nats.Conn
	js      jetstream.JetStream
	stream  string
	prefix  string // "grapevine.CLUSTER.seed."
	changes string // the subject on which nodes say that they have changed the stream
	wg      sync.WaitGroup

	// The client reports errors to handlers, whereas a request only times out or finds no connection. These fields keep the
	// errors for explain. They are reset by each reconnection.
	mu            sync.Mutex
	serverErr     error     // the last reason that a server has given; also reset by a request that succeeds
	networkErr    error     // the last failure to reach a server, which must not hide the reason of another server
	unavailableAt time.Time // since when JetStream has been unavailable on this connection, or zero
}

var _ resolver.Watcher = (*Resolver)(nil)

// OpenResolver connects to the broker at urls, which is one URL or a list separated by commas, and must not be empty.
// The options supply credentials, TLS and the like. Errors do not quote the passwords in urls.
//
// The resolver reconnects without limit, and waits for each server for [nats.Timeout], which is two seconds by default. It also
// leaves a server on which JetStream stays unavailable. With several URLs, the timeout also limits the lookup of each name, unless the
// options have a custom dialer. Give such a dialer the names with [nats.SkipHostLookup], and let it limit the lookups.
//
// The resolver owns its connection, because it needs other settings than the defaults of the NATS client.
func OpenResolver(urls, cluster string, options ...nats.Option) (*Resolver, error) {
	if cluster == "" || len(cluster) > 64 || strings.ContainsAny(cluster, ".*>/\\ \t\r\n") {
		return nil, fmt.Errorf("open a resolver for cluster %q: want a name of 1 to 64 bytes that is valid for a NATS stream", cluster)
	}
	servers, err := parseResolverURLs(urls)
	if err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", err)
	}
	r := &Resolver{
		stream:  "grapevine-" + cluster,
		prefix:  "grapevine." + cluster + ".seed.",
		changes: "grapevine." + cluster + ".seeds",
	}
	defaults := []nats.Option{
		nats.ReconnectWait(500 * time.Millisecond),
		nats.PingInterval(5 * time.Second), // replaces a dead connection after 15 seconds instead of six minutes
		nats.FlusherTimeout(requestTimeout),
	}
	required := []nats.Option{
		nats.MaxReconnects(-1),      // the default gives up for good after 60 attempts
		nats.IgnoreAuthErrorAbort(), // the default gives up for good when a server rejects the credentials twice
		nats.ReconnectBufSize(-1),   // the default would hold requests during an outage instead of failing them
	}
	if len(servers) > 1 {
		required = append(required, limitLookups)
	}
	options = slices.Concat(defaults, options, required)
	if r.conn, err = nats.Connect(urls, append(options, r.addHandlers)...); err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", cmp.Or(diagnoseServers(servers, options), err))
	}
	if r.js, err = jetstream.New(r.conn); err != nil {
		r.conn.Close()
		return nil, fmt.Errorf("open JetStream: %w", err)
	}
	return r, nil
}

// parseResolverURLs parses a list of URLs. It rejects a list without a host, for which the client would choose localhost. It also
// rejects each URL in which an unescaped character makes part of a password look like a host or a port, because the error of a
// dial would quote that part.
func parseResolverURLs(list string) (servers []*url.URL, err error) {
	scheme := "nats"
	for i, text := range strings.Split(list, ",") {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		if !strings.Contains(text, "://") {
			if i > 0 && strings.Contains(text, "@") { // the preceding comma may be part of the password
				return nil, errResolverURL
			}
			text = scheme + "://" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" {
			return nil, errResolverURL
		}
		isCutShort := strings.Contains(u.Path+u.RawQuery+u.Fragment, "@")                     // by '/', '?' or '#' in the password
		lacksAtSign := strings.Contains(u.Hostname(), ":") && !strings.HasPrefix(u.Host, "[") // as in USER:PASSWORD:HOST:PORT
		if isCutShort || lacksAtSign {
			return nil, errResolverURL
		}
		servers = append(servers, u)
		scheme = u.Scheme
	}
	if len(servers) == 0 {
		return nil, fmt.Errorf("the URL is empty; %w", errResolverURL)
	}
	return servers, nil
}

// limitLookups is a [nats.Option] that replaces the client's lookups of names, which have no timeout. A name server that does not
// respond would otherwise hold up the remaining servers.
func limitLookups(o *nats.Options) error {
	if o.CustomDialer != nil || o.SkipHostLookup {
		return nil
	}
	d := lookupDialer{Dialer: *cmp.Or(o.Dialer, new(net.Dialer)), shuffles: !o.NoRandomize}
	d.Timeout = cmp.Or(d.Timeout, o.Timeout, nats.DefaultTimeout)
	if o.AllowMultipathTCP != nil {
		d.SetMultipathTCP(*o.AllowMultipathTCP)
	}
	o.CustomDialer, o.SkipHostLookup = d, true
	return nil
}

// A lookupDialer divides its timeout among the addresses of a name, as the client does. A [net.Dialer] alone would spend all
// of two seconds on a first address that does not respond.
type lookupDialer struct {
	net.Dialer
	shuffles bool
}

func (d lookupDialer) Dial(network, address string) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), d.Timeout)
	defer cancel()
	host, port, _ := net.SplitHostPort(address)
	ips, err := cmp.Or(d.Resolver, net.DefaultResolver).LookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	if d.shuffles {
		rand.Shuffle(len(ips), func(i, j int) { ips[i], ips[j] = ips[j], ips[i] })
	}
	d.Timeout /= time.Duration(len(ips))
	for _, ip := range ips {
		if conn, err = d.Dialer.Dial(network, net.JoinHostPort(ip, port)); err == nil {
			break
		}
	}
	return conn, err
}

// diagnoseServers tries each server of a list alone, and returns their errors. The client reports only the last error, so a
// server that is down would hide that the others reject the password.
func diagnoseServers(servers []*url.URL, options []nats.Option) error {
	if len(servers) == 1 {
		return nil
	}
	// As in nats.Connect, one URL that asks for TLS requires it of all servers.
	if slices.ContainsFunc(servers, func(u *url.URL) bool { return u.Scheme == "tls" || u.Scheme == "wss" }) {
		options = append(slices.Clip(options), nats.Secure())
	}
	var errs []error
	for _, server := range servers {
		if conn, err := nats.Connect(server.String(), options...); err != nil {
			errs = append(errs, fmt.Errorf("server %s: %w", server.Host, err))
		} else {
			conn.Close()
		}
	}
	return errors.Join(errs...)
}

// addHandlers is a [nats.Option] that records the client's errors, and then calls the handlers that earlier options have set.
func (r *Resolver) addHandlers(o *nats.Options) error {
	caller := *o
	o.AsyncErrorCB = func(conn *nats.Conn, sub *nats.Subscription, err error) {
		r.record(err)
		if caller.AsyncErrorCB != nil {
			caller.AsyncErrorCB(conn, sub, err)
		}
	}
	o.DisconnectedErrCB = func(conn *nats.Conn, err error) {
		if err != nil {
			r.record(err)
		}
		if caller.DisconnectedErrCB != nil {
			caller.DisconnectedErrCB(conn, err)
		} else if caller.DisconnectedCB != nil { // the client calls the older handler only in place of the newer one
			caller.DisconnectedCB(conn)
		}
	}
	o.ReconnectErrCB = func(conn *nats.Conn, err error) {
		r.record(err)
		if caller.ReconnectErrCB != nil {
			caller.ReconnectErrCB(conn, err)
		}
	}
	o.ReconnectedCB = func(conn *nats.Conn) {
		r.mu.Lock()
		r.serverErr, r.networkErr, r.unavailableAt = nil, nil, time.Time{}
		r.mu.Unlock()
		if caller.ReconnectedCB != nil {
			caller.ReconnectedCB(conn)
		}
	}
	return nil
}

// record keeps an error of the client for explain.
func (r *Resolver) record(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if errors.As(err, new(net.Error)) || errors.Is(err, io.EOF) || errors.Is(err, nats.ErrStaleConnection) {
		r.networkErr = err
	} else {
		r.serverErr = err
	}
}

// Close closes the connection. The addresses that have not been withdrawn expire. Close must not run concurrently with Register.
func (r *Resolver) Close() {
	r.conn.Close()
	r.wg.Wait()
}

// Register lists addr until withdraw or Close is called. The context applies only to the call. Register a node before it
// starts, so that of two nodes that start together, at least one finds the other. If withdraw fails, the address expires.
func (r *Resolver) Register(ctx context.Context, addr transport.Addr) (withdraw func() error, err error) {
	text, err := addr.MarshalText()
	if err != nil {
		return nil, fmt.Errorf("register %q: %w", addr, err)
	}
	if len(text) == 0 || len(text) > maxAddrLength {
		return nil, fmt.Errorf("register %q: want an address of 1 to %d bytes", addr, maxAddrLength)
	}
	subject := r.prefix + base64.RawURLEncoding.EncodeToString(text)
	if err := r.addFirst(ctx, subject); err != nil {
		return nil, fmt.Errorf("register %s in stream %s: %w", text, r.stream, r.explain(err))
	}

	// Withdrawing does not cancel a refresh in progress, which could then overtake the removal.
	background := context.WithoutCancel(ctx)
	registered, stop := context.WithCancel(background)
	stopped := make(chan struct{})
	r.wg.Go(func() {
		defer close(stopped)
		r.repeat(registered, func(resumed bool) error { return r.add(background, subject, resumed) })
	})
	return func() error {
		stop()
		<-stopped
		if err := r.remove(background, subject); err != nil {
			return fmt.Errorf("withdraw %s from stream %s: %w", text, r.stream, r.explain(err))
		}
		return nil
	}, nil
}

// addFirst stores a new address. It makes several attempts, because a cluster of brokers ignores requests while it elects
// the leader of the stream, as when the first nodes start together.
func (r *Resolver) addFirst(ctx context.Context, subject string) (err error) {
	for range 3 {
		err = r.add(ctx, subject, true)
		isUnanswered := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, jetstream.ErrNoStreamResponse)
		if !isUnanswered {
			break
		}
		if errors.Is(r.conn.LastError(), nats.ErrPermissionViolation) { // a denied request has no answer either
			break
		}
	}
	return err
}

// add stores or refreshes an address. It tells the watchers only if the address may be new, because each of them reacts
// with a lookup.
func (r *Resolver) add(ctx context.Context, subject string, mayBeNew bool) (err error) {
	defer func() { r.observe(err) }()
	if mayBeNew {
		if err := r.ensureStream(ctx); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if _, err := r.js.Publish(ctx, subject, nil); err != nil {
		return err
	}
	if !mayBeNew {
		return nil
	}
	return r.conn.Publish(r.changes, nil)
}

// ensureStream creates the stream if it is missing. An operator may create it instead, and deny that to the nodes.
func (r *Resolver) ensureStream(ctx context.Context) error {
	_, err := r.findStream(ctx)
	if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}

	// The stream keeps the number of replicas that it is created with. A cluster may refuse three only because a server is
	// down at the moment, so falling back to one there would make all later starts depend on a single server.
	err = r.createStream(ctx, 3)
	refusal, isRefused := errors.AsType[*jetstream.APIError](err)
	switch {
	case !isRefused:
		return err
	case refusal.ErrorCode == errCodeNotClustered:
		return r.createStream(ctx, 1)
	default:
		return fmt.Errorf("create the stream with three replicas: %w; start at least three servers, or create the stream yourself", err)
	}
}

func (r *Resolver) findStream(ctx context.Context) (jetstream.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return r.js.Stream(ctx, r.stream)
}

// createStream succeeds if another node has just created the stream.
func (r *Resolver) createStream(ctx context.Context, replicas int) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := r.js.CreateStream(ctx, jetstream.StreamConfig{
		Name:              r.stream,
		Subjects:          []string{r.prefix + "*"},
		MaxAge:            seedTTL,
		MaxBytes:          maxStreamBytes,
		MaxMsgsPerSubject: 1,
		Replicas:          replicas,
	})
	if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return nil
	}
	return err
}

func (r *Resolver) remove(ctx context.Context, subject string) (err error) {
	defer func() { r.observe(err) }()
	stream, err := r.findStream(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := stream.Purge(ctx, jetstream.WithPurgeSubject(subject)); err != nil {
		return err
	}
	return r.conn.Publish(r.changes, nil)
}

// Resolve returns the registered addresses. It fails until the first Register has created the stream.
func (r *Resolver) Resolve(ctx context.Context) ([]transport.Addr, error) {
	// The NATS client ignores the context while it reconnects or the broker stalls, so the lookup has a goroutine of its own.
	var addrs []transport.Addr
	done := make(chan error, 1)
	go func() {
		var err error
		addrs, err = r.list(ctx)
		r.observe(err)
		done <- r.explain(err)
	}()

	var err error
	select {
	case err = <-done:
		if err == nil {
			return addrs, nil
		}
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return nil, fmt.Errorf("list the addresses in stream %s: %w", r.stream, err)
}

// list returns the addresses in a stable order, and skips the subjects that hold none.
func (r *Resolver) list(ctx context.Context) ([]transport.Addr, error) {
	stream, err := r.findStream(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(r.prefix+"*"))
	if err != nil {
		return nil, err
	}

	var addrs []transport.Addr
	for _, subject := range slices.Sorted(maps.Keys(info.State.Subjects)) {
		text, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(subject, r.prefix))
		if err != nil || len(text) > maxAddrLength {
			continue
		}
		if addr, err := transport.ParseAddr(string(text)); err == nil {
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// Watch calls changed when a node registers or withdraws an address, within ten seconds when an address expires, and
// during and after an outage of the broker. It outlasts the outage, so that the node need not wait for its backoff to end.
func (r *Resolver) Watch(ctx context.Context, changed func()) error {
	sub, err := r.conn.Subscribe(r.changes, func(*nats.Msg) { changed() })
	if err != nil {
		return fmt.Errorf("watch stream %s: %w", r.stream, err)
	}
	defer sub.Unsubscribe()

	// No message says that an address has expired, and NATS may drop any message, so Watch also polls.
	var last []transport.Addr
	var lastFailure string
	err = r.repeat(ctx, func(resumed bool) error {
		addrs, err := r.Resolve(ctx)
		if err != nil {
			// The node logs only the errors of its own lookups, and limits their rate. So ask for one lookup for each new error.
			if ctx.Err() == nil && err.Error() != lastFailure {
				changed()
			}
			lastFailure = err.Error()
			return err
		}
		if resumed || !slices.Equal(addrs, last) {
			changed()
		}
		last, lastFailure = addrs, ""
		return nil
	})
	return fmt.Errorf("watch stream %s: %w", r.stream, err)
}

// repeat calls f immediately, after every reconnection and every refreshInterval, and with backoff while f fails. The
// argument of f is false if the previous call has succeeded on the same connection. Repeat returns an error when ctx is done
// or the connection is closed.
func (r *Resolver) repeat(ctx context.Context, f func(resumed bool) error) error {
	statuses := r.conn.StatusChanged(nats.CONNECTED, nats.CLOSED)
	defer r.conn.RemoveStatusListener(statuses)

	const firstBackoff = 100 * time.Millisecond
	backoff := firstBackoff
	resumed := true
	for !r.conn.IsClosed() {
		pause := refreshInterval
		if err := f(resumed); err != nil {
			resumed = true
			pause = backoff
			backoff = min(2*backoff, refreshInterval)
		} else {
			resumed = false
			backoff = firstBackoff
		}

		select {
		case <-time.After(pause):
		case <-statuses:
			resumed = true
			backoff = firstBackoff
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nats.ErrConnectionClosed
}

// observe takes the result of a request, and reconnects if JetStream has been unavailable for leaveAfter.
//
// A server that is cut off from its cluster still answers the client's pings, so the client would stay on it although the other
// servers work. Reconnecting also restores the subscription for replies, which the server cancels for good when it revokes the
// permission.
func (r *Resolver) observe(err error) {
	refusal, isRefused := errors.AsType[*jetstream.APIError](err)
	isUnavailable := isRefused && refusal.Code == 503 || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, nats.ErrNoResponders) || errors.Is(err, jetstream.ErrNoStreamResponse)

	mustLeave := false
	r.mu.Lock()
	switch {
	case err == nil:
		r.serverErr, r.unavailableAt = nil, time.Time{}
	case !isUnavailable:
	case r.unavailableAt.IsZero():
		r.unavailableAt = time.Now()
	case time.Since(r.unavailableAt) >= leaveAfter:
		mustLeave, r.unavailableAt = true, time.Time{}
	}
	r.mu.Unlock()

	if mustLeave && r.conn.IsConnected() {
		r.conn.ForceReconnect() // fails only if the resolver is closed
	}
}

// explain adds the cause to the errors of the NATS client that do not name it.
func (r *Resolver) explain(err error) error {
	r.mu.Lock()
	reason := cmp.Or(r.serverErr, r.networkErr)
	r.mu.Unlock()

	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return errors.New("JetStream does not respond; start nats-server with -js")
	case errors.Is(err, nats.ErrReconnectBufExceeded):
		err = errors.New("no connection to the NATS broker")
	case errors.Is(err, nats.ErrConnectionClosed):
		reason = r.conn.LastError()
	case errors.Is(err, context.DeadlineExceeded): // a denied request has no answer
	default:
		return err
	}
	if reason == nil {
		return err
	}
	return fmt.Errorf("%w: %w", err, reason)
}
