//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// openPool returns a pool for the PostgreSQL server at addr.
func openPool(t testing.TB, addr string) *pgxpool.Pool {
	t.Helper()
	pool, err := pgxpool.New(context.Background(), kindPostgres.url(addr))
	check(t, err)
	t.Cleanup(pool.Close)
	return pool
}

// openStore returns a store with a pool of its own, as a new process would have.
func openStore(t testing.TB, addr, name string) *PostgresStore {
	t.Helper()
	s, err := OpenPostgresStore(patient(t), openPool(t, addr), name)
	check(t, err)
	return s
}

func execSQL(t testing.TB, pool *pgxpool.Pool, statement string, args ...any) {
	t.Helper()
	_, err := pool.Exec(patient(t), statement, args...)
	check(t, err)
}

// TestStore runs the suite with all stores in one database, where each is named after its directory. Each outage and each
// crash kills the server.
func TestStore(t *testing.T) {
	server := startServer(t, kindPostgres)
	open := func(t *testing.T, dir string) storage.Store {
		server.start(t) // an earlier case may have left it down
		return openStore(t, conformance.Proxy(t, server.addr), dir)
	}
	conformance.TestStore(t, conformance.StoreHarness{
		Open: open,
		Reopen: func(t *testing.T, s storage.Store, dir string) storage.Store {
			s.(*PostgresStore).pool.Close()
			return open(t, dir)
		},
		Crash: func(t *testing.T, _ storage.Store, dir, image string) storage.Store {
			server.kill()
			server.start(t)
			// The old store can reconnect, so its rows move out of its reach. The move must survive the next crash.
			pool := openPool(t, server.addr)
			defer pool.Close()
			var move pgx.Batch
			move.Queue("SELECT set_config('synchronous_commit', 'on', true)")
			move.Queue("UPDATE grapevine_values SET store = $2 WHERE store = $1", dir, image)
			check(t, pool.SendBatch(patient(t), &move).Close())
			return open(t, image)
		},
		Second: func(t *testing.T, dir string) (storage.Store, error) {
			return OpenPostgresStore(patient(t), openPool(t, server.addr), dir)
		},
		Waiting: func(t *testing.T, dir string) storage.Store {
			s := open(t, dir)
			tx, err := openPool(t, server.addr).Begin(patient(t))
			check(t, err)
			t.Cleanup(func() { tx.Rollback(context.Background()) })
			_, err = tx.Exec(patient(t), "LOCK TABLE grapevine_values") // blocks reads too
			check(t, err)
			return s
		},
		Failing: func(t *testing.T, dir string) storage.Store {
			s := open(t, dir).(*PostgresStore)
			check(t, s.Put(t.Context(), "key", []byte("value")))
			config := s.pool.Config()
			config.ConnConfig.Password = "revoked"
			rejected, err := pgxpool.NewWithConfig(context.Background(), config)
			check(t, err)
			t.Cleanup(rejected.Close)
			s.pool = rejected
			return s
		},
		Flaky: func(t *testing.T, dir string) (storage.Store, func(bool)) {
			return open(t, dir), server.setFailing(t)
		},
		Timeout: 5 * patience,
	})
}

// testKey is the key of set and wantValue.
const testKey = "test-key"

// set puts value under testKey, or deletes that key if value is empty.
func set(ctx context.Context, s *PostgresStore, value string) error {
	if value == "" {
		return s.Delete(ctx, testKey)
	}
	return s.Put(ctx, testKey, []byte(value))
}

// wantValue checks the value of testKey. An empty want stands for a missing key.
func wantValue(t *testing.T, s *PostgresStore, want string) {
	t.Helper()
	got, err := s.Get(patient(t), testKey)
	if want == "" && errors.Is(err, storage.ErrNotFound) {
		return
	}
	if err != nil || string(got) != want {
		t.Errorf("in store %q, Get = %q, %v, want %q", s.name, got, err, want)
	}
}

func TestDeletedKeysLeaveNothing(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	s := openStore(t, startServer(t, kindPostgres).addr, "node")
	for i := range 20 {
		check(t, s.Put(ctx, fmt.Sprint(i), []byte("value")))
		check(t, s.Delete(ctx, fmt.Sprint(i)))
		check(t, s.Delete(ctx, fmt.Sprint("missing ", i)))
	}
	var rows int
	check(t, s.pool.QueryRow(ctx, "SELECT count(*) FROM grapevine_values").Scan(&rows))
	if rows != 0 {
		t.Errorf("the table has %d rows, want none", rows)
	}
}

// TestOpenConcurrently lets several nodes create the table.
func TestOpenConcurrently(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	pool := openPool(t, startServer(t, kindPostgres).addr)
	for range 10 {
		execSQL(t, pool, "DROP TABLE IF EXISTS grapevine_values")
		var wg sync.WaitGroup
		for i := range 4 {
			wg.Go(func() {
				if _, err := OpenPostgresStore(ctx, pool, fmt.Sprint(i)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	}
}

// TestOpenWithoutCreate checks that a role that may only use the table can open a store once it exists.
func TestOpenWithoutCreate(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	server := startServer(t, kindPostgres)
	admin := openStore(t, server.addr, "admin").pool
	execSQL(t, admin, `CREATE ROLE app LOGIN PASSWORD '`+password+`'; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
		GRANT SELECT, INSERT, UPDATE, DELETE ON grapevine_values TO app`)
	pool, err := pgxpool.New(ctx, strings.Replace(server.url(), "grapevine", "app", 1))
	check(t, err)
	defer pool.Close()
	s, err := OpenPostgresStore(ctx, pool, "node")
	check(t, err)
	check(t, set(ctx, s, "value"))
	check(t, set(ctx, s, ""))
}

// TestStoreReplacesFrozenConnection checks that a write gives up a connection on its own, and succeeds on another.
func TestStoreReplacesFrozenConnection(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for the store's timeout")
	}
	t.Parallel()
	p := startProxy(t, startServer(t, kindPostgres), nil)
	s := openStore(t, p.addr, "node")
	for _, value := range []string{"first", "second"} { // the second freeze hits the detour
		p.freeze()
		eventually(t, func() error { return set(patient(t), s, value) })
		wantValue(t, s, value)
	}
}

// TestStoreDoesNotReadFromStandby checks that a starting node cannot load the entries of a standby that lags behind.
func TestStoreDoesNotReadFromStandby(t *testing.T) {
	t.Parallel()
	primary := startServer(t, kindPostgres)
	s := openStore(t, primary.addr, "node")
	check(t, set(patient(t), s, "stale"))
	standby := startReplica(t, primary)
	standby.follow(t, closedPort(t))
	s.pool.Reset() // startReplica has restarted the primary
	check(t, set(patient(t), s, ""))

	wantValue(t, &PostgresStore{pool: openPool(t, standby.addr+","+primary.addr), name: "node"}, "")
	moved := &PostgresStore{pool: openPool(t, standby.addr+","+primary.addr), name: "node"}
	if keys, err := moved.List(patient(t), ""); len(keys) != 0 || err != nil {
		t.Errorf("List = %q, %v, want no keys", keys, err)
	}
	if _, err := OpenPostgresStore(patient(t), openPool(t, standby.addr), "node"); err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("on a standby, OpenPostgresStore = %v, want an error that says so", err)
	}
}
