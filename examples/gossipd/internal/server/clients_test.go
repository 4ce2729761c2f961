package server

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
	"github.com/grapevine-go/grapevine/gossip"
)

// A testServer serves the control API on a Unix socket. It does not sweep unless the test does.
type testServer struct {
	*Server
	t       *testing.T
	socket  string
	handler http.Handler
	ended   chan string // receives the path of each request on the socket, after its handler has returned
}

func newTestServer(t *testing.T, limits ClientLimits) *testServer {
	g, view := newNode(t, gossip.Config{})
	stop := g.Start(context.Background())
	t.Cleanup(func() { stop() })
	if err := g.WaitReady(t.Context()); err != nil { // until then, the server refuses an export
		t.Fatal(err)
	}
	s := &testServer{
		Server: &Server{Node: g, Members: view, Limits: limits},
		t:      t, socket: filepath.Join(testenv.SocketDir(t), "s"), ended: make(chan string, 100),
	}
	s.handler = s.Server.handler()
	l, err := net.Listen("unix", s.socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() { s.ended <- r.URL.Path }()
		s.handler.ServeHTTP(w, r)
	})}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return s
}

// open sends a request line, followed by the rest of the headers and any part of the body. It returns once the
// response headers have arrived.
func (s *testServer) open(request, rest string) *http.Response {
	s.t.Helper()
	conn, err := net.Dial("unix", s.socket)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\n%s", request, rest); err != nil {
		s.t.Fatalf("%s: %v", request, err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		s.t.Fatalf("%s: %v", request, err)
	}
	return resp
}

func (s *testServer) do(method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body)))
	return w
}

// sweepUntilClosed sweeps as if the given time had passed, until a request is closed, and waits for its handler. It
// has to repeat the sweep, because nothing signals that a handler has filled the socket's buffer.
func (s *testServer) sweepUntilClosed(after time.Duration, heapFull bool) string {
	for len(s.clients.sweep(time.Now().Add(after), heapFull)) == 0 {
		runtime.Gosched()
	}
	return <-s.ended
}

// awaitWrites waits until no handler is in the middle of a write. A client can receive a response before the write has
// returned, and a sweep at a later time would take that write for a stall.
func (s *testServer) awaitWrites() {
	s.clients.mu.Lock()
	active := slices.Collect(maps.Keys(s.clients.active))
	s.clients.mu.Unlock()
	for _, c := range active {
		for c.blockedSince.Load() != nil {
			runtime.Gosched()
		}
	}
}

// TestOversizedBody checks that the response arrives although the client never finishes its body, and that a client
// that does send all of it before reading gets the response too.
func TestOversizedBody(t *testing.T) {
	s := newTestServer(t, ClientLimits{})
	over := strings.Repeat("x", 1<<20+1)
	for _, request := range []string{"PUT /v1/info?key=k", "PUT /v1/default?key=k", "PUT /v1/bar?node=7"} {
		for name, rest := range map[string]string{
			"declared":  "Content-Length: 62914560\r\n\r\n",
			"expecting": "Content-Length: 62914560\r\nExpect: 100-continue\r\n\r\n",
			"chunked":   "Transfer-Encoding: chunked\r\n\r\n3c00000\r\n" + over,
			"complete":  fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(over), over),
		} {
			resp := s.open(request, rest)
			text, err := io.ReadAll(resp.Body)
			if resp.StatusCode != http.StatusRequestEntityTooLarge || !strings.Contains(string(text), "--max-value") {
				t.Errorf("%s, %s: %s, %q, %v, want status 413 and the flag", request, name, resp.Status, text, err)
			}
		}
	}
}

func TestOversizedImportLine(t *testing.T) {
	s := newTestServer(t, ClientLimits{})
	s.Config.Limits.Value = 20_000
	line := func(key, text string) string { return `{"key":"` + key + `","text":"` + text + "\"}\n" }
	w := s.do("PUT", "/v1/backup", line("long", strings.Repeat("x", 200_000))+line("escaped", strings.Repeat(`\u0000`, 20_000)))
	if text := w.Body.String(); !strings.Contains(text, "line 1: ") || !strings.Contains(text, "--max-value") {
		t.Errorf("import = %q, want an error for line 1 that names the flag", text)
	}
	if value, err := s.Node.GetInfo("escaped"); len(value) != 20_000 {
		t.Errorf("the line after the oversized one has %d bytes (%v), want 20000", len(value), err)
	}
}

