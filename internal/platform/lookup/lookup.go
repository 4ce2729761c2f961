// Package lookup answers which IP addresses a host name has, and connects to them. Name servers may be
// silent, ignore questions for one type of records, or name addresses at which nobody answers.
package lookup

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
)

// patience is how long a name server may take before it, or the next one, is asked again.
const retryDelay = 1 * time.Second

// headStart is how long a repeated question for both types of addresses may take before IPs asks for each
// type alone: the machine may reach only addresses of the other type.
const headStart = 250 * time.Millisecond

// IPs returns the IP addresses of host, which r looks up. The standard library asks for A and AAAA records
// together and waits for both, so IPs asks for each type alone in the end: some name servers ignore questions
// for AAAA records.
func IPs(ctx context.Context, r *net.Resolver, host string) ([]netip.Addr, error) {
	lookup := func(r *net.Resolver, network string) func(context.Context) ([]netip.Addr, error) {
		return func(ctx context.Context) (ips []netip.Addr, err error) {
			if network != "ip" {
				select {
				case <-time.After(headStart):
					return r.LookupNetIP(ctx, network, ASCII(host))
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
			addrs, err := r.LookupIPAddr(ctx, ASCII(host)) // LookupNetIP drops the zones of IPv6 addresses
			for _, a := range addrs {
				if ip, ok := netip.AddrFromSlice(a.IP); ok {
					ips = append(ips, ip.Unmap().WithZone(a.Zone))
				}
			}
			return ips, err
		}
	}
	ips, err := query(ctx, host, lookup(r, "ip"), lookup(withFastFailover(r), "ip"), lookup(r, "ip4"), lookup(r, "ip6"))
	for i, ip := range ips {
		ips[i] = ip.Unmap() // package net gives IPv4 addresses of /etc/hosts in the form of IPv6
	}
	return ips, err
}

// SRV returns the SRV records of name, which r looks up. It leaves out malformed ones if others are left.
func SRV(ctx context.Context, r *net.Resolver, name string) ([]*net.SRV, error) {
	lookup := func(r *net.Resolver) func(context.Context) ([]*net.SRV, error) {
		return func(ctx context.Context) ([]*net.SRV, error) {
			_, targets, err := r.LookupSRV(ctx, "", "", ASCII(name))
			if len(targets) > 0 {
				err = nil // it said that there were malformed ones, too
			}
			return targets, err
		}
	}
	return query(ctx, name, lookup(r), lookup(withFastFailover(r)), lookup(r))
}

// ASCII returns host as name servers and certificates have it: "xn--bcher-kva.example" for "bücher.example".
// A part that has no such form stays as it is. host may have a port.
func ASCII(host string) string {
	parts := strings.Split(host, ".")
	for i, part := range parts {
		isForeign := strings.ContainsFunc(part, func(c rune) bool { return c > unicode.MaxASCII })
		if isForeign && !strings.ContainsFunc(part, unicode.IsSpace) {
			parts[i] = punycode(strings.ToLower(part))
		}
	}
	return strings.Join(parts, ".")
}

// punycode reads the form of part for name servers from the Host header of a request, the one place where the
// standard library shows it. A library for that would be a requirement of every program with a node.
func punycode(part string) string {
	var text bytes.Buffer
	if err := (&http.Request{URL: &url.URL{Host: part}}).Write(&text); err != nil {
		return part
	}
	request, err := http.ReadRequest(bufio.NewReader(&text))
	if err != nil {
		return part
	}
	return request.Host
}

// hasty returns r with less patience: it asks the next name server after a second, and passes over a silent
// one as long as there is another. The standard library waits 5 s for each, and begins with the first one
// each time, also for each search domain.
func withFastFailover(r *net.Resolver) *net.Resolver {
	dial := r.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	var mu sync.Mutex                 // guards isSilent
	isSilent := make(map[string]bool) // has each name server that was asked
	skip := func(server string) bool {
		mu.Lock()
		defer mu.Unlock()
		silent := isSilent[server]
		isSilent[server] = silent
		return silent && slices.Contains(slices.Collect(maps.Values(isSilent)), false)
	}
	return &net.Resolver{PreferGo: r.PreferGo, StrictErrors: r.StrictErrors,
		Dial: func(ctx context.Context, network, server string) (net.Conn, error) {
			if skip(server) {
				return nil, errSilent
			}
			conn, err := dial(ctx, network, server)
			if err == nil {
				time.AfterFunc(retryDelay, func() {
					if conn.SetDeadline(time.Now().Add(retryDelay)) != nil {
						return // package net has closed it: there was an answer
					}
					mu.Lock()
					isSilent[server] = true
					mu.Unlock()
					_ = conn.SetDeadline(time.Now()) // at worst, it takes 5 s
				})
			}
			return conn, err
		}}
}

// errSilent is why a name server is not asked again.
var errSilent = errors.New("DNS server skipped because it did not respond earlier")

// ask returns the answer to question, which is about name. If there is none after a second, it asks each of
// again, too, and returns the first answer: the standard library waits 5 s before it repeats a question whose
// packet was lost.
//
// It returns when ctx ends. Some look-ups of the standard library do not; they end by themselves after their
// time-outs.
func query[T any](
	ctx context.Context, name string, first func(context.Context) (T, error), retries ...func(context.Context) (T, error),
) (T, error) {
	type answer struct {
		value T
		err   error
	}
	running, cancel := WithoutDeadline(ctx)
	defer cancel()
	answers := make(chan answer, 1+len(retries)) // one for each question: nobody waits to send
	start := func(lookup func(context.Context) (T, error)) {
		go func() {
			value, err := lookup(running)
			answers <- answer{value: value, err: err}
		}()
	}
	start(first)
	late := time.NewTimer(retryDelay)
	defer late.Stop()
	var none T
	var errs []error
	for started := 1; len(errs) < started; {
		select {
		case <-late.C:
			for _, retry := range retries {
				start(retry)
			}
			started += len(retries)
		case a := <-answers:
			if a.err == nil {
				return a.value, nil
			}
			errs = append(errs, a.err)
		case <-ctx.Done():
			return none, fmt.Errorf("lookup %s: no answer: %w", name, ctx.Err())
		}
	}
	return none, MostSerious(errs)
}

// MostSerious returns the first error that says more than that a name does not exist, else the first error.
func MostSerious(errs []error) error {
	var missing error
	for _, err := range errs {
		if d := new(net.DNSError); err != nil && (!errors.As(err, &d) || !d.IsNotFound) {
			return err
		}
		missing = cmp.Or(missing, err)
	}
	return missing
}

// WithoutDeadline returns a context that ends when ctx does, and has no deadline. What sees a deadline may report it,
// as an error of its own, a moment before ctx.Err() does.
func WithoutDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	c, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, cancel)
	return c, func() { stop(); cancel() }
}
