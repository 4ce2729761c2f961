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

	"github.com/grapevine-go/grapevine/internal/platform/lookup"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	maxAddrs    = 1000            // of an answer
	maxNames    = 50              // names looked up for an answer
	maxLookups  = 8               // names looked up at a time
	lookupGrace = 2 * time.Second // how long the other names may take once there is an address
)

// resolver returns a resolver that looks up the names of l at each call.
func (l list) resolver(opts *Options) Resolver {
	return Func(func(ctx context.Context) ([]transport.Addr, error) { return l.resolve(ctx, opts) })
}

// resolve returns the addresses of l, and those of its names. It returns an error only if it has no address.
//
// Once there is an address, it waits for the names that are left no longer than patience.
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

// lookUp returns an address for each IP address of n, with the host name for certificates.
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

// because returns err, which wraps ctx.Err() if ctx has ended.
func wrapContextErr(ctx context.Context, err error) error {
	if ended := ctx.Err(); ended != nil && !errors.Is(err, ended) {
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

// draw returns all, or n of them at random if there are more: others at each call, so that each is named in
// the end.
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

// LookupError is wrapped by the error of a resolver that could not look up any of its names, if an operator
// wrote one of them without a kind: "db.example:7946". The Dialer of a program may know names that no name
// server knows. So a node dials Addrs until the resolver has an answer. Any [Resolver] may return one.
type LookupError struct {
	Addrs []transport.Addr // the names as they were written
	Err   error            // of the look-up
}

// Error returns the text of Err.
func (e *LookupError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *LookupError) Unwrap() error { return e.Err }

// unknown returns err, as a LookupError if there are names that a Dialer may know.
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
