package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

// patience is how long a test waits for something that must happen. It allows for a very busy machine.
const patience = time.Minute

func TestMain(m *testing.M) {
	if os.Getenv("RUN_MAIN") != "" { // see runProgram
		main()
		return
	}
	if os.Getenv("RUN_MEMBER") != "" { // see startProcess
		fmt.Fprintln(os.Stderr, serveMember(context.Background(), os.Args[1], os.Args[2]))
		os.Exit(1)
	}
	logging.Disable()
	m.Run()
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patient returns a context that ends with the test, or after patience.
func patient(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// eventually calls f until it succeeds.
func eventually(t testing.TB, f func() error) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		err := f()
		if err == nil {
			return
		}
		if time.Since(start) > patience {
			t.Fatalf("after %v: %v", patience, err)
		}
	}
}

// proxiedURL returns the URL for a plugin in a conformance suite.
func (b *broker) proxiedURL(t *testing.T) string {
	return "nats://" + conformance.Proxy(t, b.server.Addr().String())
}

// hurried makes a NATS client reconnect quickly, and keeps it from printing the errors that the tests provoke.
func hurried(o *nats.Options) error {
	o.Timeout = patience
	o.ReconnectWait = 10 * time.Millisecond
	o.ReconnectJitter = 5 * time.Millisecond
	o.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {}
	return nil
}

func startBroker(t testing.TB) *broker { return startBrokerWith(t, &server.Options{JetStream: true}) }

func startBrokerWith(t testing.TB, options *server.Options) *broker {
	t.Helper()
	b := &broker{dir: t.TempDir()}
	check(t, b.startWith(options))
	t.Cleanup(b.stop)
	return b
}

// startBrokerCluster starts n brokers with JetStream, and waits until they have formed a cluster.
func startBrokerCluster(t testing.TB, n int, changes ...func(*server.Options)) (brokers []*broker) {
	t.Helper()
	routes := server.RoutesFromStr("nats://" + listenSilently(t).Addr().String()) // JetStream wants a route even for the first
	for i := range n {
		options := &server.Options{
			JetStream:  true,
			ServerName: fmt.Sprint("server-", i),
			Cluster:    server.ClusterOpts{Name: "test", Host: "127.0.0.1", Port: server.RANDOM_PORT},
			Routes:     routes,
		}
		for _, change := range changes {
			change(options)
		}
		brokers = append(brokers, startBrokerWith(t, options))
		routes = server.RoutesFromStr("nats://" + brokers[0].server.ClusterAddr().String())
	}
	eventually(t, func() error {
		for _, b := range brokers {
			if len(b.server.JetStreamClusterPeers()) == n {
				return nil
			}
		}
		return errors.New("the brokers have not formed a cluster")
	})
	return brokers
}

// setFailing returns a function that stops or restarts b, for a harness's Flaky.
func (b *broker) setFailing(t testing.TB) func(bool) {
	return func(failing bool) {
		if failing {
			b.stop()
		} else if !b.server.Running() {
			eventually(t, b.start) // another process may have borrowed the port
		}
	}
}

// connect returns a plain client of b.
func (b *broker) connect(t testing.TB) *nats.Conn {
	t.Helper()
	conn, err := nats.Connect(b.url(), hurried)
	check(t, err)
	t.Cleanup(conn.Close)
	return conn
}

// A redisServer is a redis-server process with the settings that a Store needs. It listens on a Unix socket.
type redisServer struct {
	dir, socket string
	cmd         *exec.Cmd // nil while the server is not running
}

// startRedis starts a server that keeps its data in dir.
func startRedis(t testing.TB, dir string) *redisServer {
	t.Helper()
	needRedis(t)
	short, err := os.MkdirTemp("", "redis") // the path of t.TempDir may be too long for a socket
	check(t, err)
	r := &redisServer{dir: dir, socket: filepath.Join(short, "socket")}
	t.Cleanup(func() {
		r.kill()
		os.RemoveAll(short)
	})
	r.start(t)
	return r
}

