//go:build unix

package main

// These tests have healthy setups that the handling of failovers must not disturb.

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
)

func TestRedisOnUnixSocket(t *testing.T) {
	t.Parallel()
	s := startServer(t, kindRedis)
	s.kill()
	s.argv = append(s.argv, "--unixsocket", s.dir+"/socket")
	s.start(t)
	broker := Redis(&redis.Options{Addr: s.dir + "/socket", Password: password}, cluster)
	eventually(t, func() error { // the server opens the socket after its port
		conn, err := broker.Connect(patient(t), "a", discard)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// A pool that is busy makes the store open its own connections, which the server may refuse.
func TestStoreReturnsToBusyPool(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for a timeout")
	}
	t.Parallel()
	s := startServer(t, kindPostgres)
	execSQL(t, openPool(t, s.addr), "CREATE ROLE app LOGIN PASSWORD '"+password+"' CONNECTION LIMIT 1; GRANT ALL ON SCHEMA public TO app")
	pool, err := pgxpool.New(t.Context(), strings.Replace(s.url(), "grapevine", "app", 1)+"&pool_max_conns=1")
	check(t, err)
	t.Cleanup(pool.Close)
	store, err := OpenPostgresStore(patient(t), pool, "n")
	check(t, err)

	held, err := pool.Acquire(patient(t))
	check(t, err)
	err = set(patient(t), store, "busy")
	held.Release()
	if err == nil {
		t.Error("a write has succeeded without a connection")
	}
	eventually(t, func() error { return pool.Ping(t.Context()) }) // takes the only connection again
	check(t, set(patient(t), store, "free"))
}

func TestMQTTHandlerKeepsName(t *testing.T) {
	t.Parallel()
	l := listenSilently(t)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	opts := mqtt.NewClientOptions().AddBroker("mqtts://" + severalName + ":" + port)
	opts.SetConnectionAttemptHandler(func(*url.URL, *tls.Config) *tls.Config { return new(tls.Config) })
	go MQTT(opts, cluster).Connect(patient(t), "a", discard)

	conn, err := l.Accept()
	check(t, err)
	defer conn.Close()
	var name string
	tls.Server(conn, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		name = hello.ServerName
		return nil, errors.New("the name is enough")
	}}).Handshake()
	if name != severalName {
		t.Errorf("the client asks for the name %q, want %q", name, severalName)
	}
}

// Without a limit on each lookup, the spare hosts would take 40 seconds, and so use up the time of a Listen.
func TestSilentDNSForSpareHosts(t *testing.T) {
	t.Parallel()
	s := startServer(t, kindMQTT)
	opts := mqtt.NewClientOptions().AddBroker(s.url())
	for range 4 {
		opts.AddBroker("mqtt://spare.test:1")
	}
	opts.Dialer.Resolver = silentResolver()
	check(t, tryListen(t, "a", MQTT(opts, cluster)))
}

// With the default sslmode, the client of PostgreSQL looks up each name twice, so two spare hosts would take 40 seconds too.
func TestPostgresWithSilentDNSForSpareHosts(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for timeouts")
	}
	t.Parallel()
	s := startServer(t, kindPostgres)
	config, err := pgxpool.ParseConfig(kindPostgres.url(s.addr+",one.test:1,two.test:1") + "&sslmode=prefer")
	check(t, err)
	config.ConnConfig.LookupFunc = silentResolver().LookupHost
	t.Run("broker", func(t *testing.T) { check(t, tryListen(t, "a", Postgres(config.ConnConfig, cluster))) })
	t.Run("store", func(t *testing.T) {
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		check(t, err)
		defer pool.Close()
		_, err = OpenPostgresStore(patient(t), pool, "a")
		check(t, err)
	})
}

// The lookup for a single host holds up no other, so it may take its time. Only this function knows the name.
func TestPostgresWithSlowLookup(t *testing.T) {
	t.Parallel()
	s := startServer(t, kindPostgres)
	config, err := pgx.ParseConfig(kindPostgres.url("service.test"))
	check(t, err)
	config.LookupFunc = func(ctx context.Context, _ string) ([]string, error) {
		time.Sleep(1200 * time.Millisecond)
		return []string{s.addr}, ctx.Err()
	}
	check(t, tryListen(t, "a", Postgres(config, cluster)))
}

// Every lookup is slow while the first name server of a machine is down. A slow lookup then hides no host, so it may take its time.
func TestPostgresWithSlowLookupsForAllHosts(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for lookups")
	}
	t.Parallel()
	s := startServer(t, kindPostgres)
	config, err := pgxpool.ParseConfig(kindPostgres.url("one.test,two.test"))
	check(t, err)
	config.ConnConfig.LookupFunc = func(ctx context.Context, _ string) ([]string, error) {
		time.Sleep(1200 * time.Millisecond)
		return []string{s.addr}, ctx.Err()
	}
	t.Run("broker", func(t *testing.T) { check(t, tryListen(t, "a", Postgres(config.ConnConfig, cluster))) })
	t.Run("store", func(t *testing.T) {
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		check(t, err)
		defer pool.Close()
		store := &PostgresStore{pool: pool}
		check(t, store.startDetour().Ping(patient(t)))
	})
}

