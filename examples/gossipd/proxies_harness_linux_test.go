package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// The configurations in the directory proxies.
const (
	nginxFile   = "nginx.conf"
	caddyFile   = "Caddyfile"
	traefikFile = "traefik.yml"
)

// forEachProxy runs a subtest for each configuration.
func forEachProxy(t *testing.T, test func(t *testing.T, file string)) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("requires nginx, Caddy and Traefik: run make servers ONLY=proxy_limits")
	}
	for _, file := range []string{nginxFile, caddyFile, traefikFile} {
		t.Run(file, func(t *testing.T) { test(t, file) })
	}
}

// startDaemonsFor starts a cluster of n daemons with the kind of --proxy-api that the given configuration connects to.
func startDaemonsFor(t *testing.T, file string, n int, args ...string) []*process {
	daemons := startLimiters(t, n, args...)
	if file == traefikFile {
		for _, d := range daemons {
			d.stop(syscall.SIGTERM)
			d.args[len(d.args)-1] = "--proxy-api=:" + freePort(t)
			d.start()
			d.want("ready", "check", "--safe", "--wait=1m")
		}
	}
	return daemons
}

// A proxyEdit replaces all matches of a regular expression in a configuration, as Regexp.ReplaceAllString does.
type proxyEdit struct{ pattern, replacement string }

var (
	// On a busy machine, the short timeouts would admit requests that a test then counts.
	longTimeouts = proxyEdit{`250ms`, "30s"}
	failClosed   = proxyEdit{`.*# fail open\n`, ""}
)

// readProxyFile returns a configuration with the given edits.
func readProxyFile(t *testing.T, file string, edits []proxyEdit) string {
	data, err := os.ReadFile(filepath.Join("proxies", file))
	if err != nil {
		t.Fatal(err)
	}
	text := string(data)
	for _, edit := range edits {
		pattern := regexp.MustCompile(edit.pattern)
		if !pattern.MatchString(text) {
			t.Fatalf("%s has no match for %q", file, edit.pattern)
		}
		text = pattern.ReplaceAllString(text, edit.replacement)
	}
	return text
}

// startProxy runs the proxy of a sample configuration in front of serveSite, and returns its address. The daemon must be
// from startDaemonsFor.
func startProxy(t *testing.T, file string, d *process, edits ...proxyEdit) string {
	app := httptest.NewServer(http.HandlerFunc(serveSite))
	t.Cleanup(app.Close)
	proxy, _ := runProxy(t, file, readProxyFile(t, file, edits), d, app)
	return proxy
}

// runProxy is like startProxy, for the given text of the configuration and the given application.
func runProxy(t *testing.T, file, text string, d *process, app *httptest.Server) (string, *os.Process) {
	dir, port := testenv.SocketDir(t), freePort(t)
	settings := strings.NewReplacer(
		"/run/gossipd/proxy.sock", d.proxySocket(),
		":8100", strings.TrimPrefix(d.args[len(d.args)-1], "--proxy-api="),
		":8080", ":"+port,
		":8089", ":"+freePort(t),
		"127.0.0.1:9000", app.Listener.Addr().String(),
		"\n{\n", "\n{\nadmin off\n",
	).Replace(text)

	var cmd *exec.Cmd
	switch file {
	case caddyFile:
		cmd = exec.CommandContext(t.Context(), "caddy", "run", "--config", write(t, dir, file, settings))
		cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+dir, "XDG_DATA_HOME="+dir)
	case traefikFile:
		cmd = exec.CommandContext(t.Context(), "traefik", "--configFile="+write(t, dir, file, settings))
		cmd.Dir = dir
	case nginxFile:
		settings = `daemon off; master_process off; pid pid; events {} http { access_log off; client_body_temp_path .;
			proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;` + settings + "}"
		if os.Geteuid() == 0 {
			settings = "user root;" + settings // some builds default to a group that does not exist
		}
		cmd = exec.CommandContext(t.Context(), "nginx", "-e", "stderr", "-p", dir, "-c", write(t, dir, file, settings))
	}
	proxy := "127.0.0.1:" + port
	startServer(t, cmd, "tcp", proxy)

	// Traefik listens before it has loaded its routes.
	for tries := 0; ask(t, "127.0.0.1", proxy, "GET /", "").StatusCode == http.StatusNotFound; tries++ {
		if tries == 600 {
			t.Fatal("the proxy has no route to the application")
		}
		time.Sleep(50 * time.Millisecond)
	}
	return proxy, cmd.Process
}

