package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/cli"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/server"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TestMain builds the gossipd binary for the tests that run it as a process. It enables the race detector if the
// tests themselves use it.
func TestMain(m *testing.M) {
	// Under nohup, the nodes would inherit an ignored SIGHUP. They do not inherit a handler.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	dir, err := os.MkdirTemp("", "gossipd")
	if err != nil {
		panic(err)
	}
	binary := filepath.Join(dir, "gossipd")
	if runtime.GOOS == "windows" {
		binary += ".exe"
	}
	os.Setenv("GOSSIPD_TEST_BINARY", binary)
	code := 1
	build := exec.Command("go", "build", fmt.Sprintf("-race=%t", isRace()), "-o", binary, ".")
	if text, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "%v: %v\n%s", build, err, text)
	} else {
		code = m.Run()
	}
	os.RemoveAll(dir)
	os.Exit(code)
}

// isRace reports whether the tests were built with the race detector.
func isRace() bool {
	tests, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(tests.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// skipIfShort skips a slow test in short mode.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipping in short mode: runs many child processes or waits for real timers")
	}
}

// A process is a gossipd node that runs as a child process.
type process struct {
	t    *testing.T
	name string
	args []string // command-line arguments, starting with "run"
	env  []string // extra environment variables
	api  string   // the --api flag, including its value

	binary string // path of the executable; empty for the one that TestMain built
	cmd    *exec.Cmd
	logs   logs // safe to read only after cmd has exited
}

// logs collects the log output of a process.
type logs struct {
	text  bytes.Buffer
	begun chan struct{} // closed and set to nil at the first line that is not a warning
}

func (l *logs) Write(text []byte) (int, error) {
	for line := range bytes.Lines(text) {
		if l.begun != nil && !bytes.Contains(line, []byte("WARN")) { // warnings about settings come before the API is listening
			close(l.begun)
			l.begun = nil
		}
	}
	return l.text.Write(text)
}

// newProcess returns a process that has not been started. If the test fails, the process's log is printed.
func newProcess(t *testing.T, name string, args ...string) *process {
	p := &process{t: t, name: name, api: "--api=unix:" + filepath.Join(testenv.SocketDir(t), "api")}
	p.args = append(append([]string{"run"}, args...), p.api)
	t.Cleanup(func() {
		if p.cmd != nil {
			p.stop(os.Kill)
		}
		if t.Failed() {
			t.Logf("log of %s:\n%s", name, &p.logs.text)
		}
	})
	return p
}

// start starts or restarts the process. It waits for the first log line that is not a warning, by which time the
// control API is listening.
func (p *process) start() {
	p.t.Helper()
	begun := make(chan struct{})
	p.logs.begun = begun
	p.cmd = command(p.t, p.args...)
	p.cmd.Path = cmp.Or(p.binary, p.cmd.Path)
	p.cmd.Env = append(os.Environ(), p.env...)
	p.cmd.Stderr = &p.logs
	if err := p.cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	<-begun
}

// stop sends the process a signal, waits for it to exit and returns its exit status, which is -1 if a Unix signal killed it.
func (p *process) stop(s os.Signal) int {
	p.signal(s)
	p.cmd.Wait()
	return p.cmd.ProcessState.ExitCode()
}

// signal sends the process a signal that ends it. Windows can only send os.Kill, so "gossipd leave" takes the place of
// the signals that shut a node down gracefully.
func (p *process) signal(s os.Signal) {
	if runtime.GOOS == "windows" && s != os.Kill {
		p.run("leave")
		return
	}
	p.cmd.Process.Signal(s)
}

// run runs a client command against the node and returns its output and exit status.
func (p *process) run(args ...string) (out string, code int) {
	p.t.Helper()
	cmd := command(p.t, append(args, p.api)...)
	text, _ := cmd.CombinedOutput()
	return string(text), cmd.ProcessState.ExitCode()
}

