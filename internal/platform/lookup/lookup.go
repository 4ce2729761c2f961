// Package lookup resolves host names and connects to them. It copes with DNS servers that do not respond, that
// ignore queries for one record type, or that return unreachable addresses.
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

// retryDelay is how long to wait for a DNS server before repeating the query or trying the next server.
const retryDelay = 1 * time.Second

// headStart delays the separate IPv4 and IPv6 queries that the function IPs falls back to when a lookup is slow.
// The delay gives a retry of the combined query time to finish first. A combined result is preferable, because the
// machine may be able to reach only one address family.
const headStart = 250 * time.Millisecond

// IPs resolves host to its IP addresses using r. The standard library queries A and AAAA records together and waits
// for both, but some DNS servers never respond to AAAA queries. If the lookup is slow, IPs therefore also queries
// each record type separately.
func IPs(ctx context.Context, r *net.Resolver, host string) ([]netip.Addr, error) {
	if dns := dnsOf(ctx); dns != nil {
		return dns(ctx, ASCII(host))
	}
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
			addrs, err := r.LookupIPAddr(ctx, ASCII(host)) // unlike LookupNetIP, this preserves IPv6 zones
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
		ips[i] = ip.Unmap() // package net returns IPv4 addresses from /etc/hosts in IPv4-mapped IPv6 form
	}
	return ips, err
}

// SRV looks up the SRV records of name using r. It ignores malformed records if there are also valid ones.
func SRV(ctx context.Context, r *net.Resolver, name string) ([]*net.SRV, error) {
	if dnsOf(ctx) != nil {
		return nil, &net.DNSError{Err: "the simulated DNS has no SRV records", Name: name, IsNotFound: true}
	}
	lookup := func(r *net.Resolver) func(context.Context) ([]*net.SRV, error) {
		return func(ctx context.Context) ([]*net.SRV, error) {
			_, targets, err := r.LookupSRV(ctx, "", "", ASCII(name))
			if len(targets) > 0 {
				err = nil // the error only reports that some other records were malformed
			}
			return targets, err
		}
	}
	return query(ctx, name, lookup(r), lookup(withFastFailover(r)), lookup(r))
}

// ASCII converts an international host name to the Punycode form that DNS and certificates use, such as
// "xn--bcher-kva.example" for "bücher.example". A label that cannot be converted is left unchanged. The host may
// include a port.
func ASCII(host string) string {
	parts := strings.Split(host, ".")
	for i, part := range parts {
		isForeign := strings.ContainsFunc(part, func(c rune) bool { return c > unicode.MaxASCII })
		if isForeign && !strings.ContainsFunc(part, unicode.IsSpace) {
			label, port, hasPort := strings.Cut(part, ":")
			parts[i] = punycode(strings.ToLower(mapLabel(label)))
			if hasPort {
				parts[i] += ":" + port
			}
		}
	}
	return strings.Join(parts, ".")
}

// mapLabel converts one label of a host name by the IDNA rules for lookups, which give all spellings of a name the
// same ASCII form: a letter followed by a combining accent becomes one accented letter, for example. A label that
// these rules reject, such as one with an underscore, is returned unchanged.
//
// The standard library applies the rules only to the address that an HTTP client dials, so mapLabel starts a request
// and records the address instead of connecting. Using an IDNA library would add a dependency to every program that
// embeds a node.
func mapLabel(label string) string {
	mapped := label
	t := &http.Transport{DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
		if host, _, err := net.SplitHostPort(address); err == nil {
			mapped = host
		}
		return nil, errors.ErrUnsupported
	}}
	_, _ = t.RoundTrip(&http.Request{URL: &url.URL{Scheme: "http", Host: label}, Header: http.Header{}}) // always fails
	return mapped
}

// punycode encodes a label that mapLabel has rejected, and returns an ASCII label unchanged. The standard library
// exposes its plain Punycode encoder only through the Host header, so punycode writes a request and parses it back.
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

// withFastFailover returns a resolver like r that moves on to the next DNS server after one second, and afterward
// skips the unresponsive server as long as another one is available. The standard library waits 5 seconds for each
// server, and starts again from the first server for every query and every search domain.
func withFastFailover(r *net.Resolver) *net.Resolver {
	dial := r.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	var mu sync.Mutex                 // guards isSilent
	isSilent := make(map[string]bool) // keyed by each server queried so far; true if the server timed out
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
						return // package net has closed the connection, so the server responded in time
					}
					mu.Lock()
					isSilent[server] = true
					mu.Unlock()
					_ = conn.SetDeadline(time.Now()) // abort the query; if this fails, it times out after the usual 5 seconds
				})
			}
			return conn, err
		}}
}

// errSilent is the dial error for a DNS server that is skipped because it timed out earlier.
var errSilent = errors.New("DNS server skipped because it did not respond earlier")

// query looks up a DNS name by calling the function "first". If there is no result after retryDelay, it also calls
// all of the functions in "retries" concurrently, and returns the earliest successful result. The standard library
// on its own would wait 5 seconds before retrying after a lost packet.
//
// query returns as soon as ctx is done. Some standard library lookups ignore cancellation; they keep running in the
// background until they time out.
func query[T any](
	ctx context.Context, name string, first func(context.Context) (T, error), retries ...func(context.Context) (T, error),
) (T, error) {
	type answer struct {
		value T
		err   error
	}
	running, cancel := WithoutDeadline(ctx)
	defer cancel()
	answers := make(chan answer, 1+len(retries)) // large enough that no lookup goroutine blocks on sending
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

// MostSerious returns the first non-nil error in errs, preferring any other error to a DNS "no such host" error. It
// returns nil if all elements of errs are nil.
func MostSerious(errs []error) error {
	var missing error
	for _, err := range errs {
		if d, ok := errors.AsType[*net.DNSError](err); err != nil && (!ok || !d.IsNotFound) {
			return err
		}
		missing = cmp.Or(missing, err)
	}
	return missing
}

// WithoutDeadline returns a context that is canceled when ctx is done, but that reports no deadline. Code that sees
// a deadline may return its own timeout error just before ctx.Err() becomes non-nil, and that error would not wrap
// ctx.Err().
func WithoutDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	c, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, cancel)
	return c, func() { stop(); cancel() }
}
