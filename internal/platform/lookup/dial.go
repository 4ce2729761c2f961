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
	// attemptDelay is how long an address has for an answer before the next one is tried, too. RFC 8305
	// recommends it.
	attemptDelay = 250 * time.Millisecond

	// maxDelay is how long it takes until all addresses are tried. It shortens attemptDelay where there are
	// many, but not below minAttemptDelay, which limits the sockets.
	maxDelay        = 2 * time.Second
	minAttemptDelay = 20 * time.Millisecond
)

// DialFunc opens a connection, as the method DialContext of a [net.Dialer] does.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Dial opens a connection to address by dial, until ctx ends. If the host of address is a name, Dial looks it
// up by net.DefaultResolver and tries all of its IP addresses, as RFC 8305 says: the next one once one fails
// or has not answered for a moment. A [net.Dialer] does so only if it knows a deadline, which it divides
// among them. Each call begins with another address, by chance: one may take connections, and serve none.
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

// race returns the first connection that dial opens to one of ips, or else all errors. It
// closes any other connection, and returns once no dial runs any more.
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

// alternate returns ips so that IPv4 and IPv6 alternate, for a machine that has only one of them. The first
// one stays the first.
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
