//go:build unix

package main

import (
	"bytes"
	"context"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/redis/go-redis/v9/logging"
)

// patience is how long a test waits for something that must happen. It allows for a very busy machine.
const patience = time.Minute

// password is what every server of the tests requires.
const password = "secret"

func TestMain(m *testing.M) {
	if os.Getenv("RUN_MAIN") != "" { // see runProgram
		main()
		return
	}
	if os.Getenv("RUN_NODE") != "" { // see startProcess
		fmt.Fprintln(os.Stderr, serveNode(context.Background(), os.Args[1], os.Args[2]))
		os.Exit(1)
	}
	if os.Getenv("RUN_MEMBER") != "" { // see startMember
		fmt.Fprintln(os.Stderr, serveMember(context.Background(), os.Args[1], os.Args[2]))
		os.Exit(1)
	}
	logging.Disable()
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: dialNameServer}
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

// receive returns the next value of c, or fails the test after patience.
func receive[T any](t testing.TB, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(patience):
		t.Fatalf("still waiting after %v for %s", patience, what)
		panic("unreachable")
	}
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

// A kind is a kind of server. Its value is the scheme of its URLs.
type kind string

const (
	kindMQTT     kind = "mqtt"
	kindRedis    kind = "redis"
	kindPostgres kind = "postgres"
	kindEtcd     kind = "etcd" // not a broker, and so not among kinds
)

var kinds = []kind{kindMQTT, kindRedis, kindPostgres}

// eachKind runs f as a subtest for each kind of server.
func eachKind(t *testing.T, f func(*testing.T, kind)) {
	for _, k := range kinds {
		t.Run(string(k), func(t *testing.T) { f(t, k) })
	}
}

// url returns the URL of a server at addr, with the password.
func (k kind) url(addr string) string {
	switch k {
	case kindRedis:
		return "redis://:" + password + "@" + addr
	case kindPostgres:
		return "postgres://grapevine:" + password + "@" + addr + "/postgres?sslmode=disable"
	}
	return "mqtt://grapevine:" + password + "@" + addr
}

// A server is a process of mosquitto, redis-server, postgres or etcd on loopback. It keeps its address and its files when it restarts.
type server struct {
	kind  kind
	addr  string
	dir   string
	owner *syscall.Credential // nil means the user who runs the test
	argv  []string

	cmd    *exec.Cmd     // nil while the server is not running
	exited chan struct{} // closed when cmd has exited
	output bytes.Buffer  // of cmd; may be read once it has exited
}

// newServer returns a server with an empty directory, which is killed and removed when the test ends.
func newServer(t testing.TB, k kind) *server {
	t.Helper()
	dir, err := os.MkdirTemp("", "plugins") // another user cannot enter t.TempDir
	check(t, err)
	s := &server{kind: k, addr: closedPort(t), dir: dir}
	t.Cleanup(func() {
		s.kill()
		os.RemoveAll(dir)
	})
	return s
}

// startServer starts a server that runs until the test ends.
func startServer(t testing.TB, k kind) *server {
	t.Helper()
	s := newServer(t, k)
	host, port, err := net.SplitHostPort(s.addr)
	check(t, err)

	switch k {
	case kindMQTT:
		need(t, "mosquitto")
		s.dropRoot(t)
		s.writeFile(t, "passwords", mosquittoPasswords(password))
		s.writeFile(t, "config", "listener "+port+" "+host+"\npassword_file passwords\nset_tcp_nodelay true\nlog_type error\n")
		s.argv = []string{"mosquitto", "-c", "config"}
	case kindRedis:
		need(t, "redis-server")
		s.argv = []string{"redis-server", "--bind", host, "--port", port, "--requirepass", password, "--save", "",
			"--masterauth", password, "--repl-diskless-sync-delay", "0"}
	case kindPostgres:
		need(t, "initdb", "postgres")
		s.dropRoot(t)
		s.writeFile(t, "password", password)
		initdb := s.command("initdb", "--no-sync", "--no-locale", "--auth=scram-sha-256", "--username=grapevine", "--pwfile=password", "data")
		if out, err := initdb.CombinedOutput(); err != nil {
			t.Fatalf("initdb: %v\n%s", err, out)
		}
		// The tests crash the server and not the machine, so they need no fsync. The next two settings make a crash lose
		// the last commits, unless the client has asked for a synchronous commit.
		s.argv = []string{"postgres", "-D", "data", "-h", host, "-p", port, "-k", s.dir, "--fsync=off",
			"--synchronous_commit=off", "--wal_writer_delay=10s", "--shared_buffers=16MB", "--max_connections=200", "--jit=off"}
	case kindEtcd:
		need(t, "etcd")
		peer := "http://" + closedPort(t)
		s.argv = []string{"etcd", "--data-dir=data", "--unsafe-no-fsync", "--log-level=error",
			"--listen-client-urls=http://" + s.addr, "--advertise-client-urls=http://" + s.addr,
			"--listen-peer-urls=" + peer, "--initial-advertise-peer-urls=" + peer, "--initial-cluster=default=" + peer}
	}
	s.start(t)
	return s
}

// mosquittoPasswords returns the content of a password file.
func mosquittoPasswords(password string) string {
	const salt = "twelve bytes"
	hash := sha512.Sum512([]byte(password + salt))
	encode := base64.StdEncoding.EncodeToString
	return "grapevine:$6$" + encode([]byte(salt)) + "$" + encode(hash[:]) + "\n"
}

// need skips the test if a program is missing, unless GRAPEVINE_FULL is set.
func need(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		_, err := exec.LookPath(program)
		if err != nil && os.Getenv("GRAPEVINE_FULL") == "" {
			t.Skipf("the test needs %s in the PATH", program)
		}
		check(t, err)
	}
}