// TestLargeValues compares the encoding in pieces with that of package json.
func TestLargeValues(t *testing.T) {
	s := newTestServer(t, ClientLimits{})
	const key = `k,"raw_bytes":"","text":""`
	for _, unit := range []string{"é€😀<\"\x00", "\xff\x00"} {
		value := strings.Repeat(unit, 3*pieceSize/len(unit))
		if err := s.Node.Put(t.Context(), key, []byte(value), nil); err != nil {
			t.Fatal(err)
		}
		got := s.do("GET", "/v1/infos?prefix=k", "").Body.String()
		var list []api.Info
		if err := json.Unmarshal([]byte(got), &list); err != nil {
			t.Fatal(err)
		}
		list[0].Key, list[0].RawBytes, list[0].Text = key, []byte(value), ""
		if unit[0] != 0xff {
			list[0].Text = value
		}
		if want, _ := json.Marshal(list); got != string(want)+"\n" {
			t.Errorf("list of %q = %.200q, want %.200q", unit, got, want)
		}
		backup := s.do("GET", "/v1/backup", "").Body.String()
		if strings.ContainsFunc(backup, func(r rune) bool { return r > 127 }) {
			t.Errorf("export of %q is not ASCII", unit)
		}
		other := newTestServer(t, ClientLimits{})
		w := other.do("PUT", "/v1/backup", backup)
		if got, _ := other.Node.GetInfo(key); string(got) != value {
			t.Errorf("export and import of %q changed the value: %s", unit, w.Body)
		}
	}
}

func TestWatchLimitAndStall(t *testing.T) {
	s := newTestServer(t, ClientLimits{Watches: 2})
	s.do("PUT", "/v1/info?key=big", strings.Repeat("x", 1<<20))
	// This watch has nothing to send, and must stay open.
	s.open("GET /v1/watch-events?topic=idle", "\r\n")
	s.awaitWrites()
	s.open("GET /v1/watch?prefix=big", "\r\n")
	resp := s.open("GET /v1/watch?prefix=other", "\r\n")
	if resp.StatusCode != http.StatusServiceUnavailable {
		t.Fatalf("third watch: %s, want status 503", resp.Status)
	}
	if text, _ := io.ReadAll(resp.Body); !strings.Contains(string(text), "--max-watches") {
		t.Errorf("third watch: %q, want the flag", text)
	}
	<-s.ended
	if closed := s.clients.sweep(time.Now().Add(DefaultStallTimeout/2), false); closed != nil {
		t.Errorf("closed before the timeout: %v", closed)
	}
	if path := s.sweepUntilClosed(DefaultStallTimeout, false); path != "/v1/watch" {
		t.Errorf("closed %s, want the stalled watch", path)
	}
	if resp := s.open("GET /v1/watch?prefix=big", "\r\n"); resp.StatusCode != http.StatusOK {
		t.Errorf("watch after one was closed: %s, want status 200", resp.Status)
	}
	s.sweepUntilClosed(0, true) // a full heap does not wait for the timeout
}

// TestStalledRequest checks that a stalled request keeps its memory until another request needs it.
func TestStalledRequest(t *testing.T) {
	big := strings.Repeat("x", 1<<20)
	for _, c := range []struct{ request, rest, next string }{
		{"GET /v1/backup", "\r\n", "/v1/keys"},
		{"GET /v1/infos", "\r\n", "/v1/backup"},
		{"GET /v1/watch", "\r\n", "/v1/infos"},
		{"GET /v1/info?key=big", "\r\n", "/v1/explain?key=big"},
		{"PUT /v1/info?key=k", "Content-Length: 1000000\r\nExpect: 100-continue\r\n\r\n", "/v1/info?key=big"},
	} {
		s := newTestServer(t, ClientLimits{Buffers: 1 << 20})
		s.do("PUT", "/v1/info?key=big", big)
		s.open(c.request, c.rest)
		if w := s.do("PUT", "/v1/info?key=small", "v"); w.Code != http.StatusOK {
			t.Errorf("small write during %s: status %d", c.request, w.Code)
		}
		if closed := s.clients.sweep(time.Now().Add(shortStall), false); closed != nil {
			t.Errorf("closed although nothing was waiting: %v", closed)
		}
		next := make(chan int)
		go func() { next <- s.do("GET", c.next, "").Code }()
		if path := s.sweepUntilClosed(shortStall, false); !strings.Contains(c.request, path) {
			t.Errorf("closed %s, want %s", path, c.request)
		}
		if code := <-next; code != http.StatusOK {
			t.Errorf("GET %s after %s: status %d", c.next, c.request, code)
		}
	}
}
