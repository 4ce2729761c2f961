//go:build unix

package main

// These tests check the figures for PostgreSQL in docs/benchmarks.md.

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// number returns the result of a query.
func (s *server) number(t *testing.T, statement string) float64 {
	t.Helper()
	n, err := strconv.ParseFloat(s.query(t, statement), 64)
	check(t, err)
	return n
}

// TestIdleTransactionIDs starts the nodes as the program does, with their stores.
func TestIdleTransactionIDs(t *testing.T) {
	if testing.Short() {
		t.Skip("the test watches an idle cluster")
	}
	t.Parallel()
	s := startServer(t, kindPostgres)
	nodes := startCluster(t, s, s.addr)
	time.Sleep(20 * time.Second) // until the links are quiet
	const next = "SELECT pg_current_xact_id()"
	start, before := time.Now(), s.number(t, next)
	time.Sleep(40 * time.Second)
	rate := (s.number(t, next) - before) / time.Since(start).Seconds() / float64(len(nodes))
	t.Logf("an idle node uses %.2f transaction IDs a second", rate)
	if rate > 2.2 {
		t.Error("want about 1.7")
	}
}

// transactionsPerMessage returns how many transactions the server runs for a message to one of n inboxes.
func transactionsPerMessage(t *testing.T, s *server, n int) float64 {
	const messages = 200
	count := func() float64 { // a session reports its transactions at the latest when it ends
		s.await(t, "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'", "1")
		return s.number(t, "SELECT xact_commit FROM pg_stat_database WHERE datname = 'postgres'")
	}
	before := count()

	broker := kindPostgres.broker(t, s.addr, cluster)
	received := make(chan struct{}, 1)
	var conns []msgtransport.Conn
	for i := range n {
		conns = append(conns, connect(t, broker, fmt.Sprint("node-", i), func([]byte) { received <- struct{}{} }))
	}
	for range messages {
		check(t, conns[0].Publish("node-1", []byte("message")))
		receive(t, received, "a message")
	}
	for _, conn := range conns {
		check(t, conn.Close())
	}
	return (count() - before) / messages
}

// TestNotifyWakesAllListeners checks that a message costs at most one transaction for each node, besides that of its sender. A listener
// that falls behind reads several messages in one transaction, so a busy machine has lower figures.
func TestNotifyWakesAllListeners(t *testing.T) {
	if testing.Short() {
		t.Skip("the test opens many sessions")
	}
	t.Parallel()
	s := startServer(t, kindPostgres)
	for _, n := range []int{4, 32} {
		got := transactionsPerMessage(t, s, n)
		t.Logf("with %d nodes, a message takes %.1f transactions", n, got)
		if want := float64(n + 3); got > want { // the sessions also run some transactions when they start
			t.Errorf("want at most %.0f", want)
		}
	}
}
