//go:build unix

package main

// These tests have healthy setups that the handling of failovers must not disturb.

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"strings"
	"testing"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/grapevine-go/grapevine/transport"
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
	opts.Dialer.Resolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		silent, _ := net.Pipe()
		return silent, nil
	}}
	tr, err := msgtransport.Listen(patient(t), transport.MakeAddr("broker", "a"), MQTT(opts, cluster), nil)
	check(t, err)
	check(t, tr.Close())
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
