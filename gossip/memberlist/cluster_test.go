package memberlist_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/memberlist"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// The stages of a member. A string of these letters describes a cluster.
const (
	legacy = 'l'
	bridge = 'b'
	native = 'n'
)

const port = 7946

func address(i int) string { return fmt.Sprintf("10.0.0.%d:%d", i, port) }

// size returns the size of a workload, which is smaller under -short.
func size(full, short int) int {
	if testing.Short() {
		return short
	}
	return full
}

// simulate runs body on a simulated network. memberlist has its own randomness, so the runs of a seed differ.
func simulate(t *testing.T, seeds int, body func(s *gossiptest.Sim)) {
	t.Helper()
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		s.SkipCheck()
		s.StrictTCP()
		body(s)
	})
}

// A cluster is a set of simulated members. Host i boots in stages[i].
type cluster struct {
	*gossiptest.Cluster[*member]
	s      *gossiptest.Sim
	stages []byte
}

// newCluster starts members that have not joined each other, unless configure gives them seeds.
func newCluster(s *gossiptest.Sim, stages string, configure func(*member)) *cluster {
	c := &cluster{s: s, stages: []byte(stages)}
	c.Cluster = gossiptest.NewCluster(s, len(stages), func(h *gossiptest.Host) *member {
		m := newMember(h)
		if configure != nil {
			configure(m)
		}
		if err := m.start(c.stages[h.Index()]); err != nil {
			s.Fatal(err)
		}
		return m
	})
	// memberlist's goroutines outlive Shutdown, and must not use crypto/rand while the kit restores its source.
	s.Cleanup(func() {
		for _, m := range c.running() {
			c.Crash(m.index)
		}
		s.RunFor(30 * time.Second)
	})
	return c
}

// formCluster starts members that join through all others whenever they boot, and waits until the cluster has settled.
func formCluster(s *gossiptest.Sim, stages string, configure func(*member)) *cluster {
	c := newCluster(s, stages, func(m *member) {
		for i := range len(stages) {
			m.seeds = append(m.seeds, address(i))
		}
		if configure != nil {
			configure(m)
		}
	})
	s.RunFor(5 * time.Second)
	c.settle(time.Minute)
	return c
}

// settle waits until each running member lists exactly the running members, with the metadata of their current runs, and
// each bridge knows which of them are not upgraded.
func (c *cluster) settle(within time.Duration) {
	c.s.Helper()
	c.s.Eventually(within, "the member lists are right", func() error {
		want := make(map[string]string)
		var wantLegacy []string
		for _, m := range c.running() {
			want[m.conf.Name] = string(m.NodeMeta(0))
			if c.stages[m.index] == legacy {
				wantLegacy = append(wantLegacy, m.conf.Name)
			}
		}
		slices.Sort(wantLegacy)
		for _, m := range c.running() {
			if err := m.checkMembers(want); err != nil {
				return fmt.Errorf("%s of %s: %w", m.conf.Name, c.stages, err)
			}
			if c.stages[m.index] == bridge && !slices.Equal(m.list.Legacy(), wantLegacy) {
				return fmt.Errorf("%s of %s: Legacy() = %q, want %q", m.conf.Name, c.stages, m.list.Legacy(), wantLegacy)
			}
		}
		return nil
	})
}

func (c *cluster) running() (all []*member) {
	for i := range c.Len() {
		if c.Up(i) {
			all = append(all, c.App(i))
		}
	}
	return all
}

// wantDelivered waits until every running member has each of the messages.
func (c *cluster) wantDelivered(within time.Duration, messages ...string) {
	c.s.Helper()
	c.s.Eventually(within, "the broadcasts arrive", func() error {
		for ; len(messages) > 0; messages = messages[1:] {
			for _, m := range c.running() {
				if m.copies(messages[0]) == 0 {
					return fmt.Errorf("%s lacks %.20q; its log:\n%s", m.conf.Name, messages[0], m.logged())
				}
			}
		}
		return nil
	})
}

// A member is a typical application of memberlist, or its rewrite for grapevine.Start.
type member struct {
	host  *gossiptest.Host
	index int

	// A test may change these fields before the member starts.
	conf        *memberlist.Config
	opts        memberlist.Options
	seeds       []string
	rejoin      time.Duration            // how often to join the seeds again, or 0
	rebroadcast func(msg string)         // called for each new message
	maxPeers    int                      // of a native member
	created     func()                   // if not nil, called as soon as Create has returned
	observe     func(msg string)         // if not nil, called for each copy
	generate    func(limit int) [][]byte // if not nil, adds to the result of GetBroadcasts

	list  *memberlist.Memberlist // nil if the member is native
	node  *grapevine.Node        // nil unless the member is native
	queue memberlist.TransmitLimitedQueue
	polls atomic.Int64

	mu     sync.Mutex // guards the fields below
	meta   string
	got    map[string]int    // the copies of each message, including the original
	view   map[string]string // the members and their metadata, according to the events
	left   []string
	states int // calls of MergeRemoteState
	log    strings.Builder
}

