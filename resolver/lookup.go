package resolver

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/equal"
	"github.com/grapevine-go/grapevine/internal/platform/lookup"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	maxAddrs    = 1000            // maximum number of addresses that one Resolve returns
	maxNames    = 50              // maximum number of names that one Resolve looks up
	maxLookups  = 8               // maximum number of concurrent lookups
	lookupGrace = 2 * time.Second // how long to wait for the remaining lookups once one address is known
)

// resolver returns a Resolver that resolves l on every call.
func (l list) resolver(opts *Options) Resolver {
	return Func(func(ctx context.Context) ([]transport.Addr, error) { return l.resolve(ctx, opts) })
}

// resolve returns the literal addresses in l together with the resolved addresses of its names. It returns an error
// only if it finds no address at all. Once it has one address, it waits at most lookupGrace for the remaining
// names.
func (l list) resolve(ctx context.Context, opts *Options) ([]transport.Addr, error) {
	names := sample(l.names, maxNames)
	lookups, cancel := context.WithCancel(ctx)
	defer cancel()
	end := time.AfterFunc(time.Hour, cancel)
	defer end.Stop()
	hurry := sync.OnceFunc(func() { end.Reset(lookupGrace) })
	if len(l.addrs) > 0 && len(names) > 0 {
		hurry()
	}
	found, errs := make([][]transport.Addr, len(names)), make([]error, len(names))
	slots := make(chan struct{}, maxLookups)
	var wg sync.WaitGroup
	for i, n := range names {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if found[i], errs[i] = n.lookUp(lookups, opts.dnsResolver()); len(found[i]) > 0 {
				hurry()
			}
		})
	}
	wg.Wait()
	addrs := append([]transport.Addr(nil), l.addrs...)
	for _, more := range found {
		addrs = append(addrs, more...)
	}
	if err := lookup.MostSerious(errs); err != nil && len(addrs) == 0 {
		return nil, withDialableNames(names, wrapContextErr(ctx, err))
	}
	return sample(distinct(addrs), maxAddrs), nil
}

// lookUp resolves n and returns one Addr per IP address. Each Addr carries the host name, for TLS verification.
func (n name) lookUp(ctx context.Context, r *net.Resolver) ([]transport.Addr, error) {
	ips, err := lookup.IPs(ctx, r, n.host)
	if err != nil {
		return nil, err
	}
	var addrs []transport.Addr
	for _, ip := range ips {
		a := transport.MakeAddr("tcp", net.JoinHostPort(ip.String(), n.port))
		addrs = append(addrs, a.WithServerName(strings.TrimSuffix(lookup.ASCII(n.host), ".")))
	}
	return addrs, nil
}

// wrapContextErr returns err unchanged unless ctx is done. In that case it returns an error that wraps both err and
// ctx.Err(), as the [Resolver] contract requires.
func wrapContextErr(ctx context.Context, err error) error {
	if ended := contexts.Err(ctx); ended != nil && !errors.Is(err, ended) {
		return fmt.Errorf("%w: %w", ended, err)
	}
	return err
}

func distinct(addrs []transport.Addr) []transport.Addr {
	known := make(map[transport.Addr]bool, len(addrs))
	var all []transport.Addr
	for _, a := range addrs {
		if !known[a] {
			known[a] = true
			all = append(all, a)
		}
	}
	return all
}

// sample returns a random subset of n elements, or the whole slice if it has at most n. The subset differs from
// call to call, so every element is eventually returned.
func sample[T any](all []T, n int) []T {
	if len(all) <= n {
		return all
	}
	var drawn []T
	for _, i := range rand.Perm(len(all))[:n] {
		drawn = append(drawn, all[i])
	}
	return drawn
}

// LookupError reports that a resolver could not resolve any of its host names. Until the resolver succeeds, the
// node dials the host names in Addrs directly. This helps when the transport has a custom Dialer that can resolve
// names that are not in DNS.
//
// The resolvers in this package wrap a LookupError in their errors only for names written without a prefix such as
// "dns=", for example "db.example:7946". Any other [Resolver] may return one too.
type LookupError struct {
	Addrs []transport.Addr // the unresolved host names, with their ports
	Err   error            // the error from the lookup
}

// Equal reports whether e and other have equal fields, for go-cmp. To test for a kind of error, use errors.Is.
func (e LookupError) Equal(other LookupError) bool {
	return equal.Errors(e.Err, other.Err) && equal.Values(e.Addrs, other.Addrs)
}

// Error returns the message of Err.
func (e *LookupError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *LookupError) Unwrap() error { return e.Err }

// withDialableNames wraps err in a LookupError that lists the names that the node may dial without resolving them;
// see name.dialable. It returns err itself if there are no such names.
func withDialableNames(names []name, err error) error {
	var addrs []transport.Addr
	for _, n := range names {
		if n.dialable {
			addrs = append(addrs, transport.MakeAddr("tcp", net.JoinHostPort(n.host, n.port)))
		}
	}
	if len(addrs) == 0 {
		return err
	}
	return &LookupError{Addrs: distinct(addrs), Err: err}
}