// needRedis skips the test if redis-server is missing, unless GRAPEVINE_FULL is set.
func needRedis(t testing.TB) {
	t.Helper()
	_, err := exec.LookPath("redis-server")
	if err != nil && os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("the test needs redis-server in the PATH")
	}
	check(t, err)
}

// launch starts the process, and does not wait for it to load its data.
func (r *redisServer) launch(t testing.TB, args ...string) {
	t.Helper()
	cmd := exec.Command("redis-server", "--port", "0", "--unixsocket", r.socket, "--dir", r.dir,
		"--appendonly", "yes", "--appendfsync", "always", "--maxmemory-policy", "noeviction",
		"--save", "", "--auto-aof-rewrite-percentage", "0") // a child process would outlive kill
	cmd.Args = append(cmd.Args, args...)
	check(t, cmd.Start())
	r.cmd = cmd
}

// start does nothing if the server is running.
func (r *redisServer) start(t testing.TB) {
	t.Helper()
	if r.cmd != nil {
		return
	}
	r.launch(t)
	eventually(t, func() error {
		client := redis.NewClient(&redis.Options{Network: "unix", Addr: r.socket, DialerRetries: 1, MaxRetries: -1})
		defer client.Close()
		return client.Ping(context.Background()).Err()
	})
}

// kill sends SIGKILL, and waits for the process to exit.
func (r *redisServer) kill() {
	if r.cmd != nil {
		r.cmd.Process.Kill()
		r.cmd.Wait()
		r.cmd = nil
	}
}

func (r *redisServer) connect(t testing.TB) *redis.Client { return connectRedis(t, "unix", r.socket) }

// connectRedis returns a client that retries as by default, but with shorter pauses.
func connectRedis(t testing.TB, network, addr string) *redis.Client {
	client := redis.NewClient(&redis.Options{
		Network: network, Addr: addr, ReadTimeout: patience,
		DialerRetryTimeout: time.Millisecond, MinRetryBackoff: time.Millisecond, MaxRetryBackoff: 5 * time.Millisecond,
	})
	t.Cleanup(func() { client.Close() })
	return client
}

// listenSilently returns a socket on loopback that never responds unless the caller accepts its connections.
func listenSilently(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

// A tap sees each piece of data before a proxy forwards it, and may block to delay it.
type tap func(data []byte, isRequest bool)

func (f tap) writer(isRequest bool, w io.Writer) io.Writer {
	return writerFunc(func(data []byte) (int, error) {
		f(data, isRequest)
		return w.Write(data)
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(data []byte) (int, error) { return f(data) }

// startProxy returns a loopback address whose connections are forwarded to a server. It calls newTap for each connection.
func startProxy(t testing.TB, network, addr string, newTap func() tap) string {
	l := listenSilently(t)
	forward := func(near net.Conn) {
		defer near.Close()
		far, err := net.Dial(network, addr)
		if err != nil {
			return
		}
		defer far.Close()
		f := newTap()
		var requests sync.WaitGroup
		requests.Go(func() {
			io.Copy(f.writer(true, far), near)
			far.(interface{ CloseWrite() error }).CloseWrite() // the server still answers a client that has left
		})
		io.Copy(f.writer(false, near), far)
		near.Close()
		requests.Wait()
	}
	go func() {
		for {
			near, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				go forward(near)
			}
		}
	}()
	return l.Addr().String()
}

// startStallingProxy is like startProxy for a broker. After stall is called, the proxy forwards nothing until the test ends.
func startStallingProxy(t testing.TB, b *broker) (url string, stall func()) {
	stalled := make(chan struct{})
	addr := startProxy(t, "tcp", b.server.Addr().String(), func() tap {
		return func([]byte, bool) {
			select {
			case <-stalled:
				<-t.Context().Done()
			default:
			}
		}
	})
	return "nats://" + addr, sync.OnceFunc(func() { close(stalled) })
}
