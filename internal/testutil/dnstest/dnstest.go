// Package dnstest runs a DNS server on the loopback interface, for tests in which nodes discover each other by
// name.
//
//	names := dnstest.Start(t)                 // replaces net.DefaultResolver during the test
//	names.Set("db.test", "127.0.0.1", "::1")  // call again to change the addresses
//	seed, err := resolver.Parse("db.test:7946")
//
// Outside a test, use [Listen] to start a server at any address. Inside a testing/synctest bubble, resolve names
// with [Server.InMemory].
package dnstest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// Server is a DNS server that serves UDP and TCP on the same port. It returns records in random order, and
// truncates a response that is too large for UDP so that the client retries over TCP. A name without any records
// gets NXDOMAIN. A Server is safe for concurrent use.
type Server struct {
	packets net.PacketConn
	conns   net.Listener
	closing context.Context // canceled by Close, which closes the open TCP connections
	close   context.CancelFunc
	work    sync.WaitGroup

	mu      sync.Mutex                       // guards the fields below
	records map[string][]dnsmessage.Resource // keyed by lowercase name with a trailing dot
	change  func(network string, reply *dnsmessage.Message) bool
}

// Start starts a server on the loopback interface and points [net.DefaultResolver] at it. When the test finishes,
// the server stops and the default resolver is restored.
func Start(t testing.TB) *Server {
	t.Helper()
	s, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	before := net.DefaultResolver
	net.DefaultResolver = s.Resolver()
	t.Cleanup(func() {
		net.DefaultResolver = before
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// Listen starts a server at addr, which has the form "ip:port". Port 0 picks a free port. The caller must call
// Close.
func Listen(addr string) (*Server, error) {
	readConfig()
	var errs []error
	for range 10 { // retry, because the port chosen for UDP may be in use for TCP
		packets, err := net.ListenPacket("udp", addr)
		if err != nil {
			return nil, err
		}
		conns, err := net.Listen("tcp", packets.LocalAddr().String())
		if err != nil {
			packets.Close()
			errs = append(errs, err)
			continue
		}
		s := &Server{packets: packets, conns: conns, records: make(map[string][]dnsmessage.Resource)}
		s.closing, s.close = context.WithCancel(context.Background())
		s.work.Go(s.servePackets)
		s.work.Go(s.serveConns)
		return s, nil
	}
	return nil, errors.Join(errs...)
}

// Close stops the server and waits for responses in progress.
func (s *Server) Close() error {
	s.close()
	err := errors.Join(s.packets.Close(), s.conns.Close())
	s.work.Wait()
	return err
}

// Addr returns the server's address in the form "ip:port".
func (s *Server) Addr() string { return s.packets.LocalAddr().String() }

// Resolver returns a resolver that queries this server instead of the servers in /etc/resolv.conf.
func (s *Server) Resolver() *net.Resolver {
	return &net.Resolver{
		PreferGo: true,
		Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			// Give the dialer its own resolver, so that it does not read net.DefaultResolver. A lookup may outlive
			// its test, and the read would race with the cleanup that restores that variable.
			dialer := net.Dialer{Resolver: new(net.Resolver)}
			return dialer.DialContext(ctx, network, s.Addr())
		},
	}
}

// InMemory returns a resolver that queries the server through net.Pipe instead of a socket, so that fake time in a
// testing/synctest bubble can advance while a query is unanswered. The function passed to [Server.Change] sees
// these queries with the network "pipe". The server must be started outside the bubble.
func (s *Server) InMemory() *net.Resolver {
	return &net.Resolver{
		PreferGo: true,
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			client, server := net.Pipe()
			// Close the pipe when ctx is canceled. Otherwise package net would keep waiting until its read
			// deadline, and the synctest bubble could not exit.
			context.AfterFunc(ctx, func() { client.Close() })
			go s.serveStream("pipe", server)
			return client, nil
		},
	}
}

// readConfig forces package net to read /etc/resolv.conf now. The first read creates a global channel, which must
// not be created inside a synctest bubble.
func readConfig() {
	r := net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("not asked")
	}}
	_, _ = r.LookupNetIP(context.Background(), "ip4", "config.test")
}

// Set replaces all records of name with one A or AAAA record for each IP address. With no addresses, the name no
// longer exists. Set panics if an address is invalid.
func (s *Server) Set(name string, ips ...string) {
	var records []dnsmessage.Resource
	for _, ip := range ips {
		if a := netip.MustParseAddr(ip); a.Is4() {
			records = append(records, record(name, dnsmessage.TypeA, &dnsmessage.AResource{A: a.As4()}))
		} else {
			records = append(records, record(name, dnsmessage.TypeAAAA, &dnsmessage.AAAAResource{AAAA: a.As16()}))
		}
	}
	s.set(name, records)
}

