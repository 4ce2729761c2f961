package server

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/nodeview"
	"github.com/grapevine-go/grapevine/resolver"
)

// A daemon is a Server that runs in a synctest bubble, and serves its API over pipes. It is its own listener.
type daemon struct {
	*Server
	t      *testing.T
	stop   func() // stops the daemon as SIGTERM does, and waits for that
	conns  chan net.Conn
	closed chan struct{}

	isCutOff bool // the test stops the daemon while it cannot reach its peers, so it may report lost writes
}

// startDaemon starts a daemon that joins the others on network, and waits until it has caught up. If configure is not
// nil, it may change the server's settings, including its Config.
func startDaemon(t *testing.T, network *gossiptest.Network, name string, configure func(*Server)) *daemon {
	t.Helper()
	d := launchDaemon(t, network, name, configure)
	if err := nodeview.WaitCaughtUp(t.Context(), d.Node); err != nil {
		t.Fatal(err)
	}
	settle()
	return d
}

// launchDaemon is like startDaemon, but does not wait.
func launchDaemon(t *testing.T, network *gossiptest.Network, name string, configure func(*Server)) *daemon {
	t.Helper()
	s := &Server{Config: gossip.Config{ClusterID: "demo", Name: name, Transport: network.Listen(name), Seed: 1,
		Resolvers: []resolver.Resolver{network.Resolver()}, Logger: slog.New(slog.DiscardHandler)}}
	if configure != nil {
		configure(s)
	}
	var err error
	if s.Node, err = gossip.New(s.Config); err != nil {
		t.Fatal(err)
	}
	if err := s.Describe(t.Context(), name, "127.0.0.1:8000"); err != nil {
		t.Fatal(err)
	}
	if s.Members, err = members.New(s.Node, nil); err != nil {
		t.Fatal(err)
	}
	d := &daemon{Server: s, t: t, conns: make(chan net.Conn), closed: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := s.Serve(ctx, d); err != nil && !(d.isCutOff && errors.Is(err, errUnconfirmed)) {
			t.Errorf("Serve = %v, want nil", err)
		}
	})
	d.stop = func() { cancel(); serving.Wait() }
	t.Cleanup(func() {
		d.stop()
		time.Sleep(time.Second) // net/http sleeps before it closes a connection with an unread request, and nothing waits for that
	})
	return d
}

// settle waits until all nodes have received the writes so far.
func settle() {
	synctest.Sleep(200 * time.Millisecond)
}

func (d *daemon) Accept() (net.Conn, error) {
	select {
	case conn := <-d.conns:
		return conn, nil
	case <-d.closed:
		return nil, net.ErrClosed
	}
}

func (d *daemon) Close() error   { close(d.closed); return nil }
func (d *daemon) Addr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "pipe"} }

// send sends a request of the form "METHOD PATH" on a connection of its own, which closes when ctx is done.
func (d *daemon) send(ctx context.Context, request, body string) (*http.Response, error) {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(ctx, method, "http://localhost"+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded") // as curl does
	dial := func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		d.conns <- server
		return client, nil
	}
	return (&http.Transport{DisableKeepAlives: true, DialContext: dial}).RoundTrip(r)
}

// want sends a request, and fails the test unless the response has the given status and contains text.
func (d *daemon) want(request, body string, status int, text string) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	resp, err := d.send(ctx, request, body)
	if err != nil {
		d.t.Fatalf("%.100s: %v", request, err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status || !strings.Contains(string(got), text) {
		d.t.Errorf("%.100s: status %d, %.400s, %v, want %d and %s", request, resp.StatusCode, got, err, status, text)
	}
}
