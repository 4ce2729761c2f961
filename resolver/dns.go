package resolver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"unicode"

	"github.com/grapevine-go/grapevine/internal/platform/guard"
	"github.com/grapevine-go/grapevine/internal/platform/lookup"
	"github.com/grapevine-go/grapevine/transport"
)

// Options configures a resolver. A nil *Options is equivalent to the zero value.
type Options struct {
	// Resolver looks up host names. If it is nil, each lookup uses the current value of net.DefaultResolver.
	Resolver *net.Resolver
	// Client sends the requests of an [HTTP] resolver. If it is nil, requests use the settings of
	// http.DefaultTransport and follow redirects only to the same host.
	Client *http.Client
	// Port is the default port for addresses and SRV records that do not specify one; see [ParseWith]. If it is
	// zero, a missing port is an error.
	Port int
	// Own is the address of the node's transport. If it is set, [ParseWith], [File] and [HTTP] also accept the text form
	// of any address in the same network, such as "ws:10.0.0.1:7946"; see [transport.Addr.MarshalText].
	Own transport.Addr
}

// port returns the default port as a string, or "" if it is not set.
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
	r := o.Resolver
	if r.Dial == nil {
		return r
	}
	// Package net calls Dial on goroutines of its own, where a mistake would crash the process.
	dial := func(ctx context.Context, network, server string) (net.Conn, error) {
		return guard.Open("Options.Resolver.Dial", func() (net.Conn, error) { return r.Dial(ctx, network, server) })
	}
	return &net.Resolver{PreferGo: r.PreferGo, StrictErrors: r.StrictErrors, Dial: dial}
}

// DNS returns a resolver that looks up the host in hostport, such as "db.example:7946", on every call. It returns
// one address with that port for each A and AAAA record, which suits a Kubernetes headless service.
//
// Each address carries the host name in ASCII form (see [transport.Addr.WithServerName]), so with TLS every node's
// certificate must be valid for that name. If the host is an IP address, it is returned as is, without a name.
//
// If the name does not exist or has no addresses, Resolve returns an error wrapping a [net.DNSError] whose
// IsNotFound is true. The standard library does not distinguish the two cases.
func DNS(hostport string, opts *Options) (Resolver, error) {
	l := list{opts: opts}
	if err := l.add("dns=" + hostport); err != nil {
		return nil, invalid("resolver for DNS name", hostport, err)
	}
	return l.resolver(opts), nil
}

// SRV returns a resolver that, on every call, looks up the SRV records of name, such as "_gossip._tcp.db.example",
// and then the IP addresses of their targets. It returns all targets and ignores priorities and weights.
//
// Each address carries its target's host name, so with TLS a node's certificate must be valid for its own host
// name, not for the service name. An attacker who can forge DNS responses can therefore direct nodes to any host
// that has a certificate from a trusted CA. To prevent that, use a private CA or DNSSEC, or wrap this resolver and
// set the expected name with [transport.Addr.WithServerName].
func SRV(name string, opts *Options) (Resolver, error) {
	r, err := newSRV(name, opts)
	if err != nil {
		return nil, invalid("resolver for SRV name", name, err)
	}
	return r, nil
}

func newSRV(service string, opts *Options) (Resolver, error) {
	switch {
	case service == "":
		return nil, errors.New("empty name")
	case strings.ContainsFunc(service, func(c rune) bool { return strings.ContainsRune(":=/@?", c) || unicode.IsSpace(c) }):
		return nil, errors.New("want a name such as _gossip._tcp.db.example, without a port: the SRV records supply the ports")
	}
	if err := cmp.Or(checkExpanded(service), checkHost(service)); err != nil {
		return nil, err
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
			if t.Port == 0 { // the record has no port, so use the default port
				port = opts.port()
			}
			switch {
			case t.Target == ".": // skip this record: "." means that the service is not available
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
