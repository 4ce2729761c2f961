package resolver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/platform/lookup"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/transport"
)

// requestTimeout limits an HTTP request, including reading the response body.
const requestTimeout = 10 * time.Second

// HTTP returns a resolver that sends a GET request to address on every call. An address without a scheme, such as
// "host:port/path", uses plain HTTP. Nodes dial whatever the server returns, so the server must be as trustworthy
// as your DNS server.
//
// The response must have status 200 and arrive within 10 seconds. Its body has the same format as a [File]: one
// address per line or a JSON array of strings, up to 1 MiB. Redirects are followed only to the same host and never
// from https to http, unless opts.Client has its own CheckRedirect.
//
// The server may be a load balancer in front of nodes that serve [Handler]. Each call opens a new connection, so
// that it can reach a different node, unless opts.Client has an idle connection to reuse. Without opts.Client, the
// resolver honors HTTP_PROXY, HTTPS_PROXY and NO_PROXY, and its errors name the proxy.
func HTTP(address string, opts *Options) (Resolver, error) {
	r, err := newHTTP(address, opts)
	if err != nil {
		return nil, invalid("resolver for HTTP server", withScheme(address), err)
	}
	return r, nil
}

// withScheme returns address as a URL, whose scheme is http unless it has one.
func withScheme(address string) string {
	if scheme, _, ok := strings.Cut(address, "://"); ok && !strings.ContainsAny(scheme, ":/?@") {
		return address
	}
	return "http://" + address
}

func newHTTP(address string, opts *Options) (Resolver, error) {
	address = withScheme(address)
	u, err := url.Parse(address)
	switch {
	case err != nil: // its text may quote a part of the password
		return nil, errors.New("invalid URL: check its host and port, and percent-encode special characters")
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, fmt.Errorf("scheme %q is neither http nor https", u.Scheme)
	case u.Hostname() == "":
		return nil, errors.New("no host")
	}
	// An unescaped '/', '?' or '#' ends a password or a token early, and its start is then taken for the host or the port.
	_, rest, _ := strings.Cut(address, "://")
	isAmbiguous := strings.ContainsAny(rest[:strings.LastIndex(rest, "@")+1], "/?#")
	if err := checkHost(u.Hostname()); err != nil && !isAmbiguous {
		return nil, err
	}
	shown := redact.URL(address)
	var client http.Client
	if opts != nil && opts.Client != nil {
		client = *opts.Client
	}
	if client.CheckRedirect == nil {
		client.CheckRedirect = checkRedirect
	}
	return Func(func(ctx context.Context) ([]transport.Addr, error) {
		client, proxy := client, ""
		if client.Transport == nil {
			own := newTransport(&proxy)
			client.Transport = own
			if t, isCopy := own.(*http.Transport); isCopy {
				// Close the cloned transport's connections on return. This also closes a connection whose dial
				// completes only after the request was canceled.
				defer t.CloseIdleConnections()
			}
		}
		l, err := get(ctx, &client, u, opts)
		if err != nil && isAmbiguous {
			err = errors.New("the request has failed, but its error is hidden because the URL has an ambiguous '@': " +
				"percent-encode special characters")
		}
		if err != nil && proxy != "" {
			err = fmt.Errorf("through the proxy %s: %w", proxy, err)
		}
		if err != nil {
			return nil, wrapContextErr(ctx, fmt.Errorf("get %s: %w", shown, redact.Error(err)))
		}
		addrs, err := l.resolve(ctx, opts)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", shown, err)
		}
		return addrs, nil
	}), nil
}

// newTransport returns a clone of http.DefaultTransport that shares no idle connections with the application and
// dials with [lookup.Dial]. Each request stores the URL of its proxy in *proxy, or "" if it uses no proxy.
func newTransport(proxy *string) http.RoundTripper {
	t, ok := http.DefaultTransport.(*http.Transport)
	if !ok {
		return http.DefaultTransport // the application has replaced the default with a type that cannot be cloned
	}
	t = t.Clone()
	if choose := t.Proxy; choose != nil {
		t.Proxy = func(r *http.Request) (*url.URL, error) {
			u, err := choose(r)
			*proxy = ""
			if u != nil {
				*proxy = redact.URL(u.String())
			}
			return u, err
		}
	}
	dial := t.DialContext
	if reflect.ValueOf(dial).Pointer() != reflect.ValueOf(new(net.Dialer).DialContext).Pointer() {
		return t // keep the application's custom dialer, which may need the unresolved host name
	}
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return lookup.Dial(ctx, dial, network, address)
	}
	return t
}

// checkRedirect rejects redirects to another host or from https to http, so that a server cannot make nodes send
// requests to third parties.
func checkRedirect(to *http.Request, via []*http.Request) error {
	from := via[0].URL
	switch {
	case len(via) >= 10:
		return errors.New("stopped after 10 redirects")
	case !strings.EqualFold(to.URL.Hostname(), from.Hostname()), from.Scheme == "https" && to.URL.Scheme != "https":
		return fmt.Errorf("redirect to %s refused", redact.URL(to.URL.String()))
	}
	return nil
}

// get fetches and parses the address list at u. The options may be nil.
func get(ctx context.Context, client *http.Client, u *url.URL, opts *Options) (list, error) {
	ctx, cancel := lookup.WithoutDeadline(ctx)
	defer cancel()
	ctx, stop := context.WithTimeout(ctx, requestTimeout)
	defer stop()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return list{}, err
	}
	// Do not reuse the connection. Behind a load balancer, it would always reach the same node.
	request.Close = true
	request.Header.Set("Accept", "text/plain, application/json")
	response, err := client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return list{}, failed.Err // drop the url.Error, because the caller adds the URL
	} else if err != nil {
		return list{}, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return list{}, fmt.Errorf("status %s", response.Status)
	}
	data, err := io.ReadAll(io.LimitReader(response.Body, maxList+1))
	if err != nil {
		return list{}, err
	}
	return parseList(data, opts)
}

// Handler returns an HTTP handler that serves the addresses of r as text, one per line, for resolvers of kind
// http-lb. A node behind a load balancer can serve its own address and its peers' addresses by passing a [Func]
// that reads them from the node's Status.
//
// Each GET request calls r once. If that fails, the handler responds with status 503 and does not reveal the error.
// The response omits server names, and any address that [Parse] would not accept, such as one in a network other
// than tcp or unix.
func Handler(r Resolver) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if request.Method != http.MethodGet && request.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "only GET and HEAD", http.StatusMethodNotAllowed)
			return
		}
		addrs, err := r.Resolve(request.Context())
		if err != nil {
			http.Error(w, "no addresses at present", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Cache-Control", "no-store")
		for _, a := range sample(distinct(addrs), maxAddrs) {
			if line, ok := entry(a); ok {
				_, _ = io.WriteString(w, line+"\n") // a write error only means that the client has disconnected
			}
		}
	})
}

// entry formats the given address as a line of an address list. It also reports whether parseList would parse that
// line back to the same address.
func entry(a transport.Addr) (string, bool) {
	a = a.WithServerName("")
	text := a.Network() + "=" + a.String()
	if host, _, err := net.SplitHostPort(a.String()); err == nil && a.Network() == "tcp" {
		if _, err := netip.ParseAddr(host); err == nil {
			text = a.String()
		}
	}
	l, err := parseList([]byte(text), nil)
	return text, err == nil && len(l.addrs) == 1 && l.addrs[0] == a
}
