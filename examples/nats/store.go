package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/grapevine-go/grapevine/storage"
	"github.com/redis/go-redis/v9"
)

// Store is a [storage.Store] on Redis. It is safe for concurrent use.
//
// A write is durable only if Redis runs with "appendonly yes", "appendfsync always" and "maxmemory-policy noeviction".
// Redis replicates asynchronously, so a failover can lose acknowledged writes even then.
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
// its own, but nodes may share a client. The client must read from the primary, and should have a read timeout, as it
// does by default. The caller closes the client after the node has stopped.
func NewStore(client redis.Cmdable, hash string) *Store {
	return &Store{client: client, hash: hash, turn: make(chan struct{}, 1)}
}

// Get returns the value of key.
func (s *Store) Get(ctx context.Context, key string) ([]byte, error) {
	value, err := await(ctx, func() ([]byte, error) { return s.client.HGet(ctx, s.hash, "value:"+key).Bytes() })
	if errors.Is(err, redis.Nil) { // only this reply means that the key is missing, unlike an outage or LOADING
		err = storage.ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("get %q from the Redis hash %q: %w", key, s.hash, err)
	}
	return value, nil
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
		version, err := await(ctx, func() (string, error) {
			return s.client.Eval(ctx, writeScript, []string{s.hash}, args...).Text()
		})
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
