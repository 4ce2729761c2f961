//go:build unix

package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
)

// broker returns the adapter for a server at addr.
func (k kind) broker(t testing.TB, addr, cluster string) msgtransport.Broker {
	t.Helper()
	b, err := parseBackend(k.url(addr), cluster)
	check(t, err)
	return b.broker
}

// listen returns n transports with distinct names, whose broker is at addr.
func (k kind) listen(t testing.TB, addr string, n int) (ts []transport.Transport) {
	t.Helper()
	for range n {
		tr, err := msgtransport.Listen(patient(t), transport.MakeAddr("broker", rand.Text()), k.broker(t, addr, cluster), nil)
		check(t, err)
		t.Cleanup(func() { tr.Close() })
		ts = append(ts, tr)
	}
	return ts
}

// tryListen returns the error of Listen, and closes the transport if there is none.
func tryListen(t testing.TB, name string, b msgtransport.Broker) error {
	tr, err := msgtransport.Listen(patient(t), transport.MakeAddr("broker", name), b, nil)
	if err != nil {
		return err
	}
	return tr.Close()
}

// connect uses an adapter without msgtransport. The connection lasts until the test ends.
func connect(t testing.TB, b msgtransport.Broker, inbox string, deliver func([]byte)) msgtransport.Conn {
	t.Helper()
	conn, err := b.Connect(t.Context(), inbox, deliver)
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func discard([]byte) {}

// TestTransport does not call t.Parallel, because the suite checks less beside other tests.
func TestTransport(t *testing.T) {
	eachKind(t, func(t *testing.T, k kind) {
		s := startServer(t, k)
		conformance.TestTransport(t, conformance.TransportHarness{
			New: func(t *testing.T, n int) []transport.Transport { return k.listen(t, conformance.Proxy(t, s.addr), n) },
			Flaky: func(t *testing.T, n int) ([]transport.Transport, func(bool)) {
				own := startServer(t, k)
				return k.listen(t, own.addr, n), own.setFailing(t)
			},
			MaxFrame: streamtransport.DefaultMaxFrame,
			Silent:   transport.MakeAddr("broker", "silent"),
			Timeout:  5 * patience,
		})
	})
}

func BenchmarkTransport(b *testing.B) {
	for _, k := range kinds {
		b.Run(string(k), func(b *testing.B) {
			ts := k.listen(b, startServer(b, k).addr, 2)
			conformance.BenchmarkTransport(b, ts[0], ts[1])
		})
	}
}

// TestInboxesAreSeparate uses the longest names, which differ only in their last letter, its case, or their cluster.
func TestInboxesAreSeparate(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, k kind) {
		s := startServer(t, k)
		long := strings.Repeat("x", 63)
		type client struct {
			cluster, inbox string
			conn           msgtransport.Conn
			received       chan string
		}
		clients := []*client{
			{cluster: "one", inbox: long + "a"},
			{cluster: "one", inbox: long + "A"},
			{cluster: "one", inbox: long + "b"},
			{cluster: "two", inbox: long + "a"},
		}
		for _, c := range clients {
			c.received = make(chan string, 2*len(clients)) // has room for every message of the test
			c.conn = connect(t, k.broker(t, s.addr, c.cluster), c.inbox, func(m []byte) { c.received <- string(m) })
		}

		// Each message arrives before the next is published, so a stray one would precede the one that is expected.
		for range 2 {
			for _, c := range clients {
				want := c.cluster + " " + c.inbox
				check(t, c.conn.Publish(c.inbox, []byte(want)))
				if got := receive(t, c.received, "a message"); got != want {
					t.Fatalf("the inbox %q has received the message for %q", want, got)
				}
			}
		}
	})
}

