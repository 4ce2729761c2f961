package privatehttp_test

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/privatehttp"
)

func TestCheck(t *testing.T) {
	var guard privatehttp.Guard
	guard.Trust("http://Ops.example:8000/status/")
	guard.Trust("http://console.example")
	guard.Trust("no-scheme.example")
	socket := &net.UnixAddr{Net: "unix", Name: "admin.sock"}
	loopback := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9090}
	for _, c := range []struct {
		name         string
		method, host string // the defaults are those of curl on this machine
		server       net.Addr
		header       []string
		want         error
	}{
		{name: "curl"},
		{name: "IPv6", host: "[::1]:9090"},
		{name: "localhost", host: "LocalHost"},
		{name: "unspecified address", host: "[::]:9090"},
		{name: "address on a private network", host: "10.0.0.7:9090", server: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 7), Port: 9090}},
		{name: "Unix socket", host: "any", server: socket},
		{name: "trusted name", host: "ops.example:8000"},
		{name: "trusted origin", method: "POST", header: []string{"Origin", "http://console.example"}},
		{name: "proxy for operators", header: []string{"X-Forwarded-For", "192.0.2.1"}},
		{name: "the page's own form", method: "POST", header: []string{"Origin", "http://127.0.0.1:9090", "Sec-Fetch-Site", "same-origin"}},
		{name: "link on another site", header: []string{"Sec-Fetch-Site", "cross-site"}},

		{name: "DNS rebinding", host: "other.example:9090", server: loopback, want: privatehttp.ErrHost},
		{name: "another address", host: "10.0.0.7:9090", server: loopback, want: privatehttp.ErrHost},
		{name: "name that starts with localhost", host: "localhost.other.example", want: privatehttp.ErrHost},
		{name: "name that starts with an address", host: "127.0.0.1.other.example", want: privatehttp.ErrHost},
		{name: "name of an invalid origin", host: "no-scheme.example", want: privatehttp.ErrHost},
		{name: "name of a test server on a real socket", host: "example.com", server: loopback, want: privatehttp.ErrHost},
		{name: "form on another site", method: "POST", header: []string{"Sec-Fetch-Site", "cross-site"}, want: privatehttp.ErrOrigin},
		{name: "form on another port", method: "POST", header: []string{"Origin", "http://127.0.0.1:3000"}, want: privatehttp.ErrOrigin},
		{name: "script on another site", header: []string{"Origin", "https://other.example"}, want: privatehttp.ErrOrigin},
	} {
		r := httptest.NewRequestWithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, c.server), c.method, "/", nil)
		r.Host = cmp.Or(c.host, "127.0.0.1:9090")
		for i := 0; i < len(c.header); i += 2 {
			r.Header.Set(c.header[i], c.header[i+1])
		}
		if err := guard.Check(r); !errors.Is(err, c.want) {
			t.Errorf("%s: Check() = %v, want %v", c.name, err, c.want)
		}
	}
}

func TestCheckOnTestServer(t *testing.T) {
	server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if new(privatehttp.Guard).Check(r) != nil {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	client := server.Client() // sets server.URL
	for target, want := range map[string]int{
		server.URL: http.StatusOK, "http://localhost": http.StatusOK, "http://other.example": http.StatusForbidden,
	} {
		resp, err := client.Get(target)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("GET %s: status %d, want %d", target, resp.StatusCode, want)
		}
	}
}
