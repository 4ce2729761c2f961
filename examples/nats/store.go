package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/storage"
	"github.com/redis/go-redis/v9"
)

// Store is a [storage.Store] on Redis. It is safe for concurrent use.
//
// A write is durable only if Redis runs with "appendonly yes", "appendfsync always" and "maxmemory-policy noeviction".
// Redis replicates asynchronously, so a failover can lose acknowledged writes even then.
//
// The store follows the primary. A replica rejects all its requests, including reads, with the error READONLY. The client
// then discards the connection, and its next one goes to wherever the address leads by then. So replicas must keep the default
// "replica-read-only yes".
//
// The whole store is one hash, and so lies in one slot of a Redis Cluster. The hash has a field "value:KEY" for each key.
// The store ignores any other field.
type Store struct {
	client redis.Cmdable
	hash   string
}

var _ storage.Store = (*Store)(nil)

// NewStore returns a store in the Redis hash with the given key, such as "grapevine:shop:node-1". Each node needs a hash of
// its own, but nodes may share a client. The client should have a read timeout, as it does by default. The caller closes
// the client after the node has stopped.
//
// A client of Redis Sentinel needs the following options. By default, one timeout of five seconds covers both the question to
// a sentinel and the whole dial. A sentinel that has stopped responding uses up that time, so the client does not ask another.
//
//	redis.NewFailoverClient(&redis.FailoverOptions{
//		MasterName:    name,
//		SentinelAddrs: addrs,
//		Dialer:        (&net.Dialer{Timeout: 2 * time.Second}).DialContext, // for each host; use a tls.Dialer for TLS
//		DialTimeout:   time.Minute,                                         // for all hosts together
//		DialerRetries: 1,
//		MaxRetries:    -1, // the node repeats a call that has failed
//	})
func NewStore(client redis.Cmdable, hash string) *Store {
	return &Store{client: client, hash: hash}
}

// noField is a field that the hash never has. Deleting it changes nothing, but is a write, which only a primary accepts.
const noField = "none"

// valuePrefix begins the name of each field that holds a value.
const valuePrefix = "value:"

// readScript runs the command ARGV[1...] on the hash, but fails on a replica. A replica would answer a plain HGET or HKEYS with
// what may be an old state, and a node that restarts would miss its latest entries.
const readScript = `
redis.call('HDEL', KEYS[1], '` + noField + `')
return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))`

// Get returns the value of key.
func (s *Store) Get(ctx context.Context, key string) ([]byte, error) {
	value, err := send(ctx, s, func() (string, error) {
		return s.client.Eval(ctx, readScript, []string{s.hash}, "HGET", valuePrefix+key).Text()
	})
	if errors.Is(err, redis.Nil) { // only this reply means that the key is missing, unlike an outage or LOADING
		err = storage.ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("get %q from the Redis hash %q: %w", key, s.hash, err)
	}
	return []byte(value), nil
}

// Put sets the value of key.
func (s *Store) Put(ctx context.Context, key string, value []byte) error {
	copied := string(value) // the request may outlive the call
	_, err := send(ctx, s, func() (int64, error) { return s.client.HSet(ctx, s.hash, valuePrefix+key, copied).Result() })
	if err != nil {
		return fmt.Errorf("put %q in the Redis hash %q: %w", key, s.hash, err)
	}
	return nil
}

// Delete removes key.
func (s *Store) Delete(ctx context.Context, key string) error {
	_, err := send(ctx, s, func() (int64, error) { return s.client.HDel(ctx, s.hash, valuePrefix+key).Result() })
	if err != nil {
		return fmt.Errorf("delete %q from the Redis hash %q: %w", key, s.hash, err)
	}
	return nil
}

// List returns the keys that begin with prefix. It reads the names of all fields in one request, during which Redis serves no
// other client, so keep large sets of the application's keys in another hash.
func (s *Store) List(ctx context.Context, prefix string) ([]string, error) {
	fields, err := send(ctx, s, func() ([]string, error) {
		return s.client.Eval(ctx, readScript, []string{s.hash}, "HKEYS").StringSlice()
	})
	if err != nil {
		return nil, fmt.Errorf("list %q in the Redis hash %q: %w", prefix, s.hash, err)
	}
	var keys []string
	for _, field := range fields {
		if key, ok := strings.CutPrefix(field, valuePrefix); ok && strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// send makes one request of s.
func send[T any](ctx context.Context, s *Store, request func() (T, error)) (T, error) {
	return await(ctx, func() (T, error) {
		result, err := request()
		if redis.HasErrorPrefix(err, "MASTERDOWN") {
			// With "replica-serve-stale-data no", a replica that has lost its primary refuses scripts with this error, after which
			// the client keeps the connection. A plain write gets READONLY instead, and so makes the client discard it.
			s.client.HDel(ctx, s.hash, noField)
		}
		if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF) {
			if reason := s.refusal(ctx); reason != "" {
				err = fmt.Errorf("%w; Redis refuses new connections: %s", err, reason)
			}
		}
		return result, err
	})
}

// refusal returns the error with which the server greets a new connection, or "" if it sends no error.
//
// At its limit of clients, Redis sends an error and closes the connection. The client takes that error for the reply of an old
// server to HELLO, continues its handshake, and reports only a broken pipe.
func (s *Store) refusal(ctx context.Context) string {
	client, ok := s.client.(*redis.Client)
	if !ok {
		return ""
	}
	deadline := time.Now().Add(time.Second) // a healthy server says nothing
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	options := client.Options()
	conn, err := options.Dialer(ctx, options.Network, options.Addr)
	if err != nil {
		return ""
	}
	defer conn.Close()
	conn.SetDeadline(deadline)
	line, _ := bufio.NewReader(io.LimitReader(conn, 256)).ReadString('\n')
	if reason, isError := strings.CutPrefix(line, "-"); isError {
		return strings.TrimSpace(reason)
	}
	return ""
}

// await returns the result of one request, or abandons the request when ctx is done. The Redis client does not interrupt a
// request that it has sent, so the goroutine remains until the reply or the client's read timeout.
func await[T any](ctx context.Context, request func() (T, error)) (T, error) {
	var zero T
	if err := ctx.Err(); err != nil {
		return zero, err
	}

	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = request()
		done <- err
	}()

	select {
	case err := <-done:
		if err != nil && ctx.Err() != nil {
			return zero, ctx.Err()
		}
		return result, err
	case <-ctx.Done():
		return zero, ctx.Err()
	}
}
