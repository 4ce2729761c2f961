// Package resolver discovers seeds: the addresses that a gossip node dials to join its cluster.
//
// [Parse] builds a resolver from a string that an operator provides, such as an address, a DNS name, a file or a
// URL. [DNS], [SRV], [File] and [HTTP] build the same resolvers directly, and [Options] selects a custom DNS
// resolver or HTTP client. [Static] returns fixed addresses, and [Func] adapts a function. [Handler] serves
// addresses to other nodes over HTTP.
//
// You can also implement [Resolver] yourself. Its doc comment is the complete contract, and TestResolver in package
// gossiptest/conformance checks an implementation against it.
//
// # Limits and timeouts
//
// The resolvers in this package limit what they accept from DNS servers, files and HTTP servers. One call returns
// at most 1,000 addresses and looks up at most 50 names; if there are more, each call picks a different random
// subset. A file or HTTP response may be at most 1 MiB, and each entry in it at most 1 KiB. A malformed entry
// causes an error that quotes it, although [File] first keeps using the last valid contents for a while. Duplicate
// addresses are removed, and the order of addresses is not significant. [Static] and [Func] return their addresses
// unchanged.
//
// A DNS query that gets no response within one second is retried, including on the next DNS server. If only some
// names can be resolved, the call returns their addresses and no error. Once the first address is known, the
// remaining lookups have two seconds to finish.
package resolver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/transport"
)

// Resolver finds the addresses of possible peers.
//
// A node calls its resolvers when it starts, about once a minute after that, and whenever it needs another peer. A node
// without a link may call them about once per gossip.Timers.Resolve.
//
// Results must be fresh: a resolver that looks up addresses must do so on every call, or cache them only while they
// are still valid. That includes following a source that has restarted or been restored, and whose index or revision
// has therefore gone backward. A Resolver must be safe for concurrent use, because several nodes may share it.
//
// A resolver should list instances that are not ready or not healthy yet. A node becomes ready only after it has found
// its peers, so a cluster whose instances all start together would otherwise never form. So do not use a filter such as
// Consul's "passing".
//
// A resolver should read its token or certificate again for each lookup, or when the source rejects it, because credentials
// are rotated while the node runs.
//
// The node backs off after an error. A resolver that retries by itself, in Resolve or in Watch, should back off
// exponentially, or every node floods a source that is already failing.
//
// A wrapper must pass on what the plugin that it wraps knows, for example with an Unwrap method. That means its Watch (see
// [Watcher]), the server names of its addresses, and a [LookupError].
type Resolver interface {
	// Resolve returns the addresses at which peers may currently be found. The node tries them in its own order,
	// and ignores duplicates and its own address. Not every address has to be reachable. An address that the node's
	// transport cannot dial, such as one for another network, only costs a failed attempt. The caller owns the
	// returned slice, and may retain or modify it.
	//
	// A TCP address must have the form that net.Dial accepts, with brackets around an IPv6 address. A resolver that turns a
	// host name into IP addresses should record the name with [transport.Addr.WithServerName], so that TLS verifies the peer's
	// certificate against that name.
	//
	// Resolve may block, for example on network I/O, but must return when ctx is done. The context applies only to
	// the call: its end must not affect later calls. A call must release what it has acquired, whether or not it
	// succeeds. After a failure or an empty result, a resolver must find the addresses again once its source has them.
	//
	// Resolve has three outcomes:
	//   1. One or more addresses and a nil error.
	//   2. No addresses and a nil error: no peers are known at the moment. This is normal, for example for the
	//      first node of a cluster. The node tries again later.
	//   3. No addresses and an error: the lookup failed. If ctx is done, the error must wrap ctx.Err(). The node
	//      reports the error, continues with its other resolvers, and retries this one later. The error may wrap a
	//      [LookupError] with host names for the node to dial unresolved.
	//
	// The node takes any result without an error for the whole list. While its source fails, a resolver must therefore return
	// an error or a correct result from its cache, and never an empty or truncated list. If the source returns its list in pages,
	// cache the list and its version together, and only once all pages have arrived. After a failure, start at the first page.
	//
	// The previous paragraph is about a single source. A resolver with several sources must return partial results instead of an
	// error as long as at least one source responds. Give each source its own timeout. Otherwise a silent one hides all others,
	// because the node cancels the whole lookup after gossip.Timers.Dial. It does so without setting a deadline on ctx.
	Resolve(ctx context.Context) ([]transport.Addr, error)
}

// Watcher is an optional interface for a [Resolver] that can tell when its source changes, as a client of
// Kubernetes, Consul or etcd can. The node then learns of new seeds immediately instead of at its next periodic
// lookup. The periodic lookups continue, so a missed change only causes a delay.
//
// The node also finds a Watcher behind a wrapper that has a method "Unwrap() Resolver", which returns what it wraps.
type Watcher interface {
	Resolver

	// Watch watches the source until ctx is done, and must return then. It must call changed whenever the result
	// of Resolve has changed, once Resolve returns the new result. If it may have missed a change while it was
	// connecting to the source, it should call changed as well.
	//
	// The function changed never blocks, and may be called from any goroutine and at any rate. The node merges the
	// calls into at most one extra lookup per gossip.Timers.Resolve.
	//
	// If Watch returns an error before ctx is done, the node logs the error and calls Watch again, with exponential
	// backoff. If it returns nil, there is nothing to watch and the node does not call it again. Each node that
	// uses the resolver calls Watch, concurrently with Resolve.
	Watch(ctx context.Context, changed func()) error
}

// Watch calls the method Watch of r, or of a resolver that r wraps. If none is a [Watcher], it returns nil immediately.
func Watch(ctx context.Context, r Resolver, changed func()) error {
	if w, ok := plugin.As[Watcher](r); ok {
		return w.Watch(ctx, changed)
	}
	return nil
}

