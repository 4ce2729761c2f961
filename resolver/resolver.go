// Package resolver answers where a node that knows nobody finds its first peer.
//
// [Parse] makes a resolver of what an operator writes: an address, a DNS name, a file, an HTTP server. [DNS],
// [SRV], [File] and [HTTP] do the same for programs, with a name server or an HTTP client of their own;
// [Static] has known addresses, and [Func] is a function. [Handler] serves addresses to others. All of it
// needs the standard library only.
//
// [Resolver] is for others to implement; its comment is the whole contract.
//
// # What is promised of answers from outside
//
// Name servers, files and HTTP servers may say anything. An answer has at most 1,000 addresses, and at most
// 50 names are looked up for it; if there are more, others are drawn at each call. A file or a response has
// at most 1 MiB, an entry 1 KiB. One that is malformed is an error that quotes the entry. Duplicates are
// removed, and the order means nothing.
//
// A question that a name server does not answer within a second is asked again, also of the next name server.
// If a name of several cannot be looked up, the others are the answer; once there is one address, the rest
// has two seconds.
package resolver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/transport"
)

// Resolver finds addresses of possible peers.
//
// A node asks its resolvers when it starts, about once a minute from then on, and whenever it needs a peer
// again, so an answer is of the moment: one that looks things up does so at each call and remembers nothing
// for longer than it is true. A Resolver is safe for concurrent use, so several nodes may share one.
type Resolver interface {
	// Resolve returns the addresses at which peers may be found now. They are a set: the node tries them in
	// an order of its own, takes one that is there twice for one, and passes over its own. Not all of them
	// need to answer. The addresses are for the node's transport to dial; what it cannot dial, such as
	// another network, costs an attempt and no more. The slice is the caller's, to keep and to change.
	//
	// Resolve may block, to ask the network for example, until ctx ends at the latest.
	//
	// Outcomes:
	//  1. Addresses and nil.
	//  2. No address and nil: the resolver knows nobody at present. This is no error; the first node of a
	//     network is in this position. It is asked again later.
	//  3. No address and an error: the resolver could not find out. If ctx ended, the error wraps ctx.Err().
	//     The node reports the error, goes on with its other resolvers, and asks this one again later. A
	//     resolver with several sources returns what it has rather than an error as long as one of them
	//     answers. The error may wrap a [LookupError], which has names for the node to dial.
	Resolve(ctx context.Context) ([]transport.Addr, error)
}

// Func is a function as a [Resolver]. The function has to keep the contract of Resolve, and so to be safe for
// concurrent use.
type Func func(ctx context.Context) ([]transport.Addr, error)

var _ Resolver = Func(nil)

// Resolve calls f.
func (f Func) Resolve(ctx context.Context) ([]transport.Addr, error) { return f(ctx) }

// Static returns a resolver that always answers with addrs, without I/O and without an error. It keeps a copy
// of addrs.
func Static(addrs ...transport.Addr) Resolver { return static(slices.Clone(addrs)) }

type static []transport.Addr // never changes

func (s static) Resolve(context.Context) ([]transport.Addr, error) { return slices.Clone(s), nil }

// ErrKind is wrapped by the error of [Parse] for a resolver of a kind that it does not know.
var ErrKind = errors.New("unknown kind")

// Parse returns the resolver that spec describes: "kind=address", or an address alone.
//
//	10.0.0.1:7946                an IP address and a port, as kind tcp
//	db.example:7946              a name and a port, as kind dns; a Dialer may know the name, too, see [LookupError]
//
//	tcp=db.example:7946          one address, as it is written; each dial looks the name up
//	unix=/run/node.sock          the path of a unix socket; "@name" for an abstract one; also "unix:/run/node.sock"
//	dns=db.example:7946          all IP addresses of a name, see [DNS]
//	srv=_gossip._tcp.db.example  all hosts and ports in the SRV records of a name, see [SRV]
//	file=/etc/peers              the addresses in a file, see [File]
//	lb=lb.example:7946           one address with many nodes behind it, such as a load balancer; as kind tcp
//	http-lb=lb.example/peers     the addresses that an HTTP server names, see [HTTP]
//
// Parse looks nothing up and opens nothing: whether a name or a file exists shows at each Resolve. An empty
// host is the machine itself, as it is for [net.Dial]; kind dns has none.
//
// The error says what is wrong and quotes spec. It wraps [ErrKind] if the kind is not one of the above. A
// second "=" is an error but in the path of a file and in a URL, as are an empty address and, where there is
// one, a missing port.
func Parse(spec string) (Resolver, error) { return ParseWith(spec, nil) }

// ParseWith is [Parse] with options. With a Port, which a program has by default, an address may be a host
// alone:
//
//	seed, err := resolver.ParseWith(arg, &resolver.Options{Port: 7946})
//
// Then "10.0.0.1", "db.example", "lb=lb.example", "::1" and "[::1]" have that port. An IPv6 address with a
// port of its own needs the brackets: "[::1]:7947". The same holds for the lines of a file and the addresses
// that an HTTP server names.
func ParseWith(spec string, opts *Options) (Resolver, error) {
	r, err := parse(spec, opts)
	if err != nil {
		return nil, fmt.Errorf("parse resolver %q: %w", spec, err)
	}
	return r, nil
}

// ParseAll is [ParseWith] for each of specs, such as the arguments of a program. If any is wrong, it returns
// no resolver, and an error that joins those of all wrong ones.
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

func parse(spec string, opts *Options) (Resolver, error) {
	kind, address, _ := strings.Cut(spec, "=")
	switch {
	case address == "":
	case kind == "srv":
		return newSRV(address, opts)
	case kind == "file":
		return File(address, opts), nil
	case kind == "http-lb":
		return newHTTP(address, opts)
	}
	l := list{port: opts.port()}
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
