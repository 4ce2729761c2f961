package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A thousand real nodes would overload one machine. The memory workload instead tells a seed node about phantoms,
// which are members that do not exist, and measures a second real node that joins the seed.

// A phantomSystem is a system whose nodes neither reach phantoms nor detect that they have failed.
type phantomSystem struct {
	name string

	// start starts a node that joins seed, unless seed is empty. The function count returns its number of members.
	start func(name, seed string) (addr string, count func() int, stop func())

	// introduce tells the node at addr about n phantoms. The caller closes the result once the node knows them.
	introduce func(addr string, n int) io.Closer
}

var phantomSystems = []phantomSystem{
	{"grapevine", startAmongPhantoms, introducePhantoms},
	{"memberlist", startMemberlistAmongPhantoms, introduceMemberlistPhantoms},
}

// measureMemory measures how much the live heap grows when the last of f.nodes members joins. The growth includes the
// seed's end of the link, if the system keeps one.
func measureMemory(f flags, s phantomSystem) []figure {
	settledHeap := func() float64 {
		time.Sleep(min(f.settle, 3*time.Second))
		return float64(liveMemory().HeapAlloc)
	}
	seed, seedCount, stopSeed := s.start("seed", "")
	defer stopSeed()
	defer s.introduce(seed, f.nodes-2).Close()
	waitFor("the seed to know the phantoms", func() bool { return seedCount() == f.nodes-1 })
	before := settledHeap()
	_, count, stop := s.start("measured", seed)
	defer stop()
	waitFor("the node to know all members", func() bool { return count() == f.nodes })
	defer writeHeapProfile(f)
	return []figure{{"heap, kB", (settledHeap() - before) / 1000}, {"members", float64(count())}}
}

// liveMemory returns the memory statistics after two garbage collections, the second of which empties each sync.Pool.
func liveMemory() (m runtime.MemStats) {
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m
}

// writeHeapProfile writes the heap as of the latest garbage collection, if -memprofile is set.
func writeHeapProfile(f flags) {
	if f.memProfile != "" {
		file := try(os.Create(f.memProfile))
		must(errors.Join(pprof.WriteHeapProfile(file), file.Close()))
	}
}

func phantom(i int) (name string, ip net.IP) {
	return fmt.Sprintf("web-%05d", i), net.IP{127, 9, byte(i >> 8), byte(i)}
}

func startAmongPhantoms(name, seed string) (string, func() int, func()) {
	dial := func(ctx context.Context, to transport.Addr) (net.Conn, error) {
		if to.String() == seed {
			return new(net.Dialer).DialContext(ctx, "tcp", seed)
		}
		<-ctx.Done() // A dial that failed would make the node suspect the phantom.
		return nil, ctx.Err()
	}
	node := startNode(grapevine.Config{Name: name, Seeds: []string{seed}}, func(c *grapevine.Config) {
		c.Transport = try(streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{Dialer: dial}))
		c.Configure = func(c *gossip.Config) { c.Timers.Ping, c.Timers.Dial = 5*time.Minute, time.Hour }
	})
	return node.Addr(), func() int { return len(node.Members()) }, func() { must(node.Close()) }
}

// introducePhantoms links to the node as a leaf, and sends the descriptor of each phantom.
func introducePhantoms(addr string, n int) io.Closer {
	t := try(streamtransport.Listen("127.0.0.1:0", nil))
	link := try(t.Dial(context.Background(), transport.MakeAddr("tcp", addr)))
	send := func(r *gossippb.Request) { must(link.Send(try(r.MarshalVT()))) }
	send(&gossippb.Request{MarksEnd: true, Hello: &gossippb.Hello{
		MinVersion: 1, MaxVersion: 2, ClusterId: cluster, Instance: 1, Reason: gossippb.Reason_JOIN, Leaf: true,
	}})
	try(link.Recv())

	// Starting from the descriptor of a real node gives the phantoms every field that real members have.
	model := startNode(grapevine.Config{}, listenStream)
	d := new(gossip.NodeDescriptor)
	must(d.UnmarshalVT(try(model.GetInfo(gossip.MakeNodeIDKey(model.GetNodeID())))))
	must(model.Close())
	for i := range n {
		name, ip := phantom(i)
		id, now := gossip.MakeNodeID(name), time.Now().UnixNano()
		d.NodeId, d.Name, d.Address.Address = uint64(id), name, ip.String()+":7946"
		key, value := gossip.MakeNodeIDKey(id), try(d.MarshalVT())
		sum := gossippb.Checksum(key, value)
		send(&gossippb.Request{Delta: map[string]*gossippb.Info{key: {
			NodeId: uint64(id), Incarnation: uint64(now), Seq: 1, Claims: 2, Hops: 1, Ttl: int64(2 * time.Hour),
			Value: &gossippb.Value{RawBytes: value, Checksum: &sum, Timestamp: &gossippb.Timestamp{WallTime: now}},
		}}})
	}
	return t
}

func startMemberlistAmongPhantoms(name, seed string) (string, func() int, func()) {
	quiet := log.New(io.Discard, "", 0)
	t := try(memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{"127.0.0.1"}, Logger: quiet}))
	c := memberlist.DefaultLANConfig()
	c.Name, c.Transport, c.Logger = name, streamsOnly{t}, quiet
	c.ProbeInterval, c.PushPullInterval = 0, 0
	// Emptying the queue of broadcasts quickly leaves only the memory of a settled node.
	c.GossipNodes, c.RetransmitMult, c.UDPBufferSize = 64, 0, 60000
	list := try(memberlist.Create(c))
	if seed != "" {
		joinSeed(list, seed)
	}
	return list.LocalNode().Address(), list.NumMembers, func() { must(list.Shutdown()) }
}

// streamsOnly discards outgoing datagrams, which would go to the addresses of phantoms.
type streamsOnly struct{ memberlist.Transport }

func (streamsOnly) WriteTo([]byte, string) (time.Time, error) { return time.Now(), nil }

// introduceMemberlistPhantoms starts a state exchange that lists the phantoms as alive.
func introduceMemberlistPhantoms(addr string, n int) io.Closer {
	const pushPullMsg = 6
	message := bytes.NewBuffer([]byte{pushPullMsg})
	enc := codec.NewEncoder(message, &codec.MsgpackHandle{})
	must(enc.Encode(map[string]any{"Nodes": n}))
	versions := []byte{memberlist.ProtocolVersionMin, memberlist.ProtocolVersionMax, memberlist.ProtocolVersion2Compatible, 0, 0, 0}
	for i := range n {
		name, ip := phantom(i)
		must(enc.Encode(map[string]any{"Name": name, "Addr": []byte(ip), "Port": 7946, "Incarnation": 1, "Vsn": versions}))
	}
	conn := try(net.Dial("tcp", addr))
	try(message.WriteTo(conn))
	try(io.Copy(io.Discard, conn))
	return conn
}