// dropRoot makes the server run as the user nobody if the test runs as root, which PostgreSQL refuses.
func (s *server) dropRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		return
	}
	nobody, err := user.Lookup("nobody")
	check(t, err)
	uid, err := strconv.Atoi(nobody.Uid)
	check(t, err)
	gid, err := strconv.Atoi(nobody.Gid)
	check(t, err)
	check(t, os.Chown(s.dir, uid, gid))
	s.owner = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (s *server) writeFile(t testing.TB, name, text string) {
	t.Helper()
	path := filepath.Join(s.dir, name)
	check(t, os.WriteFile(path, []byte(text), 0o600))
	if s.owner != nil {
		check(t, os.Chown(path, int(s.owner.Uid), int(s.owner.Gid)))
	}
}

func (s *server) command(argv ...string) *exec.Cmd {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = s.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.owner}
	return cmd
}

func (s *server) url() string { return s.kind.url(s.addr) }

// start waits until the server accepts clients. It does nothing if the server is running.
func (s *server) start(t testing.TB) {
	t.Helper()
	if s.cmd != nil {
		return
	}
	s.launch(t)
	eventually(t, func() error {
		select {
		case <-s.exited: // an outgoing connection may have borrowed the port
			err := fmt.Errorf("%s: %v\n%s", s.argv[0], s.cmd.ProcessState, &s.output)
			s.launch(t)
			return err
		default:
			return s.probe()
		}
	})
}

func (s *server) launch(t testing.TB) {
	t.Helper()
	s.output.Reset()
	cmd := s.command(s.argv...)
	cmd.Stdout, cmd.Stderr = &s.output, &s.output
	check(t, cmd.Start())
	exited := make(chan struct{})
	go func() {
		cmd.Wait() // also waits for the children, which hold the pipe
		close(exited)
	}()
	s.cmd, s.exited = cmd, exited
}

// probe returns nil if the server accepts clients.
func (s *server) probe() error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if s.kind == kindPostgres { // listens before it has recovered
		conn, err := pgx.Connect(ctx, s.url())
		if err != nil {
			return err
		}
		return conn.Close(ctx)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// kill crashes the server, and waits for it to exit. PostgreSQL gets SIGQUIT, because SIGKILL would leave its children
// running. All of its processes then exit without flushing anything, and the next start is a crash recovery.
func (s *server) kill() {
	if s.cmd == nil {
		return
	}
	signal := syscall.SIGKILL
	if s.kind == kindPostgres {
		signal = syscall.SIGQUIT
	}
	s.cmd.Process.Signal(signal)
	<-s.exited
	s.cmd = nil
}

// setFailing returns a function that kills or restarts s, for a harness's Flaky.
func (s *server) setFailing(t testing.TB) func(bool) {
	return func(failing bool) {
		if failing {
			s.kill()
		} else {
			s.start(t)
		}
	}
}

// listenSilently returns a socket on loopback that never responds unless the caller accepts its connections.
func listenSilently(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

// closedPort returns a loopback address that was free a moment ago.
func closedPort(t testing.TB) string {
	t.Helper()
	l := listenSilently(t)
	check(t, l.Close())
	return l.Addr().String()
}

// A tap sees each piece of data before a proxy forwards it, and returns what to forward. It may block.
type tap func(data []byte, isRequest bool) []byte

// A proxy forwards connections on loopback to a server.
type proxy struct {
	addr    string
	freezes atomic.Int64
	open    atomic.Int64 // the number of connections
}

// freeze makes the open connections discard all data and stay open, as behind a firewall that has forgotten them. New
// connections work.
func (p *proxy) freeze() { p.freezes.Add(1) }

// startProxy starts a proxy for s. If newTap is not nil, the proxy calls it for each connection.
func startProxy(t testing.TB, s *server, newTap func() tap) *proxy {
	l := listenSilently(t)
	ctx := t.Context() // ends before the cleanup, so that no client waits there for a frozen connection
	context.AfterFunc(ctx, func() { l.Close() })
	p := &proxy{addr: l.Addr().String()}
	go func() {
		for {
			near, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				continue
			}
			f := tap(func(data []byte, _ bool) []byte { return data })
			if newTap != nil {
				f = newTap()
			}
			go p.forward(ctx, near, s.addr, f)
		}
	}()
	return p
}

func (p *proxy) forward(ctx context.Context, near net.Conn, addr string, f tap) {
	p.open.Add(1)
	defer p.open.Add(-1)
	defer near.Close()
	freezes := p.freezes.Load()
	far, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer far.Close()
	stop := context.AfterFunc(ctx, func() {
		near.Close()
		far.Close()
	})
	defer stop()

	relay := func(to, from net.Conn, isRequest bool) {
		io.Copy(writerFunc(func(data []byte) (int, error) {
			if p.freezes.Load() != freezes {
				return len(data), nil
			}
			_, err := to.Write(f(data, isRequest))
			return len(data), err
		}), from)
		if p.freezes.Load() != freezes {
			<-ctx.Done()
		}
		to.(*net.TCPConn).CloseWrite() // the server still answers a client that has left
	}
	var wg sync.WaitGroup
	wg.Go(func() { relay(far, near, true) })
	relay(near, far, false)
	wg.Wait()
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(data []byte) (int, error) { return f(data) }

// A journal collects the logs of nodes. It is safe for concurrent use.
type journal struct {
	mu   sync.Mutex
	text strings.Builder
}

func (j *journal) Write(line []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(line)
}

func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.String()
}