// startServer starts cmd, which must end with the test's context, and waits until it listens on the given address.
func startServer(t *testing.T, cmd *exec.Cmd, network, address string) {
	var output strings.Builder
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Wait()
		if t.Failed() {
			t.Logf("output of %s:\n%.3000s", cmd.Path, &output)
		}
	})
	for tries := 0; ; tries++ {
		conn, err := net.Dial(network, address)
		if err == nil {
			conn.Close()
			return
		}
		if tries == 600 {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// ask sends a request of the form "METHOD PATH" to a proxy from the given IP address. The argument rest has further
// headers, and any body. A response with status 200 must be from the application, and after an upgrade the
// application must echo a line.
func ask(t *testing.T, from, proxy, request, rest string) *http.Response {
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", proxy)
	if err != nil {
		t.Error(err)
		return &http.Response{Body: http.NoBody}
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: shop.example:8443\r\n%s\r\n", request, rest) // a proxy may refuse before the end

	method, _, _ := strings.Cut(request, " ")
	in := bufio.NewReader(conn)
	resp, err := http.ReadResponse(in, &http.Request{Method: method})
	if err != nil {
		t.Error(err)
		return &http.Response{Body: http.NoBody}
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		fmt.Fprintln(conn, "hello")
		if line, err := in.ReadString('\n'); line != "hello\n" {
			t.Errorf("the upgraded connection returns %q, %v, want hello", line, err)
		}
	}

	got, _ := io.ReadAll(resp.Body)
	resp.Body = io.NopCloser(bytes.NewReader(got))
	_, body, _ := strings.Cut(rest, "\r\n\r\n")
	if want := siteResponse(method, []byte(body)); resp.StatusCode == http.StatusOK && string(got) != want {
		t.Errorf("%s has the body %.120q, want %q", request, got, want)
	}
	return resp
}

// serveSite is the application behind the proxies. It responds with siteResponse, or echoes the bytes after a WebSocket upgrade.
func serveSite(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path == "/missing":
		http.NotFound(w, r)
	case r.URL.Path == "/forbidden":
		http.Error(w, "the application forbids this", http.StatusForbidden)
	case r.URL.Path == "/busy":
		w.Header().Set("Retry-After", "7")
		w.Header().Set("Cache-Control", "private")
		http.Error(w, "the application is busy", http.StatusTooManyRequests)
	case r.URL.Path == "/error-page":
		fmt.Fprint(w, "the site's error page")
	case r.URL.Path == "/handed-over":
		w.Header().Set("X-Accel-Redirect", "/")
		w.WriteHeader(http.StatusAccepted)
	case r.Header.Get("Upgrade") == "websocket" && strings.EqualFold(r.Header.Get("Connection"), "upgrade"):
		conn, in, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		io.Copy(conn, in)
	default:
		body, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, siteResponse(r.Method, body))
	}
}

// siteResponse returns the application's response to a request. It has a checksum of the body instead of a copy, because a
// proxy that uses net/http can truncate a long response to an upload. Its server closes the request's body when the response
// begins, and if its client has yet to read the end of that body, the client closes the connection to the application.
func siteResponse(method string, body []byte) string {
	return fmt.Sprintf("application: %s, %d bytes, SHA-256 %x", method, len(body), sha256.Sum256(body))
}

// wantStatuses calls send once for each status, and compares the responses with them.
func wantStatuses(t *testing.T, what string, send func() *http.Response, want ...int) {
	t.Helper()
	var got []int
	for range want {
		got = append(got, send().StatusCode)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: statuses %v, want %v", what, got, want)
	}
}