// TestRefusedSubscription checks that Connect reports the refusal, and closes its connections.
func TestRefusedSubscription(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, k kind) {
		s := startServer(t, k)
		var want string
		refuse := func(data []byte, _ bool) []byte { return data }
		switch k {
		case kindMQTT: // mosquitto refuses subscriptions only with a plugin, so the proxy changes the code in the SUBACK
			want = "the subscription to grapevine/demo/node was refused"
			refuse = func(data []byte, isRequest bool) []byte {
				if !isRequest && len(data) == 5 && data[0] == 0x90 {
					data[4] = 0x80
				}
				return data
			}
		case kindRedis:
			want = "NOPERM"
			client := redis.NewClient(&redis.Options{Addr: s.addr, Password: password})
			defer client.Close()
			check(t, client.Do(patient(t), "ACL", "SETUSER", "default", "resetchannels").Err())
		case kindPostgres: // a standby refuses LISTEN
			want = "cannot execute LISTEN during recovery"
			s.kill()
			s.writeFile(t, "data/standby.signal", "")
			s.start(t)
		}

		p := startProxy(t, s, func() tap { return refuse })
		_, err := k.broker(t, p.addr, cluster).Connect(t.Context(), "node", discard)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("Connect = %v, want an error with %q", err, want)
		}
		eventually(t, func() error {
			if n := p.open.Load(); n > 0 {
				return fmt.Errorf("%d connections are still open", n)
			}
			return nil
		})
	})
}

// TestCancelConnect cancels Connect while it waits for a server that never responds.
func TestCancelConnect(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, k kind) {
		l := listenSilently(t)
		b := k.broker(t, l.Addr().String(), cluster)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			conn.Read(make([]byte, 1))
			cancel()
			<-t.Context().Done()
		}()
		result := make(chan error, 1)
		go func() {
			_, err := b.Connect(ctx, "node", discard)
			result <- err
		}()
		if err := receive(t, result, "Connect to return"); !errors.Is(err, context.Canceled) {
			t.Errorf("Connect = %v, want context.Canceled", err)
		}
	})
}

// TestPublishDoesNotWait checks that Publish returns while the server's replies are held back, that its queue is bounded,
// and that all messages then arrive.
func TestPublishDoesNotWait(t *testing.T) {
	t.Parallel()
	for k, size := range map[kind]int{kindRedis: redisQueue, kindPostgres: postgresQueue} {
		t.Run(string(k), func(t *testing.T) {
			var isHeld atomic.Bool
			released := make(chan struct{})
			hold := func(data []byte, isRequest bool) []byte {
				if !isRequest && isHeld.Load() {
					<-released
				}
				return data
			}
			total := 2*size + 2 // one more than a batch and a full queue
			received := make(chan struct{}, total)
			p := startProxy(t, startServer(t, k), func() tap { return hold })
			conn := connect(t, k.broker(t, p.addr, cluster), "node", func([]byte) { received <- struct{}{} })

			isHeld.Store(true)
			results := make(chan error, total)
			go func() {
				for i := range total {
					results <- conn.Publish("node", fmt.Append(nil, i))
				}
			}()
			for range size {
				check(t, receive(t, results, "Publish to return without a reply"))
			}
			time.Sleep(100 * time.Millisecond) // a longer wait could only find more
			if size+len(results) == total {
				t.Errorf("Publish has accepted %d messages without a reply", total)
			}
			close(released)
			for range total {
				receive(t, received, "a message")
			}
		})
	}
}

// BenchmarkDistant measures how many small messages an adapter publishes in a second, with a round-trip time of 80 ms.
func BenchmarkDistant(b *testing.B) {
	for _, k := range kinds {
		b.Run(string(k), func(b *testing.B) {
			var received atomic.Int64
			f := newFront(b, startServer(b, k).addr, 40*time.Millisecond)
			conn := connect(b, k.broker(b, f.addr, cluster), "node", func([]byte) { received.Add(1) })
			for b.Loop() {
				var sent int64
				received.Store(0)
				start := time.Now()
				for ; time.Since(start) < 3*time.Second && sent < 10_000; sent++ {
					check(b, conn.Publish("node", fmt.Appendf(nil, "%100d", sent)))
				}
				eventually(b, func() error {
					if n := received.Load(); n < sent {
						return fmt.Errorf("%d of %d messages have arrived", n, sent)
					}
					return nil
				})
				b.ReportMetric(float64(sent)/time.Since(start).Seconds(), "messages/s")
			}
		})
	}
}