// Func adapts an ordinary function to a [Resolver]. The function must satisfy the contract of Resolve, and in
// particular must be safe for concurrent use.
type Func func(ctx context.Context) ([]transport.Addr, error)

var _ Resolver = Func(nil)

// Resolve calls f.
func (f Func) Resolve(ctx context.Context) ([]transport.Addr, error) { return f(ctx) }

// Static returns a resolver that always returns addrs. It does no I/O and never fails. Static makes a copy of
// addrs.
func Static(addrs ...transport.Addr) Resolver { return static(slices.Clone(addrs)) }

// static is the resolver that [Static] returns. It is never modified.
type static []transport.Addr

func (s static) Resolve(context.Context) ([]transport.Addr, error) { return slices.Clone(s), nil }

// ErrKind is wrapped by the error that [Parse] returns for an unknown kind of resolver.
var ErrKind = errors.New("unknown kind")

// Parse returns the resolver that spec describes. A spec is either a bare address or has the form "kind=address":
//
//	10.0.0.1:7946                an IP address and port; same as tcp=
//	db.example:7946              a host name and port; like dns=, but see [LookupError]
//
//	tcp=db.example:7946          one address, passed to the transport unresolved
//	unix=/run/node.sock          a Unix socket ("@name" if abstract); also written "unix:/run/node.sock"
//	dns=db.example:7946          all IP addresses of a host name; see [DNS]
//	srv=_gossip._tcp.db.example  all hosts and ports in a name's SRV records; see [SRV]
//	file=/etc/peers              the addresses listed in a file; see [File]
//	lb=lb.example:7946           a load balancer in front of many nodes; same as tcp=
//	http-lb=lb.example/peers     the addresses that an HTTP server returns; see [HTTP]
//
// Parse does no I/O, so a name or file that does not exist is reported only by Resolve. An empty host means the
// local machine, as it does for [net.Dial], but kind dns requires a host.
//
// The error for an invalid spec wraps gossip.ErrConfig, and also [ErrKind] if the kind is not listed above. A spec is invalid
// if its address is empty, a required port is missing, or there is a second "=" outside a file path or URL. So is one that
// can never resolve, such as the list "a,b", the unexpanded variable "${SEEDS}", or a host that is not a possible DNS name.
// Kind tcp accepts other hosts too, for a transport with its own dialer.
//
// No error of this package quotes the user name, password or query of a URL.
func Parse(spec string) (Resolver, error) { return ParseWith(spec, nil) }

// ParseWith is like [Parse] but takes options. If Options.Port is set, it is the default port, and an address may
// be just a host:
//
//	seed, err := resolver.ParseWith(arg, &resolver.Options{Port: 7946})
//
// With these options, "10.0.0.1", "db.example", "lb=lb.example", "::1" and "[::1]" all use port 7946. An IPv6
// address with an explicit port needs brackets, as in "[::1]:7947". The default port also applies to the addresses
// in a file or an HTTP response.
func ParseWith(spec string, opts *Options) (Resolver, error) {
	r, err := parse(spec, opts)
	if err != nil {
		return nil, invalid("parse resolver", spec, err)
	}
	return r, nil
}

// ParseAll calls [ParseWith] for each spec, for example for a program's command-line arguments. If any spec is
// invalid, it returns no resolvers and an error that joins the errors of all invalid specs.
func ParseAll(specs []string, opts *Options) ([]Resolver, error) {
	var all []Resolver
	var errs []error
	for _, spec := range specs {
		r, err := ParseWith(spec, opts)
		all, errs = append(all, r), append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return all, nil
}

// ownNetwork returns the address whose text form is spec, if that is in the network of Options.Own.
func (o *Options) ownNetwork(spec string) (addr transport.Addr, ok bool) {
	addr, err := transport.ParseAddr(spec)
	if err != nil || o == nil || addr.Network() != o.Own.Network() || addr.Network() == "unix" { // list.add knows Unix sockets
		return addr, false
	}
	// In a network whose addresses have ports, "ws:7946" is a host named ws.
	return addr, !isPort(addr.String()) || !strings.Contains(o.Own.String(), ":")
}

// ownForm returns the end of an error message that shows the form of an address in the network of Options.Own. It returns ""
// for the networks that every spec can name.
func (o *Options) ownForm() string {
	if o == nil || o.Own.IsZero() || o.Own.Network() == "tcp" || o.Own.Network() == "unix" {
		return ""
	}
	return fmt.Sprintf("; write an address for this node's transport like its own, %q", redact.URL(o.Own.Network()+":"+o.Own.String()))
}

func parse(spec string, opts *Options) (Resolver, error) {
	if err := checkExpanded(spec); err != nil {
		return nil, err
	}
	if addr, ok := opts.ownNetwork(spec); ok {
		if err := opts.checkOwn(addr.String()); err != nil {
			return nil, err
		}
		return Static(addr), nil
	}
	kind, address, _ := strings.Cut(spec, "=")
	switch {
	case address == "":
	case kind == "srv":
		return newSRV(address, opts)
	case kind == "file" && strings.Contains(address, "://"):
		return nil, errURL
	case kind == "file":
		return File(address, opts), nil
	case kind == "http-lb":
		return newHTTP(address, opts)
	}
	l := list{opts: opts}
	if err := l.add(spec); errors.Is(err, ErrKind) {
		return nil, fmt.Errorf("%w %q: want dns, file, http-lb, lb, srv, tcp or unix", ErrKind, kind)
	} else if err != nil {
		return nil, err
	}
	if len(l.names) == 0 {
		return Static(l.addrs...), nil
	}
	return l.resolver(opts), nil
}
