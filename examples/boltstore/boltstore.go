// Package boltstore implements [storage.Store] on a go.etcd.io/bbolt database. Start from it if your program already uses
// bbolt, or use it as a template for a store on another database.
package boltstore

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/storage"
	"go.etcd.io/bbolt"
)

// Store is a [storage.Store] backed by a bbolt file. It is safe for concurrent use.
type Store struct {
	db *bbolt.DB
	// turn is a semaphore that admits one call at a time. Calls wait here instead of on bbolt's own lock, because
	// waiting for that lock cannot be interrupted when the context is canceled.
	turn chan struct{}
}

var _ storage.Store = (*Store)(nil)

var bucket = []byte("gossip")

// Open opens the database at path, creating it if necessary. It fails if another process has the file open.
func Open(path string) (*Store, error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Millisecond})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists(bucket)
		return err
	})
	if err != nil {
		db.Close()
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return &Store{db: db, turn: make(chan struct{}, 1)}, nil
}

// Close closes the database. Call it only after the node has stopped.
func (s *Store) Close() error { return s.db.Close() }

// Get implements [storage.Store].
func (s *Store) Get(ctx context.Context, key string) (value []byte, err error) {
	err = s.do(ctx, s.db.View, "get", key, func(b *bbolt.Bucket, k []byte) error {
		stored := b.Get(k)
		if stored == nil {
			return storage.ErrNotFound
		}
		value = bytes.Clone(stored) // The bytes that bbolt returns are valid only during the transaction.
		return nil
	})
	return value, err
}

// Put implements [storage.Store]. bbolt limits keys to 32 KiB.
func (s *Store) Put(ctx context.Context, key string, value []byte) error {
	return s.do(ctx, s.db.Update, "put", key, func(b *bbolt.Bucket, k []byte) error { return b.Put(k, value) })
}

// Delete implements [storage.Store].
func (s *Store) Delete(ctx context.Context, key string) error {
	return s.do(ctx, s.db.Update, "delete", key, func(b *bbolt.Bucket, k []byte) error { return b.Delete(k) })
}

// List implements [storage.Store].
func (s *Store) List(ctx context.Context, prefix string) (keys []string, err error) {
	err = s.do(ctx, s.db.View, "list", prefix, func(b *bbolt.Bucket, start []byte) error {
		c := b.Cursor()
		for k, _ := c.Seek(start); bytes.HasPrefix(k, start); k, _ = c.Next() {
			keys = append(keys, string(k[1:])) // The conversion copies the key, without the prefix that do has added.
		}
		return nil
	})
	return keys, err
}

// do runs f in a transaction, and adds the operation name and the key to any error. It returns early if ctx is
// canceled before the transaction starts.
func (s *Store) do(ctx context.Context, transaction func(func(*bbolt.Tx) error) error, call, key string, f func(b *bbolt.Bucket, k []byte) error) error {
	err := ctx.Err()
	if err == nil {
		select {
		case s.turn <- struct{}{}:
			err = transaction(func(tx *bbolt.Tx) error {
				return f(tx.Bucket(bucket), []byte("/"+key)) // The prefix allows an empty key, which bbolt would reject.
			})
			<-s.turn
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if err != nil {
		return fmt.Errorf("%s %.100q: %w", call, key, err)
	}
	return nil
}
