//go:build unix

package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/conns"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// socketPair returns the daemon's end of a new connection, and a function that closes the client's end and waits until
// the close has arrived.
func socketPair(t *testing.T, network string) (conn net.Conn, abandon func()) {
	address := "127.0.0.1:0"
	if network == "unix" {
		address = filepath.Join(testenv.SocketDir(t), "s")
	}
	l, err := net.Listen(network, address)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial(network, l.Addr().String())
	if err == nil {
		conn, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(); conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn, func() { client.Close(); io.Copy(io.Discard, conn) }
}

// doOn serves a request as if it had arrived on conn, and net/http had not yet looked at the connection again.
func (s *testServer) doOn(conn net.Conn, request, dropIfClosed string, body io.Reader) *httptest.ResponseRecorder {
	ctx, cancel := context.WithTimeout(context.WithValue(s.t.Context(), connKey{}, &conns.Conn{Conn: conn}), 10*time.Second)
	defer cancel()
	method, path, _ := strings.Cut(request, " ")
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, "http://localhost"+path, body)
	r.Header.Set(api.HeaderDropIfClosed, dropIfClosed)
	s.handler.ServeHTTP(w, r)
	return w
}

// An onRead is an empty reader that calls a function.
type onRead func()

func (f onRead) Read([]byte) (int, error) { f(); return 0, io.EOF }

func TestAbandonedChanges(t *testing.T) {
	const body = `{"key":"k","text":"abandoned"}`
	s := newTestServer(t, ClientLimits{})
	for _, network := range []string{"tcp", "unix"} {
		wantDropped := func(conn net.Conn, request string, body io.Reader) {
			w := s.doOn(conn, request, "true", body)
			if value, _ := s.Node.GetInfo("k"); w.Code != 503 || !strings.Contains(w.Body.String(), "dropped") || string(value) != "newer" {
				t.Fatalf("%s on %s: status %d, %s, and k is %q, want it dropped", request, network, w.Code, w.Body, value)
			}
		}
		conn, abandon := socketPair(t, network)
		s.doOn(conn, "PUT /v1/info?key=k", "true", strings.NewReader("newer"))
		abandon()
		for _, request := range []string{"DELETE /v1/info?key=k", "DELETE /v1/infos?all=true", "DELETE /v1/bar?node=7",
			"PUT /v1/presence?session=s", "POST /v1/bootstrap", "POST /v1/forget?node=7", "POST /v1/leave", "POST /"} {
			wantDropped(conn, request, nil)
		}
		for _, request := range []string{"PUT /v1/info?key=k", "PUT /v1/default?key=new", "PUT /v1/repair?key=k", "PUT /v1/hold?key=k",
			"PUT /v1/backup", "PUT /v1/meta", "PUT /v1/bar?node=7", "POST /v1/event?topic=t"} {
			wantDropped(conn, request, strings.NewReader(body))
			late, abandon := socketPair(t, network)
			wantDropped(late, request, io.MultiReader(onRead(abandon), strings.NewReader(body)))
		}

		for _, header := range []string{"", "false", "yes"} {
			w := s.doOn(conn, "PUT /v1/info?key=k", header, strings.NewReader("sent"))
			if w.Code != 200 || (w.Header().Get(api.HeaderWarning) != "") != (header == "yes") {
				t.Errorf("with the header %q: status %d, %v, want 200, and a warning for an invalid value", header, w.Code, w.Header())
			}
		}
	}
}

// TestSendAndClose has net/http notice the close before the handler starts.
func TestSendAndClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", nil)
		h := (&Server{Node: d.Node, Members: d.Members}).handler()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for _, request := range []string{"PUT /v1/info?key=k", "DELETE /v1/info?key=k", "POST /v1/event?topic=t"} {
			method, path, _ := strings.Cut(request, " ")
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, "http://localhost"+path, nil))
			if w.Code != http.StatusOK {
				t.Errorf("%s: status %d, %s, want 200", request, w.Code, w.Body)
			}
		}
	})
}