// want runs a client command and fails the test unless the command succeeds and its output contains want.
func (p *process) want(want string, args ...string) {
	p.t.Helper()
	if out, code := p.run(args...); code != 0 || !strings.Contains(out, want) {
		p.t.Fatalf("on %s, gossipd %s: exit status %d, %q, want 0 and %q", p.name, strings.Join(args, " "), code, out, want)
	}
}

// follow starts a client command that keeps printing until the test ends. It returns a function that reads the
// output until a line starts with prefix.
func (p *process) follow(args ...string) (until func(prefix string) string) {
	p.t.Helper()
	cmd := command(p.t, append(args, p.api)...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		p.t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { cmd.Wait() })
	lines := bufio.NewScanner(out)
	return func(prefix string) string {
		p.t.Helper()
		for lines.Scan() {
			if strings.HasPrefix(lines.Text(), prefix) {
				return lines.Text()
			}
		}
		p.t.Fatalf("on %s, gossipd %s exited without printing a line that starts with %q", p.name, strings.Join(args, " "), prefix)
		return ""
	}
}

// command returns an unstarted gossipd command with the given arguments. The command is killed when the test ends,
// or after two minutes (ten with GRAPEVINE_FULL=1), so that no test hangs.
func command(t *testing.T, args ...string) *exec.Cmd {
	timeout := 2 * time.Minute
	if os.Getenv("GRAPEVINE_FULL") != "" {
		timeout = 10 * time.Minute
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return exec.CommandContext(ctx, os.Getenv("GOSSIPD_TEST_BINARY"), args...)
}

// hosts are the loopback addresses on which test nodes listen. 127.0.0.1 is avoided because outgoing connections use it
// as their source address, and could take a port from [freePort]. But macOS has no other, and then all hosts are the same.
var hosts = func() [3]string {
	all := [...]string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}
	if !hasAddresses(all[:]) {
		return [...]string{"127.0.0.1", "127.0.0.1", "127.0.0.1"}
	}
	return all
}()

// hasAddresses reports whether this machine can listen on all of the IP addresses.
func hasAddresses(ips []string) bool {
	for _, ip := range ips {
		l, err := net.Listen("tcp", ip+":0")
		if err != nil {
			return false
		}
		l.Close()
	}
	return true
}

// usedPorts holds the results of freePort. The kernel may offer a port again before the test that got it is listening.
var usedPorts sync.Map

// freePort returns a port that is free at all hosts and at 127.0.0.1, and that no other test has got.
func freePort(t *testing.T) string {
	t.Helper()
	isTaken := func(addr string) bool {
		l, err := transport.Listen(addr)
		if err == nil {
			l.Close()
		}
		return errors.Is(err, syscall.EADDRINUSE)
	}
	for {
		first, err := net.Listen("tcp", hosts[0]+":0")
		if err != nil {
			t.Fatal(err)
		}
		port := strconv.Itoa(first.Addr().(*net.TCPAddr).Port)
		first.Close()
		others := []string{hosts[1] + ":" + port, hosts[2] + ":" + port, "127.0.0.1:" + port}
		if _, used := usedPorts.LoadOrStore(port, true); !used && !slices.ContainsFunc(others, isTaken) {
			return port
		}
	}
}

// freeAddrs returns a free address at each of the hosts. They share a port if the hosts differ.
func freeAddrs(t *testing.T) []string {
	t.Helper()
	var addrs []string
	var port string
	for i, host := range hosts {
		if i == 0 || host == hosts[0] {
			port = freePort(t)
		}
		addrs = append(addrs, host+":"+port)
	}
	return addrs
}

// sharedPort returns a port on which a node can listen at each of the hosts, as nodes behind one DNS name must. It skips
// the test if the hosts are the same.
func sharedPort(t *testing.T) string {
	t.Helper()
	if hosts[0] == hosts[1] {
		t.Skip(`requires 127.0.0.2 to 127.0.0.4; on macOS, add each with "sudo ifconfig lo0 alias"`)
	}
	return freePort(t)
}