// SetSRV replaces all records of name with one SRV record for each target. It panics if a target does not have the
// form "host:port".
func (s *Server) SetSRV(name string, targets ...string) {
	var records []dnsmessage.Resource
	for _, target := range targets {
		host, port, err := net.SplitHostPort(target)
		if err != nil {
			panic(err)
		}
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil {
			panic(fmt.Sprintf("SRV target %q: %v", target, err))
		}
		records = append(records, record(name, dnsmessage.TypeSRV, &dnsmessage.SRVResource{Port: uint16(n), Target: fullName(host)}))
	}
	s.set(name, records)
}

func (s *Server) set(name string, records []dnsmessage.Resource) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records[strings.ToLower(fullName(name).String())] = records
}

func record(name string, kind dnsmessage.Type, body dnsmessage.ResourceBody) dnsmessage.Resource {
	header := dnsmessage.ResourceHeader{Name: fullName(name), Type: kind, Class: dnsmessage.ClassINET}
	return dnsmessage.Resource{Header: header, Body: body}
}

// fullName returns name in fully qualified form, with a trailing dot.
func fullName(name string) dnsmessage.Name {
	return dnsmessage.MustNewName(strings.TrimSuffix(name, ".") + ".")
}

// Change installs a hook that is called with each reply before it is sent. The network is "udp", "tcp" or "pipe".
// The hook may modify the reply, or return false to drop it. Calls to the hook are serialized. Passing nil removes
// the hook.
//
//	names.Change(func(_ string, reply *dnsmessage.Message) bool { reply.RCode = dnsmessage.RCodeServerFailure; return true })
func (s *Server) Change(change func(network string, reply *dnsmessage.Message) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.change = change
}

func (s *Server) servePackets() {
	request := make([]byte, 64<<10)
	for {
		n, from, err := s.packets.ReadFrom(request)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if reply := s.reply("udp", request[:n]); reply != nil {
			_, _ = s.packets.WriteTo(reply, from) // ignore the error, because the client may be gone
		}
	}
}

func (s *Server) serveConns() {
	for {
		conn, err := s.conns.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue
		}
		s.work.Go(func() {
			defer context.AfterFunc(s.closing, func() { conn.Close() })()
			s.serveStream("tcp", conn)
		})
	}
}

// serveStream answers length-prefixed queries on conn until the client closes the connection.
func (s *Server) serveStream(network string, conn net.Conn) {
	defer conn.Close()
	for {
		var size [2]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			return
		}
		request := make([]byte, binary.BigEndian.Uint16(size[:]))
		if _, err := io.ReadFull(conn, request); err != nil {
			return
		}
		if reply := s.reply(network, request); reply != nil {
			if _, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...)); err != nil {
				return
			}
		}
	}
}

// reply returns the encoded response to an encoded query, or nil if no response should be sent.
func (s *Server) reply(network string, packed []byte) []byte {
	var request dnsmessage.Message
	if err := request.Unpack(packed); err != nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	reply := &dnsmessage.Message{Header: request.Header, Questions: request.Questions}
	reply.Response, reply.Authoritative, reply.RecursionAvailable = true, true, true
	for _, q := range request.Questions {
		records := s.records[strings.ToLower(q.Name.String())]
		if len(records) == 0 {
			reply.RCode = dnsmessage.RCodeNameError
		}
		for _, r := range records {
			if r.Header.Type == q.Type {
				reply.Answers = append(reply.Answers, r)
			}
		}
	}
	rand.Shuffle(len(reply.Answers), func(i, j int) {
		reply.Answers[i], reply.Answers[j] = reply.Answers[j], reply.Answers[i]
	})
	if s.change != nil && !s.change(network, reply) {
		return nil
	}
	answer, err := reply.Pack()
	if network != "udp" || err == nil && len(answer) <= packetSize(request) {
		return answer
	}
	reply.Truncated, reply.Answers = true, nil
	answer, _ = reply.Pack()
	return answer
}

// packetSize returns the size in bytes of the largest UDP response that the client accepts.
func packetSize(request dnsmessage.Message) int {
	for _, r := range request.Additionals {
		if r.Header.Type == dnsmessage.TypeOPT {
			return int(r.Header.Class)
		}
	}
	return 512
}
