//go:build unix

package main

// In these tests, a primary of PostgreSQL becomes read-only, as a managed one does when its disk is nearly full.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/jackc/pgx/v5/pgxpool"
)

func (s *server) makeReadOnly(t testing.TB) { s.set(t, "default_transaction_read_only", "on") }

// TestClusterOnReadOnlyPrimary checks that the running nodes keep their connections, and that a new node joins. Its URL has the
// parameter that the README recommends for a pool, and lists a standby on each side of the primary.
func TestClusterOnReadOnlyPrimary(t *testing.T) {
	if testing.Short() {
		t.Skip("the test starts a cluster and two servers")
	}
	t.Parallel()
	s := startServer(t, kindPostgres)
	standby := startReplica(t, s)
	b, err := parseBackend(kindPostgres.url(standby.addr+","+s.addr+","+standby.addr)+"&target_session_attrs=read-write", cluster)
	check(t, err)
	g, log := newGroup(t, b.broker)
	start := func(name string) (node, error) { return g.startNode(patient(t), name) }
	nodes := startTogether(t, []string{"a", "b"}, start)

	s.makeReadOnly(t)
	nodes = append(nodes, startTogether(t, []string{"c"}, start)...)
	for round := range 4 { // the nodes look for another primary meanwhile
		greeting := fmt.Sprint("round ", round)
		check(t, greet(patient(t), nodes, greeting, nil))
		check(t, agree(patient(t), nodes, greeting))
		time.Sleep(time.Second)
	}
	if strings.Contains(log.String(), "read-only") {
		t.Error("a node has left the only primary")
	}
}

// awaitDeparture publishes until the adapter gives up its read-only server.
func awaitDeparture(t *testing.T, conn msgtransport.Conn) {
	t.Helper()
	eventually(t, func() error {
		if err := conn.Publish("node", []byte("ping")); !strings.Contains(fmt.Sprint(err), "another one is the primary") {
			return fmt.Errorf("Publish = %v, want an error that says that another server is the primary", err)
		}
		return nil
	})
}

// TestBrokerLeavesReadOnlyPrimary checks that running nodes follow new ones to another server, even if that one is read-only too.
func TestBrokerLeavesReadOnlyPrimary(t *testing.T) {
	t.Parallel()
	first, second := startServer(t, kindPostgres), startServer(t, kindPostgres)
	first.makeReadOnly(t)
	second.makeReadOnly(t)
	name := newFront(t, first.addr, 0)
	conn := connect(t, kindPostgres.broker(t, name.addr, cluster), "node", discard)
	name.lead(second.addr)
	awaitDeparture(t, conn)

	broker := kindPostgres.broker(t, first.addr+","+second.addr, cluster)
	conn = connect(t, broker, "node", discard) // prefers the last of several read-only hosts
	first.query(t, "ALTER SYSTEM RESET default_transaction_read_only")
	first.query(t, "SELECT pg_reload_conf()")
	awaitDeparture(t, conn)
}

// TestStoreSparesPool checks that failing writes do not close the connections on which the application still reads. With
// target_session_attrs=read-write, the pool could not even open them again.
func TestStoreSparesPool(t *testing.T) {
	t.Parallel()
	s := startServer(t, kindPostgres)
	url := s.url() + "&target_session_attrs=read-write"
	copyable, err := pgxpool.New(t.Context(), url)
	check(t, err)
	defer copyable.Close()
	fixed, err := pgxpool.New2(t.Context(), s.url(), pgxpool.Options{})
	check(t, err)
	defer fixed.Close()
	wantResets := map[*PostgresStore]int64{}
	for pool, want := range map[*pgxpool.Pool]int64{copyable: 0, fixed: 1} {
		store, err := OpenPostgresStore(patient(t), pool, "node")
		check(t, err)
		wantResets[store] = want
	}
	s.makeReadOnly(t)

	for store, want := range wantResets {
		before := store.pool.Stat().NewConnsCount()
		for i := range 20 {
			if set(patient(t), store, fmt.Sprint(i)) == nil {
				t.Fatal("a write has succeeded on a read-only server")
			}
			execSQL(t, store.pool, "SELECT 1")
		}
		if got := store.pool.Stat().NewConnsCount() - before; got != want {
			t.Errorf("during the failed writes, the application's pool has reconnected %d times, want %d", got, want)
		}
	}
}

// TestStoreMovesPool checks that the application's pool follows once the store has found a writable server.
func TestStoreMovesPool(t *testing.T) {
	t.Parallel()
	old, next := startServer(t, kindPostgres), startServer(t, kindPostgres)
	openStore(t, next.addr, "node") // creates the table
	name := newFront(t, old.addr, 0)
	store := openStore(t, name.addr, "node")
	old.makeReadOnly(t)
	if set(patient(t), store, "refused") == nil {
		t.Fatal("a write has succeeded on a read-only server")
	}
	name.lead(next.addr)
	check(t, set(patient(t), store, "accepted"))
	execSQL(t, store.pool, "CREATE TABLE application ()")
}
