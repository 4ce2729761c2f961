package main

import (
	"bufio"
	"context"
	"crypto/rand"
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
// The whole store is one hash, and so lies in one slot of a Redis Cluster. The hash has a field "value:KEY" for each key,
// and a field "version" that every write replaces. A write takes effect only if it names the current version. That keeps a
// request that was canceled, but is still on its way, from undoing a later write. Because all keys share the version, a
// deleted key needs no tombstone.
type Store struct {
	client redis.Cmdable
	hash   string

	// turn is a lock for which a writer can stop waiting. Without it, concurrent writes would invalidate each other's
	// version, and a large one might never succeed.
	turn    chan struct{}
	version string // the last version that Redis has reported; guarded by turn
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
	return &Store{client: client, hash: hash, turn: make(chan struct{}, 1)}
}

// noField is a field that the hash never has. Deleting it changes nothing, but is a write, which only a primary accepts.
const noField = "none"

// readScript returns the field ARGV[1] of the hash, but fails on a replica. A replica would answer a plain HGET with what may
// be an old value. A node that restarts would take that value for its state, and later overwrite the newer one on the primary.
const readScript = `
redis.call('HDEL', KEYS[1], '` + noField + `')
return redis.call('HGET', KEYS[1], ARGV[1])`

// Get returns the value of key.
func (s *Store) Get(ctx context.Context, key string) ([]byte, error) {
	value, err := s.eval(ctx, readScript, "value:"+key)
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
	// The conversion copies value, because the request may outlive the call.
	if err := s.write(ctx, "HSET", "value:"+key, string(value)); err != nil {
		return fmt.Errorf("put %q in the Redis hash %q: %w", key, s.hash, err)
	}
	return nil
}

// Delete removes key.
func (s *Store) Delete(ctx context.Context, key string) error {
	if err := s.write(ctx, "HDEL", "value:"+key); err != nil {
		return fmt.Errorf("delete %q from the Redis hash %q: %w", key, s.hash, err)
	}
	return nil
}

// writeScript runs the command ARGV[3...] on the hash if its version is ARGV[1], and then sets the
// version to ARGV[2]. It returns the version that the hash has afterward.
const writeScript = `
local version = redis.call('HGET', KEYS[1], 'version') or ''
if version ~= ARGV[1] then return version end
redis.call(ARGV[3], KEYS[1], unpack(ARGV, 4))
redis.call('HSET', KEYS[1], 'version', ARGV[2])
return ARGV[2]`

// write runs a command on the hash, such that it cannot take effect after a later write.
func (s *Store) write(ctx context.Context, command ...any) error {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		next := rand.Text() // unlike a counter, never repeats after Redis has lost data
		args := append([]any{s.version, next}, command...)
		version, err := s.eval(ctx, writeScript, args...)
		if err != nil {
			return err
		}
		s.version = version
		if version == next { // also if the client has sent the request twice
			return nil
		}
		// An earlier process or a failed write has changed the version.
	}
}

// eval runs a script on the hash.
func (s *Store) eval(ctx context.Context, script string, args ...any) (string, error) {
	return await(ctx, func() (string, error) {
		result, err := s.client.Eval(ctx, script, []string{s.hash}, args...).Text()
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
//
// Do not pass the whole loop of write to await: an abandoned loop would learn the new version, and undo a later write.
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