// dnsServer starts a DNS server that serves the given A records, and returns its address.
func dnsServer(t *testing.T, records map[string][]string) string {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, question *dns.Msg) {
		answer := new(dns.Msg).SetReply(question)
		asked := question.Question[0]
		ips, ok := records[strings.TrimSuffix(asked.Name, ".")]
		if !ok {
			answer.Rcode = dns.RcodeNameError
		}
		for _, ip := range ips {
			if asked.Qtype == dns.TypeA {
				answer.Answer = append(answer.Answer, &dns.A{
					Hdr: dns.RR_Header{Name: asked.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(ip),
				})
			}
		}
		w.WriteMsg(answer) // fails only if the client has exited
	})}
	var serving sync.WaitGroup
	serving.Go(func() { server.ActivateAndServe() }) // fails once conn is closed
	t.Cleanup(func() {
		conn.Close()
		serving.Wait()
	})
	return conn.LocalAddr().String()
}

// fetch sends a request of the form "METHOD PATH" to the control API. For a watch, it reads only the first event.
func (p *process) fetch(request, body string) (*http.Response, string) {
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(p.t.Context(), method, "http://localhost"+path, strings.NewReader(body))
	if err != nil {
		p.t.Fatal(err)
	}
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(p.api, "--api=unix:"))
		},
	}}
	resp, err := client.Do(req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	var text []byte
	if strings.HasPrefix(path, "/v1/watch") {
		text, err = bufio.NewReader(resp.Body).ReadBytes('\n')
	} else {
		text, err = io.ReadAll(resp.Body)
	}
	if err != nil {
		p.t.Fatalf("%s: %v", request, err)
	}
	return resp, string(text)
}

// httpGet is http.Get with a timeout, so that a silent server fails the test instead of hanging it.
func httpGet(url string) (*http.Response, error) {
	return (&http.Client{Timeout: time.Minute}).Get(url)
}

func get(t *testing.T, url string) string {
	t.Helper()
	resp, err := httpGet(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// newNode creates the node "web-1", with any further settings from cfg, and its member list.
func newNode(t *testing.T, cfg gossip.Config) (*gossip.Gossip, *members.View) {
	t.Helper()
	tr, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	cfg.ClusterID, cfg.Name, cfg.Transport, cfg.Seed = "demo", "web-1", tr, 1
	g, err := gossip.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	view, err := members.New(g, nil)
	if err != nil {
		t.Fatal(err)
	}
	return g, view
}

// startNode runs the node "web-1" and returns the address of its control API.
func startNode(t *testing.T, cfg gossip.Config) string {
	t.Helper()
	_, api := serveNode(t, cfg)
	return api
}

// serveNode is like startNode, but also returns the node.
func serveNode(t *testing.T, cfg gossip.Config) (*gossip.Gossip, string) {
	t.Helper()
	api := "unix:" + filepath.Join(testenv.SocketDir(t), "api")
	control, err := transport.Listen(api)
	if err != nil {
		t.Fatal(err)
	}
	g, view := newNode(t, cfg)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- (&server.Server{Node: g, Config: cfg, Members: view}).Serve(ctx, control) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Serve = %v, want nil", err)
		}
	})
	if len(cfg.Resolvers) == 0 { // a node with seeds cannot become ready until the test starts them
		if err := g.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return g, api
}

// gossipd runs a gossipd command in this process and returns its standard output.
func gossipd(t *testing.T, api, in string, args ...string) (string, error) {
	t.Helper()
	var out strings.Builder
	root := cli.NewCommand("test")
	root.SetArgs(append([]string{"--api", api}, args...))
	root.SetIn(strings.NewReader(in))
	root.SetOut(&out)
	root.SetErr(io.Discard)
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// abandon leaves a stale socket file at path, as a crashed process would.
func abandon(t *testing.T, path string) {
	t.Helper()
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	l.Close()
}

// certify writes ca.pem, node.pem and node.key to dir. The node's certificate is valid for the given DNS names.
func certify(t *testing.T, dir string, names ...string) {
	t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, DNSNames: names,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})))
	write(t, dir, "node.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})))
	write(t, dir, "node.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
}

// write creates a file in dir and returns its path.
func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