func newMember(h *gossiptest.Host) *member {
	m := &member{
		host: h, index: h.Index(), conf: memberlist.DefaultLANConfig(), meta: fmt.Sprint("run ", h.Run()),
		got: make(map[string]int), view: make(map[string]string),
	}
	m.conf.Name, m.conf.Delegate, m.conf.Events, m.conf.Logger = h.String(), m, m, log.New(m, "", 0)
	m.conf.EnableCompression = false // it takes most of the CPU time of a test
	m.rebroadcast, m.queue.RetransmitMult = m.enqueue, m.conf.RetransmitMult
	m.queue.NumNodes = func() int {
		m.mu.Lock()
		defer m.mu.Unlock()
		return len(m.view)
	}
	return m
}

func (m *member) start(stage byte) (err error) {
	if stage == native {
		return m.startNative()
	}
	m.opts.Mode = memberlist.ModeBridge
	if stage == legacy {
		m.opts.Mode = memberlist.ModeMemberlist
	}
	m.conf.Transport = newSimTransport(m.host)
	if m.list, err = memberlist.CreateWithOptions(m.conf, &m.opts); err == nil && m.created != nil {
		m.created()
	}
	return err
}

// startNative uses only the names that the package comment promises.
func (m *member) startNative() error {
	opts := streamtransport.Options{
		Listener: m.host.ListenPort(port), Advertise: transport.MakeAddr("tcp", address(m.index)), AllowPlaintext: true,
		Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
			return m.host.DialContext(ctx, "tcp", to.String())
		},
	}
	if m.conf.SecretKey != nil {
		keys, err := transport.NewKeyring(m.conf.SecretKey)
		if err != nil {
			return err
		}
		opts.TLS, opts.AllowPlaintext = keys.TLS(), false
	}
	t, err := streamtransport.Listen("", &opts)
	if err != nil {
		return err
	}
	m.rebroadcast = func(string) {}
	m.node, err = grapevine.Start(context.Background(), grapevine.Config{
		Cluster: strings.TrimSuffix("memberlist:"+m.conf.Label, ":"),
		Name:    m.conf.Name, Meta: m.NodeMeta(0), Transport: t, Logger: quiet,
		Configure: func(c *gossip.Config) { c.MaxPeers = m.maxPeers },
		Setup: func(n *grapevine.Node) error {
			all, err := n.Subscribe(context.Background(), "memberlist", nil)
			if err != nil {
				return err
			}
			go func() {
				for e := range all {
					if data, err := e.Value(); err == nil {
						m.NotifyMsg(data)
					}
				}
			}()
			return n.Handle("memberlist", func(_ context.Context, _ calls.Caller, data []byte) ([]byte, error) {
				m.NotifyMsg(data)
				return nil, nil
			}, nil)
		},
	})
	return err
}

// Run joins the seeds, of which some may be down.
func (m *member) Run(ctx context.Context) error {
	if m.node != nil {
		seeds, err := resolver.ParseAll(m.seeds, nil)
		return errors.Join(err, m.node.SetResolvers(seeds), m.node.Run(ctx))
	}
	go func() {
		for again := time.Tick(m.rejoin); ctx.Err() == nil; {
			_, _ = m.list.Join(m.seeds)
			select {
			case <-ctx.Done():
			case <-again:
			}
		}
	}()
	<-ctx.Done()
	return m.list.Shutdown()
}

func (m *member) checkMembers(want map[string]string) error {
	got := make(map[string]string)
	if m.node != nil {
		for _, n := range m.node.Members() {
			got[n.Name] = string(n.Meta())
		}
	} else {
		all := m.list.Members()
		for _, n := range all {
			got[n.Name] = string(n.Meta)
		}
		n := m.list.NumMembers()
		m.mu.Lock()
		defer m.mu.Unlock()
		if n != len(all) || n != len(got) || !maps.Equal(m.view, got) {
			return fmt.Errorf("Members() = %v, but NumMembers() = %d, and the events give %v", all, n, m.view)
		}
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("members = %v, want %v", got, want)
	}
	return nil
}

// broadcast sends a new message, and returns it.
func (m *member) broadcast(msg string) string {
	if m.node == nil {
		m.count(msg)
		m.enqueue(msg)
	} else if err := m.node.Publish(context.Background(), "memberlist", []byte(msg), nil); err != nil {
		m.host.Sim().Error(err)
	}
	return msg
}

