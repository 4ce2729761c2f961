//go:build linux

package main

// These tests cut the network between the plugins and PostgreSQL, such that the server never learns that its clients have closed
// their connections.

import (
	"fmt"
	"net"
	"testing"
	"time"
)

// cut makes the open connections of f lose all packets for good. Unlike with silence, the server gets no acknowledgments
// from the kernel either.
func (f *front) cut(t testing.TB) {
	t.Helper()
	f.silence()
	time.Sleep(300 * time.Millisecond) // a retransmission after the cut would tell the server that its client is alive
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, conn := range f.conns {
		far := conn.(*net.TCPConn)
		if far.RemoteAddr().String() == f.target && far.SetKeepAlive(false) == nil { // fails if the connection is closed
			dropPackets(t, far)
		}
	}
}

// startPath starts a server. It returns an address that leads there, and a function that cuts all connections that have been made to
// that address so far. New connections work immediately.
func startPath(t *testing.T) (s *server, addr string, cut func()) {
	if testing.Short() {
		t.Skip("the test waits for the server's keepalive")
	}
	t.Parallel()
	s = startServer(t, kindPostgres)
	path := newFront(t, s.addr, 0)
	name := newFront(t, path.addr, 0)
	return s, name.addr, func() {
		name.lead(s.addr)
		path.cut(t)
	}
}

// awaitEnd waits until PostgreSQL has ended the sessions that it has now. It fails if there are none.
func (s *server) awaitEnd(t *testing.T) {
	t.Helper()
	count := "SELECT count(*) FROM pg_stat_activity WHERE client_addr IS NOT NULL AND backend_start < '" +
		s.query(t, "SELECT backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid()") + "'"
	if s.query(t, count) == "0" {
		t.Fatal("the server has no sessions")
	}
	eventually(t, func() error {
		time.Sleep(time.Second) // each query starts a process
		if n := s.query(t, count); n != "0" {
			return fmt.Errorf("the server still has %s sessions from before the cut", n)
		}
		return nil
	})
}

// TestCutWithConnectionLimit allows the connections that the README lists, and room for one more node.
func TestCutWithConnectionLimit(t *testing.T) {
	s, addr, cut := startPath(t)
	names := []string{"a", "b", "c"}
	g, _ := newGroup(t, s.restrict(t, addr, "*", 2*len(names)+2+2))
	ctx := patient(t)
	nodes := startTogether(t, names, func(name string) (node, error) { return g.startNode(ctx, name) })
	check(t, greet(ctx, nodes, "before", nil))
	check(t, agree(ctx, nodes, "before"))

	cut()
	check(t, greet(patient(t), nodes, "after", nil))
	check(t, agree(patient(t), nodes, "after"))
}

// A listener that is blocked in a write gets no keepalive probes. It would make the server keep all later notifications.
func TestCutEndsBlockedListener(t *testing.T) {
	s, addr, cut := startPath(t)
	old := connect(t, kindPostgres.broker(t, addr, cluster), "node", discard)
	cut()
	check(t, old.Close())
	channel := old.(*postgresConn).channel("node")
	s.query(t, "SELECT count(pg_notify('"+channel+"', lpad(i::text, 7000))) FROM generate_series(1, 2000) AS i")
	s.await(t, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'ClientWrite'", "1")
	s.awaitEnd(t)
}

// TestCutEndsStoreSessions uses a pool that has no settings for the keepalive.
func TestCutEndsStoreSessions(t *testing.T) {
	s, addr, cut := startPath(t)
	store := openStore(t, addr, "node")
	check(t, set(patient(t), store, "in the pool"))
	store.startDetour()
	check(t, set(patient(t), store, "on a detour"))
	cut()
	s.awaitEnd(t)
}
