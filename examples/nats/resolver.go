package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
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
	requestTimeout  = 5 * time.Second
	maxStreamBytes  = 1 << 20 // about 10,000 addresses; beyond that, the stream keeps those that were refreshed last
	maxAddrLength   = 512     // in bytes; the broker closes a connection that uses a very long subject
)

// errCodeNotClustered is the code with which a server that is not part of a cluster refuses more than one replica.
const errCodeNotClustered jetstream.ErrorCode = 10074

// errResolverURL replaces the errors that would quote a URL, which may contain a password.
var errResolverURL = errors.New("connect to NATS: want URLs of the form nats://[USER:PASSWORD@]HOST:PORT, with special characters escaped")

// resolverURLs matches a list of URLs in which no password can be mistaken for a host or a port, which the error of a dial
// would quote. In each URL, credentials must not contain '/', '?', '#' or ',', and the rest may have only one colon outside of
// square brackets.
var resolverURLs = regexp.MustCompile(`^(((^|\s*\w+://)([^/?#,]*@)?)?(\[[^@,]*\])?[^@,:]*:?[^@,:]*(,|$))*$`)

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
}

var _ resolver.Watcher = (*Resolver)(nil)

// OpenResolver connects to the broker at urls, which is one URL or a list separated by commas. The options supply
// credentials, TLS and the like. Errors do not quote the passwords in urls.
//
// The resolver owns its connection, because it needs other settings than the defaults of the NATS client.
func OpenResolver(urls, cluster string, options ...nats.Option) (*Resolver, error) {
	if cluster == "" || len(cluster) > 64 || strings.ContainsAny(cluster, ".*>/\\ \t\r\n") {
		return nil, fmt.Errorf("open a resolver for cluster %q: want a name of 1 to 64 bytes that is valid for a NATS stream", cluster)
	}
	if !resolverURLs.MatchString(urls) {
		return nil, errResolverURL
	}
	defaults := []nats.Option{
		nats.ReconnectWait(500 * time.Millisecond),
		nats.PingInterval(5 * time.Second), // replaces a dead connection after 15 seconds instead of six minutes
		nats.FlusherTimeout(requestTimeout),
	}
	required := []nats.Option{
		nats.MaxReconnects(-1), // the default gives up for good after 60 attempts
		nats.IgnoreAuthErrorAbort(),
		nats.ReconnectBufSize(-1), // the default would hold requests during an outage instead of failing them
	}
	conn, err := nats.Connect(urls, slices.Concat(defaults, options, required)...)
	if errors.As(err, new(*url.Error)) {
		return nil, errResolverURL
	}
	if err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", err)
	}
	js, err := jetstream.New(conn)
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("open JetStream: %w", err)
	}
	return &Resolver{
		conn:    conn,
		js:      js,
		stream:  "grapevine-" + cluster,
		prefix:  "grapevine." + cluster + ".seed.",
		changes: "grapevine." + cluster + ".seeds",
	}, nil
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
		return nil, fmt.Errorf("register %s in stream %s: %w", text, r.stream, explain(err))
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
			return fmt.Errorf("withdraw %s from stream %s: %w", text, r.stream, explain(err))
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
		if last := r.conn.LastError(); errors.Is(last, nats.ErrPermissionViolation) { // a denied request has no answer either
			return fmt.Errorf("%w: %w", err, last)
		}
	}
	return err
}

// add stores or refreshes an address. It tells the watchers only if the address may be new, because each of them reacts
// with a lookup.
func (r *Resolver) add(ctx context.Context, subject string, mayBeNew bool) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if mayBeNew {
		if err := r.ensureStream(ctx); err != nil {
			return err
		}
	}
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
	_, err := r.js.Stream(ctx, r.stream)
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

// createStream succeeds if another node has just created the stream.
func (r *Resolver) createStream(ctx context.Context, replicas int) error {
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

func (r *Resolver) remove(ctx context.Context, subject string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	stream, err := r.js.Stream(ctx, r.stream)
	if err != nil {
		return err
	}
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
		done <- err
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
	return nil, fmt.Errorf("list the addresses in stream %s: %w", r.stream, explain(err))
}

// list returns the addresses in a stable order, and skips the subjects that hold none.
func (r *Resolver) list(ctx context.Context) ([]transport.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	stream, err := r.js.Stream(ctx, r.stream)
	if err != nil {
		return nil, err
	}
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
// after an outage of the broker. It outlasts the outage, so that the node need not wait for its backoff to end.
func (r *Resolver) Watch(ctx context.Context, changed func()) error {
	sub, err := r.conn.Subscribe(r.changes, func(*nats.Msg) { changed() })
	if err != nil {
		return fmt.Errorf("watch stream %s: %w", r.stream, err)
	}
	defer sub.Unsubscribe()

	// No message says that an address has expired, and NATS may drop any message, so Watch also polls.
	var last []transport.Addr
	err = r.repeat(ctx, func(resumed bool) error {
		addrs, err := r.Resolve(ctx)
		if err != nil {
			return err // the node's own lookups report it
		}
		if resumed || !slices.Equal(addrs, last) {
			changed()
		}
		last = addrs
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

// explain replaces the errors of the NATS client that do not name their cause.
func explain(err error) error {
	switch {
	case errors.Is(err, nats.ErrReconnectBufExceeded):
		return errors.New("no connection to the NATS broker")
	case errors.Is(err, nats.ErrNoResponders):
		return errors.New("JetStream does not respond; start nats-server with -js")
	}
	return err
}
