// Package dnstest runs a DNS server on loopback, for tests of nodes that find each other by name.
//
//	names := dnstest.Start(t)                 // net.DefaultResolver asks it until the end of the test
//	names.Set("db.test", "127.0.0.1", "::1")  // now, and again whenever the addresses change
//	seed, err := resolver.Parse("db.test:7946")
//
// Outside of a test, [Listen] starts a server at any address. In a bubble of testing/synctest, names are
// looked up by [Server.InMemory].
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

// Server answers over UDP and TCP, on one port. The records of each answer are in random order, and an answer
// that is too long for UDP is truncated, so that the client asks again over TCP. A name that has no records
// of any type does not exist. All methods are safe for concurrent use.
type Server struct {
	packets net.PacketConn
	conns   net.Listener
	closing context.Context // ends the connections over TCP
	close   context.CancelFunc
	work    sync.WaitGroup

	mu      sync.Mutex                       // guards the fields below
	records map[string][]dnsmessage.Resource // by name, in lower case and with the final dot
	change  func(network string, reply *dnsmessage.Message) bool
}

// Start starts a server on loopback and has [net.DefaultResolver] ask it. Both end with the test.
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

// Listen starts a server at "ip:port"; port 0 means a free one. Close ends it.
func Listen(addr string) (*Server, error) {
	readConfig()
	var errs []error
	for range 10 { // the port that UDP was given may be in use by TCP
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

// Close ends the server and waits for the answers under way.
func (s *Server) Close() error {
	s.close()
	err := errors.Join(s.packets.Close(), s.conns.Close())
	s.work.Wait()
	return err
}

// Addr returns the "ip:port" at which the server answers.
func (s *Server) Addr() string { return s.packets.LocalAddr().String() }

// Resolver returns a resolver that asks the server, whatever /etc/resolv.conf says.
func (s *Server) Resolver() *net.Resolver {
	return &net.Resolver{
		PreferGo: true,
		Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			dialer := net.Dialer{Resolver: new(net.Resolver)} // a look-up may outlast the test that replaces the default one
			return dialer.DialContext(ctx, network, s.Addr())
		},
	}
}

// InMemory returns a resolver that asks the server without a socket, so that time passes in a bubble of
// testing/synctest while a question is not answered. Its network is "pipe". The server has to be started
// outside of the bubble.
func (s *Server) InMemory() *net.Resolver {
	return &net.Resolver{
		PreferGo: true,
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			client, server := net.Pipe()
			context.AfterFunc(ctx, func() { client.Close() }) // package net waits for its deadline; a bubble would not end
			go s.serveStream("pipe", server)
			return client, nil
		},
	}
}

// readConfig has package net read /etc/resolv.conf now. It makes a channel when it does so first, which must
// not belong to a bubble.
func readConfig() {
	r := net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("not asked")
	}}
	_, _ = r.LookupNetIP(context.Background(), "ip4", "config.test")
}

// Set has name answered with an A or AAAA record for each of ips from now on, in place of all records that it
// had. Without any ips the name does not exist. An ip that is none panics.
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

// SetSRV has name answered with an SRV record for each of targets, "host:port", from now on, in place of all
// records that it had. A target that is none panics.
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

// fullName returns name with the final dot.
func fullName(name string) dnsmessage.Name {
	return dnsmessage.MustNewName(strings.TrimSuffix(name, ".") + ".")
}

// Change has change called with each reply before it is sent over network, "udp", "tcp" or "pipe". It may
// change the reply, and returns whether to send it: a server that returns false is silent. The calls come one
// at a time; nil ends them.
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
			_, _ = s.packets.WriteTo(reply, from) // the client may be gone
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

// serveStream answers the questions that come over conn, each behind its length, until the client closes it.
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

// reply returns the answer to a request, nil for none. Both are as on the wire.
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

// packetSize returns how many bytes the client takes over UDP.
func packetSize(request dnsmessage.Message) int {
	for _, r := range request.Additionals {
		if r.Header.Type == dnsmessage.TypeOPT {
			return int(r.Header.Class)
		}
	}
	return 512
}
