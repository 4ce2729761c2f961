package lookup

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"
)

const (
	// attemptDelay is how long Dial waits for one address before also trying the next. RFC 8305 recommends this
	// value.
	attemptDelay = 250 * time.Millisecond

	// maxDelay is the time within which Dial aims to have tried all addresses. If there are many addresses, Dial
	// waits less than attemptDelay between attempts. It always waits at least minAttemptDelay, which limits how
	// fast sockets are opened.
	maxDelay        = 2 * time.Second
	minAttemptDelay = 20 * time.Millisecond
)

// DialFunc opens a connection, like [net.Dialer.DialContext].
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Dial connects to the given address with the given dial function, and gives up when ctx is done.
//
// If the host is a name, Dial resolves it with net.DefaultResolver and races its IP addresses as in RFC 8305 (Happy
// Eyeballs): it starts the next attempt when the previous one fails or is slow. A plain [net.Dialer] is not enough,
// because without a deadline it does not move on from an unresponsive address. Dial shuffles the addresses on each
// call, so that a host that accepts connections but never serves them does not win every time.
func Dial(ctx context.Context, dial DialFunc, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	_, notIP := netip.ParseAddr(host)
	if err != nil || host == "" || notIP == nil || !strings.HasPrefix(network, "tcp") {
		return dial(ctx, network, address)
	}
	ips, err := IPs(ctx, net.DefaultResolver, host)
	if err != nil {
		return nil, err
	}
	rand.Shuffle(len(ips), func(i, j int) { ips[i], ips[j] = ips[j], ips[i] })
	return race(ctx, alternate(ips), func(ctx context.Context, ip netip.Addr) (net.Conn, error) {
		return dial(ctx, network, net.JoinHostPort(ip.String(), port))
	})
}

// race dials ips with staggered starts and returns the first connection that succeeds, or all errors if every
// attempt fails. It closes any other connections, and waits for all attempts to finish before returning.
func race(
	ctx context.Context, ips []netip.Addr, dial func(context.Context, netip.Addr) (net.Conn, error),
) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	var work sync.WaitGroup
	defer work.Wait()
	dialing, cancel := context.WithCancel(ctx)
	defer cancel()
	next := time.NewTimer(0)
	defer next.Stop()
	delay := max(minAttemptDelay, min(attemptDelay, maxDelay/time.Duration(max(1, len(ips)))))
	var failure error
	for failed, total := 0, len(ips); failed < total; {
		select {
		case <-next.C:
			if len(ips) == 0 {
				continue
			}
			ip := ips[0]
			ips = ips[1:]
			next.Reset(delay)
			work.Go(func() {
				conn, err := dial(dialing, ip)
				select {
				case results <- result{conn, err}:
				case <-dialing.Done():
					if err == nil {
						conn.Close()
					}
				}
			})
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			failed++
			failure = errors.Join(failure, r.err)
			next.Reset(0)
		case <-dialing.Done():
			return nil, dialing.Err()
		}
	}
	return nil, failure
}

// alternate reorders ips so that IPv4 and IPv6 addresses alternate, which helps a machine that can reach only one
// family. The first address stays first.
func alternate(ips []netip.Addr) []netip.Addr {
	var families [2][]netip.Addr
	for _, ip := range ips {
		i := 0
		if ip.Is4() != ips[0].Is4() {
			i = 1
		}
		families[i] = append(families[i], ip)
	}
	var all []netip.Addr
	for i := range ips {
		for _, family := range families {
			if i < len(family) {
				all = append(all, family[i])
			}
		}
	}
	return all
}
