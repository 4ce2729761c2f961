//go:build unix

package main

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/redis/go-redis/v9"
)

// startReplica starts a replica of Redis or a standby of PostgreSQL, and waits until it follows primary.
func startReplica(t testing.TB, primary *server) *server {
	t.Helper()
	if primary.kind == kindRedis {
		s := startServer(t, kindRedis)
		host, port, _ := net.SplitHostPort(primary.addr)
		s.redis(t, "REPLICAOF", host, port)
		s.awaitLink(t)
		return s
	}

	s := newServer(t, kindPostgres)
	s.dropRoot(t)
	primary.kill() // a copy of its files is then a valid backup
	if out, err := s.command("cp", "-Rp", primary.dir+"/data", "data").CombinedOutput(); err != nil {
		t.Fatalf("cp: %v\n%s", err, out)
	}
	primary.start(t)
	s.writeFile(t, "data/standby.signal", "")
	_, port, _ := net.SplitHostPort(s.addr)
	s.argv = append(slices.Clone(primary.argv), "-p", port, "-k", s.dir)
	s.follow(t, primary.addr)
	s.await(t, "SELECT count(*) FROM pg_stat_wal_receiver WHERE status = 'streaming'", "1")
	return s
}

// follow restarts a standby of PostgreSQL with another address of its primary.
func (s *server) follow(t testing.TB, addr string) {
	t.Helper()
	s.kill()
	s.argv = append(s.argv, "--primary_conninfo="+kindPostgres.url(addr))
	s.start(t)
}

// query runs a statement in a new session of PostgreSQL, and returns its first value, if any.
func (s *server) query(t testing.TB, statement string) string {
	t.Helper()
	ctx := patient(t)
	conn, err := pgconn.Connect(ctx, s.url()+"&idle_session_timeout=0")
	check(t, err)
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, statement).ReadAll()
	check(t, err)
	if len(results[0].Rows) == 0 {
		return ""
	}
	return string(results[0].Rows[0][0])
}

// await repeats a query until it returns want.
func (s *server) await(t testing.TB, statement, want string) {
	t.Helper()
	eventually(t, func() error {
		if got := s.query(t, statement); got != want {
			return fmt.Errorf("%s returns %q, want %q", statement, got, want)
		}
		return nil
	})
}

// set changes a setting of PostgreSQL for all sessions, and waits until the server has read it.
func (s *server) set(t testing.TB, name, value string) {
	t.Helper()
	loadedAt := s.query(t, "SELECT pg_conf_load_time()")
	s.query(t, "ALTER SYSTEM SET "+name+" = '"+value+"'")
	s.query(t, "SELECT pg_reload_conf()")
	s.await(t, "SELECT pg_conf_load_time() > '"+loadedAt+"'", "t")
}

func (s *server) redisClient(t testing.TB) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: s.addr, Password: password, ReadTimeout: patience})
	t.Cleanup(func() { client.Close() })
	return client
}

// redis runs a command of Redis, and returns its reply.
func (s *server) redis(t testing.TB, args ...any) string {
	t.Helper()
	client := s.redisClient(t)
	defer client.Close()
	reply, err := client.Do(patient(t), args...).Result()
	check(t, err)
	return fmt.Sprint(reply)
}

// awaitLink waits until a server of Redis is a replica that follows its primary.
func (s *server) awaitLink(t testing.TB) {
	t.Helper()
	eventually(t, func() error {
		if info := s.redis(t, "INFO", "replication"); !strings.Contains(info, "master_link_status:up") {
			return fmt.Errorf("the server does not follow a primary:\n%s", info)
		}
		return nil
	})
}
