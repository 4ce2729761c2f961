package localhttp_test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/localhttp"
)

func TestCheck(t *testing.T) {
	socket := &net.UnixAddr{Net: "unix", Name: "admin.sock"}
	for _, c := range []struct {
		name                 string
		method, client, host string // the defaults are those of curl on this machine
		server               net.Addr
		header               []string
		isHTTP10             bool
		want                 string // a part of the error, or "" for none
	}{
		{name: "curl"},
		{name: "IPv6", client: "[::1]:5000", host: "[::1]:9090"},
		{name: "IPv4 on a dual-stack socket", client: "[::ffff:127.0.0.1]:5000"},
		{name: "localhost", host: "LocalHost"},
		{name: "unspecified address", host: "[::]:9090"},
		{name: "Unix socket", client: "@", host: "any", server: socket},
		{name: "the page's own form", method: "POST", header: []string{"Origin", "http://127.0.0.1:9090", "Sec-Fetch-Site", "same-origin"}},
		{name: "link on another site", header: []string{"Sec-Fetch-Site", "cross-site"}},

		{name: "another machine", client: "192.0.2.1:5000", want: "over loopback"},
		{name: "unknown kind of connection", client: "pipe", want: "over loopback"},
		{name: "sidecar", client: "127.0.0.6:5000", server: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 9090}, want: "over loopback"},
		{name: "DNS rebinding", host: "other.example:9090", want: "Host"},
		{name: "name that starts with localhost", host: "localhost.other.example", want: "Host"},
		{name: "name that starts with an address", host: "127.0.0.1.other.example", want: "Host"},
		{name: "proxy that keeps Host", host: "192.0.2.2", want: "Host"},
		{name: "X-Forwarded-For", header: []string{"X-Forwarded-For", "127.0.0.1"}, want: "X-Forwarded-For"},
		{name: "X-Forwarded-Proto", header: []string{"X-Forwarded-Proto", ""}, want: "proxy"},
		{name: "Forwarded", header: []string{"Forwarded", "for=192.0.2.1"}, want: "proxy"},
		{name: "X-Real-IP", header: []string{"X-Real-IP", "192.0.2.1"}, want: "proxy"},
		{name: "True-Client-IP", header: []string{"True-Client-IP", "192.0.2.1"}, want: "proxy"},
		{name: "proxy to a Unix socket", client: "@", server: socket, header: []string{"Via", "1.1 proxy"}, want: "proxy"},
		{name: "bare nginx", isHTTP10: true, want: "HTTP/1.0"},
		{name: "form on another site", method: "POST", header: []string{"Sec-Fetch-Site", "cross-site"}, want: "origin"},
		{name: "form on another port", method: "POST", header: []string{"Origin", "http://127.0.0.1:3000"}, want: "origin"},
		{name: "script on another site", header: []string{"Origin", "https://other.example"}, want: "origin"},
	} {
		r := httptest.NewRequest(c.method, "/", nil)
		r.RemoteAddr, r.Host = cmp.Or(c.client, "127.0.0.1:5000"), cmp.Or(c.host, "127.0.0.1:9090")
		r = r.WithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, c.server))
		for i := 0; i < len(c.header); i += 2 {
			r.Header.Set(c.header[i], c.header[i+1])
		}
		if c.isHTTP10 {
			r.ProtoMinor = 0
		}
		if err := localhttp.Check(r); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: Check() = %v, want %q", c.name, err, c.want)
		}
	}
}

func TestCheckOnRealConnections(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if localhttp.Check(r) != nil {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	check := func(name string, client *http.Client, target string, want int) {
		resp, err := client.Get(target)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: status %d, want %d", name, resp.StatusCode, want)
		}
	}

	direct := httptest.NewServer(handler)
	defer direct.Close()
	check("loopback", direct.Client(), direct.URL, http.StatusOK)

	proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: direct.Listener.Addr().String()}))
	defer proxy.Close()
	check("reverse proxy", proxy.Client(), proxy.URL, http.StatusForbidden)

	t.Chdir(t.TempDir()) // the length of a socket's path is limited
	const path = "admin.sock"
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go server.Serve(l)
	defer server.Close()
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", path) }
	check("Unix socket", &http.Client{Transport: &http.Transport{DialContext: dial}}, "http://node/", http.StatusOK)
}
