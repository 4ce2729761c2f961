package livestest

// This file gives the in-memory network of gossiptest the IP addresses and DNS names that the rules of a start depend on.

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"golang.org/x/net/dns/dnsmessage"
)

// latency is the one-way latency of a site. With less, a deletion often overtakes a start that has not waited for it.
const latency = 10 * time.Millisecond

// A site is a network of machines with a DNS server. A machine without a process refuses connections, and an address without a
// machine is silent.
type site struct {
	t         *testing.T
	network   *gossiptest.Network
	dns       *dnstest.Server
	isDNSDown atomic.Bool
	inboxes   sync.Map // has a key for each *brokerConn

	mu       sync.Mutex      // guards the remaining fields
	machines map[string]*pod // the latest process at each IP address, or nil if the machine has had none
	services map[string]bool // the DNS names that list the pods, and whether they list only the ready ones
	pods     []*pod
}

// onSite runs body in virtual time. It replaces net.DefaultResolver, so the test must not be parallel.
func onSite(t *testing.T, body func(s *site)) {
	t.Helper()
	dns := dnstest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		s := &site{
			t: t, dns: dns, network: gossiptest.NewNetwork(nil, &gossiptest.NetworkOptions{Latency: latency}),
			machines: map[string]*pod{}, services: map[string]bool{},
		}
		net.DefaultResolver = dns.InMemory()
		dns.Change(func(_ string, reply *dnsmessage.Message) bool {
			if s.isDNSDown.Load() {
				reply.RCode, reply.Answers = dnsmessage.RCodeServerFailure, nil
			}
			return true
		})
		defer func() {
			for _, p := range s.pods {
				if warnings := p.log.String(); t.Failed() && warnings != "" {
					t.Logf("the warnings of %s at %s:\n%s", p.name, p.ip, warnings)
				}
			}
			for _, p := range s.pods {
				p.kill()
			}
			time.Sleep(time.Minute) // lets the lookups time out
		}()
		body(s)
	})
}

// ip returns an address of the range for documentation, which no interface of the test's machine has.
func ip(n int) string { return fmt.Sprint("198.51.100.", n) }

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// addMachine puts a machine without a process at an address.
func (s *site) addMachine(ip string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.machines[ip] = nil
}

// forward makes the dials of an address reach a pod that has another one, as a tunnel does.
func (s *site) forward(ip string, to *pod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.machines[ip] = to
}

// addService makes a DNS name list the running pods, or only the ready ones.
func (s *site) addService(name string, isOnlyReady bool) {
	s.mu.Lock()
	s.services[name] = isOnlyReady
	s.mu.Unlock()
	s.updateServices()
}

func (s *site) updateServices() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, isOnlyReady := range s.services {
		var ips []string
		for _, p := range s.pods {
			if !p.isGone.Load() && (!isOnlyReady || p.hasReturned() && p.err == nil) {
				ips = append(ips, p.ip)
			}
		}
		s.dns.Set(name, ips...)
	}
}

// listen returns a transport at port 7946 of the pod's address.
func (p *pod) listen() transport.Transport {
	base := p.site.network.Listen(p.ip)
	return &gossipfake.Transport{
		Base:       base,
		AddrFunc:   func() transport.Addr { return transport.MakeAddr("tcp", p.ip+":7946") },
		AcceptFunc: func() (transport.Link, error) { return p.track(base.Accept()) },
		DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			host, _, _ := net.SplitHostPort(to.String())
			p.site.mu.Lock()
			peer, hasMachine := p.site.machines[host]
			p.site.mu.Unlock()
			switch {
			case !hasMachine || p.isCutOff.Load() || peer != nil && peer.isCutOff.Load():
				<-ctx.Done() // unlike a dial across a partition of the network, this one fails even if the cut ends meanwhile
				return nil, ctx.Err()
			case p.isRejected.Load() || peer != nil && peer.isRejected.Load():
				time.Sleep(latency)
				return nil, fmt.Errorf("dial %v: %w", to, syscall.ECONNREFUSED)
			}
			if peer != nil {
				host = peer.ip // differs after site.forward
			}
			return p.track(base.Dial(ctx, transport.MakeAddr("mem", host)))
		},
	}
}

// track remembers a new link for pod.cut, and applies spec.rate to it.
func (p *pod) track(l transport.Link, err error) (transport.Link, error) {
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.links = append(p.links, l)
	if p.rate == 0 {
		return l, nil
	}
	return &gossipfake.Link{Base: l, RecvFunc: func() ([]byte, error) {
		frame, err := l.Recv()
		time.Sleep(time.Duration(len(frame)) * time.Second / time.Duration(p.rate))
		return frame, err
	}}, nil
}

// cut closes the links of the pod, and makes all dials from and to it time out until heal is called.
func (p *pod) cut() {
	p.isCutOff.Store(true)
	p.mu.Lock()
	links := slices.Clone(p.links)
	p.mu.Unlock()
	for _, l := range links {
		l.Close()
	}
}

// heal undoes cut, spec.isCutOff and spec.isRejected.
func (p *pod) heal() {
	p.isCutOff.Store(false)
	p.isRejected.Store(false)
}

// vanish removes the machine of a pod that has ended, so that its address is silent.
func (p *pod) vanish() {
	p.site.mu.Lock()
	defer p.site.mu.Unlock()
	delete(p.site.machines, p.ip)
}

// A brokerConn is the subscription of a pod to an inbox of the site's message broker.
type brokerConn struct {
	pod     *pod
	inbox   string
	deliver func([]byte)
}

func (p *pod) connect(_ context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
	c := &brokerConn{p, inbox, deliver}
	p.site.inboxes.Store(c, nil)
	return c, nil
}

func (c *brokerConn) Publish(inbox string, message []byte) error {
	for key := range c.pod.site.inboxes.Range {
		if to := key.(*brokerConn); to.inbox == inbox && !to.pod.isKilled.Load() && !c.pod.isKilled.Load() {
			to.deliver(bytes.Clone(message))
		}
	}
	return nil
}

func (c *brokerConn) Close() error {
	c.pod.site.inboxes.Delete(c)
	return nil
}
