package gossiptest

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// HostResolver returns a DNS resolver for simulated hosts. Inside a run, it resolves host names such as "n1", and
// "localhost", but no other names. Outside a run, it queries the system's DNS servers.
//
// Some libraries resolve names themselves even when they are given a dial function. Either give such a library the
// host's IP address, or install the resolver for all tests in the package:
//
//	func TestMain(m *testing.M) {
//		net.DefaultResolver = gossiptest.HostResolver()
//		m.Run()
//	}
func HostResolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		if goroutines.Bubble(goroutines.Own()) != "" {
			return &dnsConn{}, nil
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
}

// prepareLookups makes package net create its global channels before the first run, because a channel created inside
// one run's synctest bubble could not be used by later runs. Looking up a host creates the channels that guard the
// resolver's configuration, and looking up a port creates the one that limits concurrent calls to the C library.
var prepareLookups = sync.OnceFunc(func() {
	r := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }}
	_, _ = r.LookupHost(context.Background(), "n0")
	_, _ = new(net.Resolver).LookupPort(context.Background(), "tcp", "http")
})

// dnsConn is a fake connection to a DNS server that resolves the names of simulated hosts, such as "n0". It uses
// the TCP framing, in which each message is preceded by its length.
type dnsConn struct {
	net.Conn // always nil; net.Resolver calls only the methods defined below
	answers  []byte
}

func (s *dnsConn) Write(query []byte) (int, error) {
	// Both constants are sizes in bytes. "header" is the 2-byte length prefix plus the 12-byte DNS header, and
	// "fixed" is the type and class fields that follow the queried name.
	const header, fixed = 2 + 12, 4
	end := header
	for end < len(query) && query[end] != 0 {
		end += 1 + int(query[end])
	}
	end++
	if end+fixed > len(query) {
		return 0, errors.New("the query is too short")
	}
	name := query[header : end-1]
	kind := binary.BigEndian.Uint16(query[end:])
	a := slices.Clone(query[:end+fixed])
	copy(a[4:], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}) // header of a response with one question and no records
	var ips []netip.Addr
	if len(name) > 0 && int(name[0]) == len(name)-1 { // the name has a single label
		ips = addressesOf(string(name[1:]))
	}
	if len(ips) == 0 {
		a[5] |= 3 // set the response code to NXDOMAIN (no such name)
	}
	const typeA, typeAAAA = 1, 28
	for _, ip := range ips {
		if kind == typeA && ip.Is4() || kind == typeAAAA && ip.Is6() {
			a[9]++ // the number of answers
			a = append(a, 0xc0, 12, 0, byte(kind), 0, 1, 0, 0, 0, 0, 0, byte(ip.BitLen()/8))
			a = append(a, ip.AsSlice()...)
		}
	}
	binary.BigEndian.PutUint16(a, uint16(len(a)-2))
	s.answers = append(s.answers, a...)
	return len(query), nil
}

// addressesOf returns the IP addresses of a name, or none if it is neither "localhost" nor that of a host.
func addressesOf(name string) []netip.Addr {
	if simhost.IsLocalhost(name) {
		ip, _ := simhost.Loopback(name)
		return []netip.Addr{ip, netip.IPv6Loopback()}
	}
	number, isHost := strings.CutPrefix(name, "n")
	if host, err := strconv.ParseUint(number, 10, 16); isHost && err == nil {
		return []netip.Addr{simhost.IP(int(host))}
	}
	return nil
}

func (s *dnsConn) Read(b []byte) (int, error) {
	n := copy(b, s.answers)
	s.answers = s.answers[n:]
	return n, nil
}

func (s *dnsConn) SetDeadline(time.Time) error { return nil }

func (s *dnsConn) Close() error { return nil }