func (m *member) enqueue(msg string) { m.queue.QueueBroadcast(broadcast(msg)) }

// count records a copy of msg. A suffix that starts with viaMark does not make it a different message.
func (m *member) count(msg string) (copies int) {
	msg, _, _ = strings.Cut(msg, viaMark)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.got[msg]++
	return m.got[msg]
}

const viaMark = " via "

// locked returns the result of f, which may use the guarded fields of m.
func locked[T any](m *member, f func() T) T {
	m.mu.Lock()
	defer m.mu.Unlock()
	return f()
}

func (m *member) copies(msg string) int { return locked(m, func() int { return m.got[msg] }) }
func (m *member) logged() string        { return locked(m, m.log.String) }
func (m *member) departures() []string {
	return locked(m, func() []string { return slices.Clone(m.left) })
}

func (m *member) wantLogged(text string) {
	if got := m.logged(); !strings.Contains(got, text) {
		m.host.Sim().Errorf("the log of %s lacks %q:\n%s", m.conf.Name, text, got)
	}
}

func (m *member) Write(line []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !bytes.HasPrefix(line, []byte("[DEBUG]")) {
		m.log.Write(line)
	}
	return len(line), nil
}

func (m *member) NodeMeta(int) []byte    { return locked(m, func() []byte { return []byte(m.meta) }) }
func (m *member) LocalState(bool) []byte { return []byte("state") }

func (m *member) MergeRemoteState([]byte, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.states++
}

func (m *member) NotifyMsg(data []byte) {
	if m.observe != nil {
		m.observe(string(data))
	}
	if m.count(string(data)) == 1 {
		m.rebroadcast(string(data))
	}
}

func (m *member) GetBroadcasts(overhead, limit int) [][]byte {
	m.polls.Add(1)
	packet := m.queue.GetBroadcasts(overhead, limit)
	if m.generate != nil {
		for _, data := range packet {
			limit -= len(data) + overhead
		}
		packet = append(packet, m.generate(limit-overhead)...)
	}
	return packet
}

func (m *member) NotifyJoin(n *memberlist.Node)   { m.notify(n, false, true) }
func (m *member) NotifyUpdate(n *memberlist.Node) { m.notify(n, true, true) }
func (m *member) NotifyLeave(n *memberlist.Node)  { m.notify(n, true, false) }

func (m *member) notify(n *memberlist.Node, was, is bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.view[n.Name]; ok != was {
		m.host.Sim().Errorf("%s: an event says that %s was a member: %v; the earlier events say %v", m.conf.Name, n, was, ok)
	}
	m.view[n.Name] = string(n.Meta)
	if !is {
		delete(m.view, n.Name)
		m.left = append(m.left, n.Name)
	}
}

type broadcast string

func (b broadcast) Invalidates(memberlist.Broadcast) bool { return false }
func (b broadcast) Message() []byte                       { return []byte(b) }
func (b broadcast) Finished()                             {}
func (b broadcast) UniqueBroadcast()                      {}

var quiet = slog.New(slog.DiscardHandler)

// A simTransport is a memberlist.Transport on a simulated host.
type simTransport struct {
	host    *gossiptest.Host
	udp     net.PacketConn
	tcp     net.Listener
	packets chan *memberlist.Packet
	streams chan net.Conn
	readers sync.WaitGroup
}

func newSimTransport(h *gossiptest.Host) *simTransport {
	t := &simTransport{
		host: h, udp: h.ListenPacket(), tcp: h.ListenPort(port),
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
	}
	t.readers.Go(func() {
		for c, err := t.tcp.Accept(); err == nil; c, err = t.tcp.Accept() {
			t.streams <- c
		}
	})
	t.readers.Go(func() {
		buf := make([]byte, 1<<17)
		for n, from, err := t.udp.ReadFrom(buf); err == nil; n, from, err = t.udp.ReadFrom(buf) {
			t.packets <- &memberlist.Packet{Buf: bytes.Clone(buf[:n]), From: from, Timestamp: time.Now()}
		}
	})
	return t
}

func (t *simTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return net.IP{10, 0, 0, byte(t.host.Index())}, port, nil
}

func (t *simTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil { // a member without the key can take an encrypted packet for a request to ping no address
		return time.Time{}, err
	}
	_, err = t.udp.WriteTo(b, net.UDPAddrFromAddrPort(to))
	return time.Now(), err
}

func (t *simTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return t.host.DialContext(ctx, "tcp", addr)
}

func (t *simTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *simTransport) StreamCh() <-chan net.Conn           { return t.streams }

// Shutdown blocks unless somebody reads the channels, like that of memberlist's own transport.
func (t *simTransport) Shutdown() error {
	defer t.readers.Wait()
	return errors.Join(t.udp.Close(), t.tcp.Close())
}