// TestRedisRefusesOneInbox checks that Publish reports a missing permission, and that the connection survives.
func TestRedisRefusesOneInbox(t *testing.T) {
	t.Parallel()
	s := startServer(t, kindRedis)
	s.redis(t, "ACL", "SETUSER", "default", "resetchannels", "&grapevine:demo:node", "-@all", "+publish", "+subscribe")
	received := make(chan struct{}, 1)
	conn := connect(t, kindRedis.broker(t, s.addr, cluster), "node", func([]byte) { received <- struct{}{} })
	eventually(t, func() error {
		if err := conn.Publish("other", []byte("message")); !redis.HasErrorPrefix(err, "NOPERM") {
			return fmt.Errorf("Publish = %v, want NOPERM", err)
		}
		return nil
	})
	check(t, conn.Publish("node", []byte("message")))
	receive(t, received, "a message")
}

// TestMQTTOptions uses options with which the client would hide the server's reason, and checks that they stay unchanged.
func TestMQTTOptions(t *testing.T) {
	t.Parallel()
	wrong := strings.Replace(startServer(t, kindMQTT).url(), password, "wrong", 1)
	opts := mqtt.NewClientOptions().AddBroker(wrong).AddBroker(closedPort(t)).SetConnectRetry(true)
	_, err := MQTT(opts, cluster).Connect(patient(t), "node", discard)
	if err == nil || !strings.Contains(err.Error(), "not Authorized") {
		t.Errorf("with a wrong password, Connect = %v, want the reason of the first server", err)
	}
	if !opts.ConnectRetry || len(opts.Servers) != 2 || opts.Dialer.Timeout != mqtt.NewClientOptions().Dialer.Timeout {
		t.Error("the adapter has modified the options")
	}
}

// TestTLSKeepsName checks that an adapter which dials the IP addresses of a name still asks for the name's certificate.
func TestTLSKeepsName(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"mqtts", "rediss"} {
		l := listenSilently(t)
		_, port, _ := strings.Cut(l.Addr().String(), ":")
		b, err := parseBackend(scheme+"://"+severalName+":"+port, cluster)
		check(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go b.broker.Connect(ctx, "node", discard)

		conn, err := l.Accept()
		check(t, err)
		defer conn.Close()
		var got string
		tls.Server(conn, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			got = hello.ServerName
			cancel() // so that the adapter tries no further address
			return nil, errors.New("no certificate")
		}}).HandshakeContext(patient(t))
		if got != severalName {
			t.Errorf("with %s, the server's name is %q, want %q", scheme, got, severalName)
		}
	}
}

// TestPluginsHidePasswords gives the plugins what the clients make of malformed URLs, which the program would refuse.
func TestPluginsHidePasswords(t *testing.T) {
	t.Parallel()
	addr := closedPort(t)
	_, port, _ := strings.Cut(addr, ":")
	wantHidden := func(url string, err error) {
		t.Helper()
		if err == nil || strings.Contains(err.Error(), password) || strings.Contains(err.Error(), port) {
			t.Errorf("for %s, the error is %v, want one without any part of the password", url, err)
		}
	}
	try := func(url string, b msgtransport.Broker) {
		t.Helper()
		_, err := b.Connect(patient(t), "node", discard)
		wantHidden(url, err)
	}

	// In most of these URLs, the user is 127.0.0.1, and the password begins with the port.
	for _, rest := range []string{addr + "/secret@" + addr, addr + "?secret@" + addr, addr + "#secret@" + addr, "user:secret%@" + addr} {
		try("mqtt://"+rest, MQTT(mqtt.NewClientOptions().AddBroker("mqtt://"+rest), cluster))
	}
	url := kindRedis.url(addr)
	try(url, Redis(&redis.Options{Addr: url}, cluster))
	try(url, Redis(&redis.Options{Addr: addr}, cluster, url))
	for _, rest := range []string{addr + "/secret@" + addr, "user:top@secret@" + addr, addr + "?password=secret@" + addr} {
		url := "postgres://" + rest
		config, err := pgx.ParseConfig(url)
		check(t, err)
		try(url, Postgres(config, cluster))
		pool, err := pgxpool.New(t.Context(), url)
		check(t, err)
		defer pool.Close()
		_, err = OpenPostgresStore(patient(t), pool, "node")
		wantHidden(url, err)
	}
}

