package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const prefix = "measured"

// A system is one way to distribute the first node's writes to all other nodes.
type system struct {
	name string

	// start starts n nodes and returns once they have discovered each other. The callback heard is called once for
	// each benchmark value that arrives at each node, not counting duplicates or the first node, which is the
	// writer.
	start func(n int, heard func()) network
}

type network interface {
	write(key string, value []byte) // Writes a value on the first node.
	copies() uint64                 // Counts the values received by all nodes, or returns 0 if unknown.
	stop()
}

var systems = []system{
	{"grapevine over streams", func(n int, heard func()) network { return startGossip(n, heard, listenStream) }},
	{"grapevine over gRPC", func(n int, heard func()) network { return startGossip(n, heard, listenGRPC) }},
	{"memberlist", startMemberlist},
	{"star of TCP streams", startTCPStar},
	{"star of gRPC streams", startGRPCStar},
}

func listenStream() transport.Transport { return try(streamtransport.Listen("127.0.0.1:0", nil)) }
func listenGRPC() transport.Transport   { return try(grpctransport.Listen("127.0.0.1:0", nil)) }

// few is the largest cluster size at which nodes keep all the links that they open while joining. In larger
// clusters they close some of them later, and the benchmark has to wait for that.
const few = 4

type gossipNetwork struct {
	nodes []*gossip.Gossip
	addrs []transport.Addr
	stops []func() error
}

func startGossip(n int, heard func(), listen func() transport.Transport) *gossipNetwork {
	w := &gossipNetwork{}
	var seeds []transport.Addr
	var known atomic.Int64
	all := make(chan struct{})
	for i := range n {
		t := listen()
		if i < 3 {
			seeds = append(seeds, t.Addr())
		}
		g := startNode(i, t, seeds)
		if i > 0 {
			try(g.RegisterCallback(gossip.MakePrefixPattern(prefix), func(string, []byte) { heard() }))
		}
		try(g.RegisterCallback(gossip.MakePrefixPattern(gossip.KeyNodeIDPrefix), func(string, []byte) {
			if known.Add(1) == int64(n*n) {
				close(all)
			}
		}))
		w.nodes, w.addrs = append(w.nodes, g), append(w.addrs, t.Addr())
		w.stops = append(w.stops, g.Start(context.Background()))
	}
	select {
	case <-all:
	case <-time.After(time.Minute):
		log.Fatal("the nodes did not discover each other within a minute")
	}
	if n > few {
		time.Sleep(7 * time.Second) // Nodes close surplus links for up to five seconds after the last join.
	}
	return w
}

func startNode(i int, t transport.Transport, seeds []transport.Addr) *gossip.Gossip {
	return try(gossip.New(gossip.Config{
		ClusterID: "compare", NodeID: gossip.NodeID(i + 1), Transport: t, Resolvers: []resolver.Resolver{resolver.Static(seeds...)},
	}))
}

func (w *gossipNetwork) write(key string, value []byte) {
	err := w.nodes[0].AddInfo(prefix+":"+key, value, time.Hour)
	for errors.Is(err, gossip.ErrLimit) { // The command queue is full, so wait for it to drain.
		time.Sleep(time.Millisecond)
		err = w.nodes[0].AddInfo(prefix+":"+key, value, time.Hour)
	}
	must(err)
}

func (w *gossipNetwork) copies() (n uint64) {
	for _, g := range w.nodes {
		n += g.Stats().InfosReceived
	}
	return n
}

func (w *gossipNetwork) stop() {
	for _, stop := range w.stops {
		must(stop())
	}
}

// memberNetwork is a cluster of hashicorp/memberlist nodes. Each node adds every new value to memberlist's
// broadcast queue, which retransmits it a few times.
type memberNetwork struct{ nodes []*member }

type member struct {
	list  *memberlist.Memberlist
	queue memberlist.TransmitLimitedQueue
	heard func()
	got   atomic.Uint64
	seen  map[string]bool // Accessed only by the single goroutine on which memberlist calls NotifyMsg.
}

func startMemberlist(n int, heard func()) network {
	w := &memberNetwork{}
	for i := range n {
		m := &member{heard: heard, seen: make(map[string]bool)}
		if i == 0 {
			m.heard = func() {} // The first node is the writer, so it does not count as a receiver.
		}
		c := memberlist.DefaultLocalConfig()
		c.Name, c.BindAddr, c.BindPort, c.AdvertisePort = fmt.Sprint("n", i), "127.0.0.1", 0, 0
		c.Delegate, c.LogOutput = m, io.Discard
		list := try(memberlist.Create(c))
		m.list = list
		m.queue.NumNodes, m.queue.RetransmitMult = list.NumMembers, c.RetransmitMult
		w.nodes = append(w.nodes, m)
		if i > 0 {
			try(list.Join([]string{w.nodes[0].list.LocalNode().Address()}))
		}
	}
	// A node that has missed the news of a later node would learn it only from the next periodic state exchange, many
	// seconds later. Joining again fetches the complete member list immediately.
	for _, m := range w.nodes[1:] {
		try(m.list.Join([]string{w.nodes[0].list.LocalNode().Address()}))
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		whole := true
		for _, m := range w.nodes {
			whole = whole && m.list.NumMembers() == n
		}
		if whole {
			return w
		}
		if time.Now().After(deadline) {
			log.Fatal("the nodes did not discover each other within a minute")
		}
	}
}

// broadcast is an encoded entry: the key, a zero byte, and the value.
type broadcast []byte

func (b broadcast) Invalidates(memberlist.Broadcast) bool { return false }
func (b broadcast) Message() []byte                       { return b }
func (b broadcast) Finished()                             {}

// UniqueBroadcast tells memberlist that b replaces no other broadcast. Otherwise memberlist would search its whole
// queue for each new one, which takes minutes in a burst.
func (b broadcast) UniqueBroadcast() {}

func (m *member) NodeMeta(int) []byte { return nil }

func (m *member) NotifyMsg(b []byte) {
	m.got.Add(1)
	key, _, _ := bytes.Cut(b, []byte{0})
	if m.seen[string(key)] {
		return
	}
	m.seen[string(key)] = true
	m.heard()
	m.queue.QueueBroadcast(broadcast(bytes.Clone(b)))
}

func (m *member) GetBroadcasts(overhead, limit int) [][]byte {
	return m.queue.GetBroadcasts(overhead, limit)
}
func (m *member) LocalState(bool) []byte        { return nil }
func (m *member) MergeRemoteState([]byte, bool) {}

func (w *memberNetwork) write(key string, value []byte) {
	w.nodes[0].queue.QueueBroadcast(broadcast(append(append([]byte(key), 0), value...)))
}

func (w *memberNetwork) copies() (n uint64) {
	for _, m := range w.nodes {
		n += m.got.Load()
	}
	return n
}

func (w *memberNetwork) stop() {
	for _, m := range w.nodes {
		must(m.list.Shutdown())
	}
}