// TestStoreChangesOnlyItsOwnKeepalive checks the settings that a write leaves in a session of the pool, and in one of a detour.
func TestStoreChangesOnlyItsOwnKeepalive(t *testing.T) {
	t.Parallel()
	s := startServer(t, kindPostgres)
	s.set(t, "tcp_keepalives_idle", "300")
	// Like a pooler, this proxy gives its client a process ID that is not the server's. A pooler shares its sessions with other clients.
	pooler := startProxy(t, s, func() tap {
		return func(data []byte, _ bool) []byte {
			if i := bytes.Index(data, []byte("K\x00\x00\x00\x0c")); i >= 0 { // the message BackendKeyData
				data[i+5] = 0xff
			}
			return data
		}
	})
	_, port, _ := net.SplitHostPort(s.addr)
	for _, c := range []struct{ name, url, inPool, onDetour string }{
		{"direct", s.url(), "10 0", "10 25000"},
		{"chosen", s.url() + "&tcp_keepalives_idle=60&tcp_user_timeout=90000", "60 90000", "60 90000"},
		{"pooler", kindPostgres.url(pooler.addr), "300 0", "300 0"},
		{"socket", kindPostgres.url("") + "&host=" + s.dir + "&port=" + port, "0 0", "0 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			pool, err := pgxpool.New(t.Context(), c.url+"&pool_max_conns=1")
			check(t, err)
			defer pool.Close()
			store, err := OpenPostgresStore(patient(t), pool, c.name)
			check(t, err)
			detour := store.startDetour()
			check(t, set(patient(t), store, "on a detour"))
			for pool, want := range map[*pgxpool.Pool]string{pool: c.inPool, detour: c.onDetour} {
				const query = `SELECT current_setting('tcp_keepalives_idle') || ' ' || current_setting('tcp_user_timeout')`
				var got string
				check(t, pool.QueryRow(patient(t), query).Scan(&got))
				if got != want {
					t.Errorf("tcp_keepalives_idle and tcp_user_timeout are %q, want %q", got, want)
				}
			}
		})
	}
}

// TestDistantServers uses the longest distance of docs/brokers.md, alone and beside a spare host that is as distant or
// down. A front does not delay the handshake of TCP. The cases only wait, so they run concurrently.
func TestDistantServers(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for distant servers")
	}
	t.Parallel()
	const roundTrip = 2500 * time.Millisecond
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, k := range kinds {
		wg.Go(func() {
			t.Run(string(k), func(t *testing.T) {
				s := startServer(t, k)
				first := newFront(t, s.addr, roundTrip/2).addr
				spares := map[string]string{"alone": "", "distant": "," + newFront(t, s.addr, roundTrip/2).addr, "down": "," + closedPort(t)}
				var wg sync.WaitGroup
				defer wg.Wait()
				for name, spare := range spares {
					wg.Go(func() { t.Run(name, func(t *testing.T) { useDistantServer(t, k, first+spare, name) }) })
				}
			})
		})
	}
}

func useDistantServer(t *testing.T, k kind, hosts, name string) {
	url := k.url(hosts)
	if k == kindPostgres {
		url += "&connect_timeout=25"
	}
	b, err := parseBackend(url, cluster)
	check(t, err)
	check(t, tryListen(t, name, b.broker))
	if k == kindPostgres {
		pool, err := pgxpool.New(t.Context(), url)
		check(t, err)
		t.Cleanup(pool.Close)
		store, err := OpenPostgresStore(patient(t), pool, name)
		check(t, err)
		check(t, set(patient(t), store, "value"))
	}
}

// A last server of MQTT that does not respond must not hide why the first one has refused the node.
func TestSilentSpareHidesNoReason(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for a timeout")
	}
	t.Parallel()
	wrong := strings.Replace(startServer(t, kindMQTT).url(), password, "wrong", 1)
	opts := mqtt.NewClientOptions().AddBroker(wrong).AddBroker(listenSilently(t).Addr().String())
	if err := tryListen(t, "a", MQTT(opts, cluster)); !strings.Contains(fmt.Sprint(err), "not Authorized") {
		t.Errorf("Listen = %v, want the reason of the first server", err)
	}
}

// Dragonfly reports the role of a replica as "slave". The server here is a replica of Redis, and a proxy replaces that word.
func TestReplicaNamedSlave(t *testing.T) {
	t.Parallel()
	rename := func(data []byte, _ bool) []byte {
		return bytes.ReplaceAll(data, []byte("$4\r\nrole\r\n$7\r\nreplica\r\n"), []byte("$4\r\nrole\r\n$5\r\nslave\r\n"))
	}
	p := startProxy(t, startReplica(t, startServer(t, kindRedis)), func() tap { return rename })
	for file, b := range map[string]msgtransport.Broker{
		"redis.go":      kindRedis.broker(t, p.addr, cluster),
		"guide_test.go": nearbyRedis(redis.Options{Password: password}, cluster, []string{p.addr}),
	} {
		if err := tryListen(t, "a", b); !strings.Contains(fmt.Sprint(err), "is a replica") {
			t.Errorf("with the adapter of %s, Listen = %v, want an error that says that the server is a replica", file, err)
		}
	}
}

func TestAmpersandInPasswordParameter(t *testing.T) {
	t.Parallel()
	s := startServer(t, kindPostgres)
	rawURL := "postgres://grapevine@" + s.addr + "/postgres?sslmode=disable&password=" + password + "&tail=x"
	config, err := pgx.ParseConfig(rawURL)
	check(t, err)
	_, brokerErr := Postgres(config, cluster).Connect(patient(t), "a", discard)
	pool, err := pgxpool.New(t.Context(), rawURL)
	check(t, err)
	defer pool.Close()
	_, storeErr := OpenPostgresStore(patient(t), pool, "n")
	for _, err := range []error{brokerErr, storeErr} {
		if err == nil || strings.Contains(err.Error(), "tail") {
			t.Errorf("the error is %v, want one without a part of the password", err)
		}
	}
}
