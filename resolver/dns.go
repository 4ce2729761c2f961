package resolver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"unicode"

	"github.com/grapevine-go/grapevine/internal/platform/lookup"
	"github.com/grapevine-go/grapevine/transport"
)

// Options say what a resolver asks with. Nil means the defaults.
type Options struct {
	Resolver *net.Resolver // looks names up; nil: net.DefaultResolver, as it is at each call
	Client   *http.Client  // for [HTTP]; nil: http.DefaultTransport, and redirects to the same host only
	Port     int           // where an address, also in a list, or an SRV record has none, see [ParseWith]; 0: an error
}

// port returns the Port as text, "" if there is none.
func (o *Options) port() string {
	if o == nil || o.Port == 0 {
		return ""
	}
	return strconv.Itoa(o.Port)
}

func (o *Options) dnsResolver() *net.Resolver {
	if o == nil || o.Resolver == nil {
		return net.DefaultResolver
	}
	return o.Resolver
}

// DNS returns a resolver that looks up the host of hostport, "db.example:7946", at each call. The answer has
// an address for each A and AAAA record of the name, with its port, as of a headless service of Kubernetes.
//
// The addresses carry the name, in ASCII, see [transport.Addr.WithServerName]: the certificate of
// each node has to be valid for it. An IP address is not looked up and carries no name. A name that does not
// exist is an error that wraps a [net.DNSError], whose IsNotFound is true; so is one without addresses, which
// the standard library does not tell apart.
func DNS(hostport string, opts *Options) (Resolver, error) {
	l := list{port: opts.port()}
	if err := l.add("dns=" + hostport); err != nil {
		return nil, fmt.Errorf("resolver for DNS name %q: %w", hostport, err)
	}
	return l.resolver(opts), nil
}

// SRV returns a resolver that looks up the SRV records of name, "_gossip._tcp.db.example", at each call, and
// then the IP addresses of their targets. All targets are possible peers, whatever their priorities and
// weights.
//
// The addresses carry the name of their target: the certificate of a node has to be valid for the name of its
// host, and need not have that of the service. So whoever can forge answers of the name server can name any
// host for which a trusted authority has certified somebody. Use an authority of your own, or DNSSEC, or
// expect another name by [transport.Addr.WithServerName] in a resolver around this one.
func SRV(name string, opts *Options) (Resolver, error) {
	r, err := newSRV(name, opts)
	if err != nil {
		return nil, fmt.Errorf("resolver for SRV name %q: %w", name, err)
	}
	return r, nil
}

func newSRV(service string, opts *Options) (Resolver, error) {
	switch {
	case service == "":
		return nil, errors.New("empty name")
	case strings.ContainsFunc(service, func(c rune) bool { return c == ':' || c == '=' || c == '/' || unicode.IsSpace(c) }):
		return nil, errors.New("want a name such as _gossip._tcp.db.example, without a port: the SRV records supply the ports")
	}
	return Func(func(ctx context.Context) ([]transport.Addr, error) {
		targets, err := lookup.SRV(ctx, opts.dnsResolver(), service)
		if err != nil {
			return nil, wrapContextErr(ctx, err)
		}
		var l list
		var incomplete error
		for _, t := range targets {
			port := strconv.Itoa(int(t.Port))
			if t.Port == 0 { // the service was registered without a port
				port = opts.port()
			}
			switch {
			case t.Target == ".": // there is no such service
			case port == "":
				incomplete = fmt.Errorf("lookup %s: the SRV record for %s has no port", service, t.Target)
			default:
				l.names = append(l.names, name{host: t.Target, port: port})
			}
		}
		if len(l.names) == 0 {
			return nil, incomplete
		}
		return l.resolve(ctx, opts)
	}), nil
}
