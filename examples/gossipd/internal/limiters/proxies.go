package limiters

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

// DecideForProxy serves /v1/allow/LIMITER/HEADER. It adds the headers of the response to h, and returns its status and text.
//
// A proxy passes on much of its client's request: the method, the host, the query, other headers and, in the case of
// Envoy, the path as a suffix. All of that is ignored, so that the client cannot choose its tenant, limiter or cost.
func (s *Set) DecideForProxy(h http.Header, r *http.Request) (status int, text string) {
	if !strings.HasPrefix(r.RequestURI, "/") {
		// If its client asks for "x:http://host/path", Caddy sends the part after "x:" in place of the configured path.
		return http.StatusBadRequest, "the target of the request must be a path\n"
	}
	rest, isRoute := strings.CutPrefix(r.URL.Path, api.AllowPath+"/")
	name, rest, _ := strings.Cut(rest, "/")
	header, _, _ := strings.Cut(rest, "/")
	if !isRoute || header == "" {
		if r.URL.Path != "/health" && s.pathLog.IsDue() { // the health check of the shipped Caddyfile expects this 404
			slog.Warn("a request to --proxy-api has a wrong path; make the proxy ask /v1/allow/LIMITER/HEADER",
				"path", fmt.Sprintf("%.80s", r.URL.Path))
		}
		return http.StatusNotFound, "this address serves only /v1/allow/LIMITER/HEADER\n"
	}

	tenant, err := s.tenantOf(r, header)
	if err != nil {
		if s.headerLog.IsDue() {
			slog.Warn("a request to --proxy-api names no tenant", "limiter", fmt.Sprintf("%.80s", name), "err", err)
		}
		return http.StatusBadRequest, err.Error() + "\n"
	}
	switch result, err := s.Decide(h, name, tenant, 1); {
	case errors.Is(err, ErrTooManyTenants):
		return http.StatusServiceUnavailable, err.Error() + "\n"
	case err != nil:
		return http.StatusBadRequest, err.Error() + "\n"
	case !result.Allowed:
		return http.StatusTooManyRequests, "Too Many Requests\n"
	}
	return http.StatusOK, "" // nginx and Caddy would close the connection instead of reading a body
}

// tenantOf returns the tenant in the named header. Of X-Forwarded-For, it takes the client's address, and names the tenant
// as a Go program does.
func (s *Set) tenantOf(r *http.Request, name string) (string, error) {
	if r.Host != "" && strings.EqualFold(name, "Host") { // net/http removes it from the headers
		// A client must not get a new limit by spelling the site's name differently.
		return strings.TrimSuffix(strings.ToLower((&url.URL{Host: r.Host}).Hostname()), "."), nil
	}
	values := r.Header.Values(name)
	if len(values) > 0 && strings.EqualFold(name, "X-Forwarded-For") {
		client := forwardedClient(values[len(values)-1])
		tenant, ok := tenantAt(client)
		// An error would take down a site whose proxy listens on a Unix socket, and reports the address "unix:".
		if !ok && s.addressLog.IsDue() {
			slog.Warn("X-Forwarded-For does not end with an IP address, so these requests share one limit; make the proxy set it",
				"address", fmt.Sprintf("%.80s", client), "tenant", tenant)
		}
		return tenant, nil
	}
	if len(values) != 1 {
		return "", fmt.Errorf("the request must have exactly one header %.40q: make the proxy set it", name)
	}
	return values[0], nil
}

// tenantAt returns the tenant of a client's address, and reports whether the address is valid.
func tenantAt(address string) (tenant string, ok bool) {
	if addr, err := netip.ParseAddr(address); err == nil && addr.Is4() {
		return address, true // a valid IPv4 address has only one spelling, so the usual case needs no allocation
	}
	tenant = ratelimit.ByAddress(&http.Request{RemoteAddr: address})
	return tenant, tenant != netip.Addr{}.String()
}
