//go:build unix

package server

import (
	"context"
	"io"
	"net"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/conns"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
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
func (s *testServer) doOn(conn net.Conn, request string, body io.Reader) *httptest.ResponseRecorder {
	ctx, cancel := context.WithTimeout(context.WithValue(s.t.Context(), connKey{}, &conns.Conn{Conn: conn}), 10*time.Second)
	defer cancel()
	method, path, _ := strings.Cut(request, " ")
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, "http://localhost"+path, body)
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
			w := s.doOn(conn, request, body)
			if value, _ := s.Node.GetInfo("k"); w.Code != 503 || !strings.Contains(w.Body.String(), "dropped") || string(value) != "newer" {
				t.Fatalf("%s on %s: status %d, %s, and k is %q, want it dropped", request, network, w.Code, w.Body, value)
			}
		}
		conn, abandon := socketPair(t, network)
		s.doOn(conn, "PUT /v1/info?key=k", strings.NewReader("newer"))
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
	}
}
