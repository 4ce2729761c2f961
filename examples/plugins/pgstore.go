package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/storage"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// PostgresStore is a [storage.Store] on PostgreSQL. It is safe for concurrent use.
//
// All stores of a database share two tables. In grapevine_values, a store has a row for each key. In grapevine_stores, it
// has one row with a version that every write replaces. A write takes effect only if it names the current version, so a
// request that was canceled, but is still on its way, cannot undo a later write. Because all keys of a store share the
// version, a deleted key needs no tombstone.
//
// A write waits for its commit to be flushed, even if synchronous_commit is off. The server must have fsync on, as it does
// by default. A failover to an asynchronous standby can still lose acknowledged writes.
type PostgresStore struct {
	pool *pgxpool.Pool
	name string

	// turn is a lock for which a writer can stop waiting. Without it, concurrent writes would invalidate each other's
	// version, and a large one might never succeed.
	turn    chan struct{}
	version string // the last version that the server has reported; guarded by turn
}

var _ storage.Store = (*PostgresStore)(nil)

// postgresTimeout limits each request. A node sets no deadline, so a connection that has stopped responding would
// otherwise block all later writes.
const postgresTimeout = 10 * time.Second

// createTablesSQL needs the privilege CREATE only if the tables are missing. It takes a lock because IF NOT EXISTS fails
// when two nodes create a table concurrently.
const createTablesSQL = `
DO $$ BEGIN
	IF to_regclass('grapevine_stores') IS NULL OR to_regclass('grapevine_values') IS NULL THEN
		PERFORM pg_advisory_xact_lock(hashtext('grapevine_stores'));
		CREATE TABLE IF NOT EXISTS grapevine_stores (store text PRIMARY KEY, version text NOT NULL);
		CREATE TABLE IF NOT EXISTS grapevine_values (store text, key bytea, value bytea NOT NULL, PRIMARY KEY (store, key));
	END IF;
END $$`

// OpenPostgresStore returns the store with the given name, such as "shop/node-1", and creates the tables if necessary.
// Each node needs a name of its own, but nodes may share a pool. The pool must connect to the primary. The caller closes
// the pool after the node has stopped.
//
// PostgreSQL's index limits the name and a key to about 2,700 bytes together.
func OpenPostgresStore(ctx context.Context, pool *pgxpool.Pool, name string) (*PostgresStore, error) {
	s := &PostgresStore{pool: pool, name: name, turn: make(chan struct{}, 1)}
	var batch pgx.Batch
	batch.Queue(createTablesSQL)
	if err := s.send(ctx, &batch); err != nil {
		return nil, fmt.Errorf("open the PostgreSQL store %q: %w", name, err)
	}
	return s, nil
}

// Get returns the value of key.
func (s *PostgresStore) Get(ctx context.Context, key string) ([]byte, error) {
	var value []byte
	var batch pgx.Batch
	query := batch.Queue(`SELECT value FROM grapevine_values WHERE store = $1 AND key = $2`, s.name, []byte(key))
	query.QueryRow(func(row pgx.Row) error {
		if err := row.Scan(&value); !errors.Is(err, pgx.ErrNoRows) {
			return err
		}
		return nil // an error would make pgx discard the prepared statement
	})
	err := s.send(ctx, &batch)
	if err == nil && value == nil { // an empty value is not nil
		err = storage.ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("get %q from the PostgreSQL store %q: %w", key, s.name, err)
	}
	return value, nil
}

// Put sets the value of key.
func (s *PostgresStore) Put(ctx context.Context, key string, value []byte) error {
	if value == nil {
		value = []byte{} // pgx would send NULL
	}
	if err := s.write(ctx, putSQL, []byte(key), value); err != nil {
		return fmt.Errorf("put %q in the PostgreSQL store %q: %w", key, s.name, err)
	}
	return nil
}

// Delete removes key.
func (s *PostgresStore) Delete(ctx context.Context, key string) error {
	if err := s.write(ctx, deleteSQL, []byte(key)); err != nil {
		return fmt.Errorf("delete %q from the PostgreSQL store %q: %w", key, s.name, err)
	}
	return nil
}

// Each write is one statement, so that no lock is held during a round trip. The statement replaces the version of store $1
// with $3 if that version is $2, or if the store is new. Only then does it change the key $4. It returns the version that
// the store has afterward.
const (
	advanceSQL = `
WITH advanced AS (
	INSERT INTO grapevine_stores AS s (store, version) VALUES ($1, $3)
	ON CONFLICT (store) DO UPDATE SET version = CASE WHEN s.version = $2 THEN $3 ELSE s.version END
	RETURNING version
)`
	putSQL = advanceSQL + `, changed AS (
	INSERT INTO grapevine_values (store, key, value) SELECT $1, $4, $5 FROM advanced WHERE version = $3
	ON CONFLICT (store, key) DO UPDATE SET value = excluded.value
)
SELECT version FROM advanced`
	deleteSQL = advanceSQL + `, changed AS (
	DELETE FROM grapevine_values USING advanced WHERE store = $1 AND key = $4 AND version = $3
)
SELECT version FROM advanced`
)

// durableSQL makes the current transaction wait for its commit to be flushed. All settings other than "off" already do.
const durableSQL = `SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'`

// write runs putSQL or deleteSQL, such that it cannot take effect after a later write. The arguments begin with $4.
func (s *PostgresStore) write(ctx context.Context, statement string, args ...any) error {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		next := rand.Text() // unlike a counter, never repeats after the database has lost data
		var batch pgx.Batch
		batch.Queue(durableSQL)
		query := batch.Queue(statement, append([]any{s.name, s.version, next}, args...)...)
		var version string
		query.QueryRow(func(row pgx.Row) error { return row.Scan(&version) })
		if err := s.send(ctx, &batch); err != nil {
			return err
		}
		s.version = version
		if version == next {
			return nil
		}
		// An earlier process or a failed write has changed the version.
	}
}

// send runs the statements of batch as one transaction.
func (s *PostgresStore) send(ctx context.Context, batch *pgx.Batch) error {
	request, cancel := context.WithTimeout(ctx, postgresTimeout)
	defer cancel()
	err := s.pool.SendBatch(request, batch).Close()
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case request.Err() != nil:
		return fmt.Errorf("no response within %v", postgresTimeout)
	}
	return err
}
