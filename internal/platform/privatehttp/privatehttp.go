// Package privatehttp protects a listener that the application has declared private from the web pages that an operator's
// browser has open. It does not decide who is an operator: a request that a proxy has forwarded can look exactly like curl's.
package privatehttp

import (
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// These are the errors of [Check]. They may be shown to the client.
var (
	ErrHost   = errors.New("the Host header is neither localhost nor an IP address of the listener")
	ErrOrigin = errors.New("a browser has sent the request for a page of another origin")
)

// A Guard refuses the requests that a browser may have sent on behalf of another site. The zero value trusts no other
// origin. Check is safe for concurrent use, but Trust is not.
type Guard struct {
	origins http.CrossOriginProtection
	hosts   []string // the host names of the trusted origins, in lower case
}

// Trust accepts an origin such as "http://ops.example", and its host name. It ignores a path, and an invalid origin, which
// could never match.
func (g *Guard) Trust(origin string) {
	u, err := url.Parse(origin)
	if err == nil && g.origins.AddTrustedOrigin(u.Scheme+"://"+u.Host) == nil {
		g.hosts = append(g.hosts, strings.ToLower(u.Hostname()))
	}
}

// Check returns [ErrHost] or [ErrOrigin] if r may have been sent on behalf of another site, and otherwise nil.
func (g *Guard) Check(r *http.Request) error {
	if !g.isOwnHost(r) {
		return ErrHost
	}
	return g.CheckOrigin(r)
}

// CheckOrigin is like [Guard.Check], but accepts any Host.
func (g *Guard) CheckOrigin(r *http.Request) error {
	// CrossOriginProtection passes every GET, because browsers keep the response from other origins. They do not if the program
	// wraps its handlers in a permissive CORS policy. Such a GET has an Origin, and following a link has none.
	checked := *r
	if r.Header.Get("Origin") != "" {
		checked.Method = http.MethodPost
	}
	if g.origins.Check(&checked) != nil {
		return ErrOrigin
	}
	return nil
}

// isOwnHost reports whether the Host of r means the listener, whatever DNS says. In DNS rebinding, a site points its own name at
// the listener, and so becomes the origin of the handler. A server on all interfaces prints the unspecified address as its own.
func (g *Guard) isOwnHost(r *http.Request) bool {
	name := strings.ToLower((&url.URL{Host: r.Host}).Hostname())
	ip := net.ParseIP(name)
	if name == "localhost" || ip.IsLoopback() || ip.IsUnspecified() || slices.Contains(g.hosts, name) {
		return true
	}
	switch server := r.Context().Value(http.LocalAddrContextKey).(type) {
	case *net.TCPAddr:
		// Both the name and the address of httptest.NewTestServer are reserved for documentation.
		isTestServer := name == "example.com" && server.IP.Equal(net.IPv4(192, 0, 2, 1))
		return isTestServer || ip != nil && ip.Equal(server.IP)
	case net.Addr:
		return server.Network() == "unix" // browsers cannot connect, and other clients make up a name
	}
	return false
}
