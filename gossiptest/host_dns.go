package gossiptest

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// HostResolver returns a resolver that finds the hosts of a run by their names, such as n1, and knows no
// other names there. Outside of runs, it asks the name servers of the system. Some libraries look names up
// although they are given a function that dials. Give them the IP address of a host, or set the resolver for
// all tests of a package:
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

// prepareLookups has package net read its settings, once. It keeps a channel for that, which must not belong
// to a run.
var prepareLookups = sync.OnceFunc(func() {
	r := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }}
	_, _ = r.LookupHost(context.Background(), "n0")
})

// nameServer is a connection to a DNS server that knows the hosts of a run by their names, such as n0. As on
// TCP, the length precedes each message.
type dnsConn struct {
	net.Conn // nil: a resolver calls no other methods
	answers  []byte
}

func (s *dnsConn) Write(query []byte) (int, error) {
	const header, fixed = 2 + 12, 4 // bytes: the length and the header; type and class after the name
	end := header
	for end < len(query) && query[end] != 0 {
		end += 1 + int(query[end])
	}
	if end++; end+fixed > len(query) {
		return 0, errors.New("the query is too short")
	}
	name := query[header : end-1]
	kind := binary.BigEndian.Uint16(query[end:])
	a := slices.Clone(query[:end+fixed])
	copy(a[4:], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}) // an answer without records
	host, err := -1, error(nil)
	if len(name) > 2 && int(name[0]) == len(name)-1 && name[1] == 'n' {
		host, err = strconv.Atoi(string(name[2:]))
	}
	switch {
	case host < 0 || host >= 1<<16 || err != nil:
		a[5] |= 3 // there is no such name
	case kind == 1: // an IPv4 address
		a[9] = 1
		a = append(a, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 10, 0, byte(host>>8), byte(host))
	}
	binary.BigEndian.PutUint16(a, uint16(len(a)-2))
	s.answers = append(s.answers, a...)
	return len(query), nil
}

func (s *dnsConn) Read(b []byte) (int, error) {
	n := copy(b, s.answers)
	s.answers = s.answers[n:]
	return n, nil
}

func (s *dnsConn) SetDeadline(time.Time) error { return nil }

func (s *dnsConn) Close() error { return nil }