// startTogether calls start concurrently for each name. The nodes run until the test ends.
func startTogether(t *testing.T, names []string, start func(name string) (node, error)) []node {
	t.Helper()
	nodes, errs := make([]node, len(names)), make([]error, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			if nodes[i], errs[i] = start(name); errs[i] == nil {
				n := nodes[i] // the caller may replace the element
				t.Cleanup(func() { n.Close() })
			}
		})
	}
	wg.Wait()
	check(t, errors.Join(errs...))
	return nodes
}

// startCluster starts three nodes as the program does, and waits until they agree. They reach the broker at addr. With
// PostgreSQL, their stores connect to s directly.
func startCluster(t *testing.T, s *server, addr string) (nodes []node) {
	t.Helper()
	ctx := patient(t)
	keys, err := transport.NewKeyring([]byte(rand.Text()))
	check(t, err)
	var pool *pgxpool.Pool
	if s.kind == kindPostgres {
		pool = openPool(t, s.addr)
	}
	logger := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	g := group{broker: s.kind.broker(t, addr, cluster), keys: keys, pool: pool, logger: logger}
	nodes = startTogether(t, []string{"a", "b", "c"}, func(name string) (node, error) { return g.startNode(ctx, name) })
	check(t, greet(ctx, nodes, "first", &gossip.WriteOptions{Stored: pool != nil}))
	check(t, agree(ctx, nodes, "first"))
	return nodes
}

func TestClusterAfterRestart(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, k kind) {
		t.Parallel()
		s := startServer(t, k)
		nodes := startCluster(t, s, s.addr)
		s.kill()
		check(t, greet(patient(t), nodes, "second", nil))
		if got, err := nodes[0].GetInfo("greeting:b"); string(got) != "first" {
			t.Fatalf("without a broker, node a has the greeting %q, %v of node b, want the first", got, err)
		}
		s.start(t)
		check(t, agree(patient(t), nodes, "second"))
	})
}

func TestClusterAfterFreeze(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for the transport's timeout")
	}
	t.Parallel()
	eachKind(t, func(t *testing.T, k kind) {
		t.Parallel()
		s := startServer(t, k)
		p := startProxy(t, s, nil)
		nodes := startCluster(t, s, p.addr)
		p.freeze()
		check(t, greet(patient(t), nodes, "second", nil))
		check(t, agree(patient(t), nodes, "second"))
	})
}

// TestBrokerCannotRead checks that the program's nodes encrypt their traffic.
func TestBrokerCannotRead(t *testing.T) {
	t.Parallel()
	var sawTopic, sawEntry atomic.Bool
	watch := func(data []byte, _ bool) []byte {
		if bytes.Contains(data, []byte("grapevine/demo/a")) {
			sawTopic.Store(true)
		}
		if bytes.Contains(data, []byte("greeting:")) {
			sawEntry.Store(true)
		}
		return data
	}
	s := startServer(t, kindMQTT)
	startCluster(t, s, startProxy(t, s, func() tap { return watch }).addr)
	if !sawTopic.Load() || sawEntry.Load() {
		t.Errorf("the broker has seen a topic: %t, and an entry: %t; want only the topic", sawTopic.Load(), sawEntry.Load())
	}
}
