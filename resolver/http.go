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
	"github.com/grapevine-go/grapevine/transport"
)

// maxRequest is how long a request may take, the body of the response included.
const requestTimeout = 10 * time.Second

// HTTP returns a resolver that asks an HTTP server at each call, by GET. Without a scheme, address is
// "host:port/path" over plain HTTP. The server may be a load balancer in front of nodes that serve [Handler]:
// each call opens a connection of its own, so another node may answer, unless the client of opts has an idle
// one. Without such a client, the proxy that HTTP_PROXY or HTTPS_PROXY names is asked, unless NO_PROXY has
// the server. Errors name the proxy.
//
// The body of the response is like the content of a [File]: lines, or a JSON array of strings, of at most 1
// MiB. It has to come within 10 seconds, with status 200. A redirect is followed to the same host only, and
// not from https to http, unless the client of opts has a CheckRedirect of its own. Nodes dial what the
// server names, so it has to be as trustworthy as a name server.
func HTTP(address string, opts *Options) (Resolver, error) {
	r, err := newHTTP(address, opts)
	if err != nil {
		return nil, fmt.Errorf("resolver for HTTP server %q: %w", address, err)
	}
	return r, nil
}

func newHTTP(address string, opts *Options) (Resolver, error) {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	switch {
	case err != nil:
		return nil, errors.Unwrap(err) // the URL is in the message already
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, fmt.Errorf("scheme %q is neither http nor https", u.Scheme)
	case u.Hostname() == "":
		return nil, errors.New("no host")
	}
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
				defer t.CloseIdleConnections() // also one that comes up after the request
			}
		}
		l, err := get(ctx, &client, u, opts.port())
		if err != nil && proxy != "" {
			err = fmt.Errorf("through the proxy %s: %w", proxy, err)
		}
		if err != nil {
			return nil, wrapContextErr(ctx, fmt.Errorf("get %s: %w", u.Redacted(), err))
		}
		addrs, err := l.resolve(ctx, opts)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", u.Redacted(), err)
		}
		return addrs, nil
	}), nil
}

// newTransport returns a copy of http.DefaultTransport. The copy uses no idle connection of the program, and
// looks names up and dials as [lookup.Dial] does. Each request sets proxy to the URL of the proxy that it
// goes through, "" if there is none.
func newTransport(proxy *string) http.RoundTripper {
	t, ok := http.DefaultTransport.(*http.Transport)
	if !ok {
		return http.DefaultTransport // a program has replaced it
	}
	t = t.Clone()
	if choose := t.Proxy; choose != nil {
		t.Proxy = func(r *http.Request) (*url.URL, error) {
			u, err := choose(r)
			if *proxy = ""; u != nil {
				*proxy = u.Redacted()
			}
			return u, err
		}
	}
	dial := t.DialContext
	if reflect.ValueOf(dial).Pointer() != reflect.ValueOf(new(net.Dialer).DialContext).Pointer() {
		return t // the program dials in a way of its own, which may need the name
	}
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return lookup.Dial(ctx, dial, network, address)
	}
	return t
}

// checkRedirect keeps a server from having nodes send requests to others.
func checkRedirect(to *http.Request, via []*http.Request) error {
	from := via[0].URL
	switch {
	case len(via) >= 10:
		return errors.New("stopped after 10 redirects")
	case !strings.EqualFold(to.URL.Hostname(), from.Hostname()), from.Scheme == "https" && to.URL.Scheme != "https":
		return fmt.Errorf("redirect to %s refused", to.URL.Redacted())
	}
	return nil
}

// get returns the list that is at u. port is that of addresses without one.
func get(ctx context.Context, client *http.Client, u *url.URL, port string) (list, error) {
	ctx, cancel := lookup.WithoutDeadline(ctx)
	defer cancel()
	ctx, stop := context.WithTimeout(ctx, requestTimeout)
	defer stop()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return list{}, err
	}
	request.Close = true // a kept connection would lead to the same node behind a balancer
	request.Header.Set("Accept", "text/plain, application/json")
	response, err := client.Do(request)
	if failed := new(url.Error); errors.As(err, &failed) {
		return list{}, failed.Err // the caller says which URL it was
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
	return parseList(data, port)
}

// Handler returns a handler that serves the addresses of r as text, one a line, for resolvers of kind
// http-lb. A node behind a load balancer serves its peers, and itself, by a [Func] around what its Status
// says.
//
// Each GET asks r once; if that fails, the status is 503, without the reason. An address that [Parse] does
// not know, such as one of another network than tcp and unix, is left out, and so are the names that
// addresses carry for certificates.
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
				_, _ = io.WriteString(w, line+"\n") // an error is the end of the client
			}
		}
	})
}

// entry returns a as an entry of a list, and whether parseList makes a of it again.
func entry(a transport.Addr) (string, bool) {
	a = a.WithServerName("")
	text := a.Network() + "=" + a.String()
	if host, _, err := net.SplitHostPort(a.String()); err == nil && a.Network() == "tcp" {
		if _, err := netip.ParseAddr(host); err == nil {
			text = a.String()
		}
	}
	l, err := parseList([]byte(text), "")
	return text, err == nil && len(l.addrs) == 1 && l.addrs[0] == a
}
