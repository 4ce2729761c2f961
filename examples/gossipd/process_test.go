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
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/cli"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/server"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// TestMain builds gossipd for the tests that run it as a process, with the race detector if these
// tests have it.
func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "gossipd")
	if err != nil {
		panic(err)
	}
	os.Setenv("GOSSIPD_TEST_BINARY", filepath.Join(dir, "gossipd"))
	var race bool
	if tests, ok := debug.ReadBuildInfo(); ok {
		race = slices.Contains(tests.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
	}
	code := 1
	build := exec.Command("go", "build", fmt.Sprintf("-race=%t", race), "-o", os.Getenv("GOSSIPD_TEST_BINARY"), ".")
	if text, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "%v: %v\n%s", build, err, text)
	} else {
		code = m.Run()
	}
	os.RemoveAll(dir)
	os.Exit(code)
}

// process is a gossipd node in a process of its own.
type process struct {
	t    *testing.T
	name string
	args []string // of "gossipd run"
	env  []string // added to that of the tests
	api  string   // address of its control API

	binary string // "": the one of TestMain
	cmd    *exec.Cmd
	logs   logs // may be read once cmd has ended
}

// logs are the lines that a process has logged.
type logs struct {
	text  bytes.Buffer
	begun chan struct{} // closed at the next line that is no warning; nil: closed already
}

func (l *logs) Write(text []byte) (int, error) {
	for line := range bytes.Lines(text) {
		if l.begun != nil && !bytes.Contains(line, []byte("WARN")) { // those are about settings, before anything starts
			close(l.begun)
			l.begun = nil
		}
	}
	return l.text.Write(text)
}

// newProcess returns a process that is not started yet. If the test fails, it shows the log.
func newProcess(t *testing.T, name string, args ...string) *process {
	p := &process{t: t, name: name, api: "--api=unix:" + filepath.Join(t.TempDir(), "api")}
	p.args = append(append([]string{"run"}, args...), p.api)
	t.Cleanup(func() {
		if p.cmd != nil {
			p.end(os.Kill)
		}
		if t.Failed() {
			t.Logf("log of %s:\n%s", name, &p.logs.text)
		}
	})
	return p
}

// start starts the process, for the first time or again, and waits until its control API is there:
// that listens before the process logs more than warnings.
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

// end sends the process a signal, waits for it and returns its exit status, which is -1 if the
// signal has killed it.
func (p *process) end(s os.Signal) int {
	p.cmd.Process.Signal(s)
	p.cmd.Wait()
	return p.cmd.ProcessState.ExitCode()
}

// ask runs a client command and returns its output and exit status.
func (p *process) ask(args ...string) (out string, code int) {
	p.t.Helper()
	cmd := command(p.t, append(args, p.api)...)
	text, _ := cmd.CombinedOutput()
	return string(text), cmd.ProcessState.ExitCode()
}

// want runs a client command that has to succeed with this in its output.
func (p *process) want(want string, args ...string) {
	p.t.Helper()
	if out, code := p.ask(args...); code != 0 || !strings.Contains(out, want) {
		p.t.Fatalf("on %s, gossipd %s: exit status %d, %q, want 0 and %q", p.name, strings.Join(args, " "), code, out, want)
	}
}

// follow runs a client command that prints lines until the test ends. The function that it returns
// reads lines up to one that begins with prefix.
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
		p.t.Fatalf("on %s, gossipd %s ends without a line %q", p.name, strings.Join(args, " "), prefix)
		return ""
	}
}

// command returns gossipd with these arguments, as a process that is not started yet. It is killed
// at the end of the test, or after two minutes, so that no test waits forever.
func command(t *testing.T, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return exec.CommandContext(ctx, os.Getenv("GOSSIPD_TEST_BINARY"), args...)
}

// hosts are the addresses of this machine at which the nodes of a test listen. They leave out
// 127.0.0.1, from which nodes dial.
var hosts = [...]string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}

// freePort returns a port that is free at all hosts.
func freePort(t *testing.T) string {
	t.Helper()
	first, err := net.Listen("tcp", hosts[0]+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	_, port, err := net.SplitHostPort(first.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// nameServer answers the DNS names that records has, and returns its address.
func nameServer(t *testing.T, records map[string][]string) string {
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
		w.WriteMsg(answer) // an error means that the process is gone
	})}
	var serving sync.WaitGroup
	serving.Go(func() { server.ActivateAndServe() }) // fails once conn is closed
	t.Cleanup(func() {
		conn.Close()
		serving.Wait()
	})
	return conn.LocalAddr().String()
}

// fetch sends "METHOD PATH" to the control API. Of a watch, it reads only the first event.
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

func get(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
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

// newNode returns the node "web-1" with its members. cfg has what else is special about it.
func newNode(t *testing.T, cfg gossip.Config) (*gossip.Gossip, *members.View) {
	t.Helper()
	tr, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	cfg.ClusterID, cfg.Name, cfg.Transport = "demo", "web-1", tr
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
	api := "unix:" + filepath.Join(t.TempDir(), "api")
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
			t.Errorf("serve = %v, want nil", err)
		}
	})
	if len(cfg.Resolvers) == 0 { // else the test decides when there are others
		if err := g.WaitCaughtUp(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return api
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

// abandon leaves the file of a socket, as a crash does.
func abandon(t *testing.T, path string) {
	t.Helper()
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	l.Close()
}

// certify writes ca.pem, node.pem and node.key to a folder. The certificate of the node is valid for
// these DNS names.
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

// write writes a file to a folder and returns its path.
func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
