package kittest

// These tests make plausible mistakes in the use of the kit. None may pass in silence without having had its effect.

import (
	"fmt"
	"testing"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

var bothModes = []string{"0", "1"}

func mem(name string) transport.Addr { return transport.MakeAddr("mem", name) }

func side(addrs ...transport.Addr) []transport.Addr { return addrs }

func startNamed(t *testing.T, network *gossiptest.Network, name string) *grapevine.Node {
	return gossiptest.StartNode(t, network, grapevine.Config{Name: name, Dir: "dir"})
}

// startPair starts the nodes "a" and "b", whose addresses are n1 and n2.
func startPair(t *testing.T) (network *gossiptest.Network, a, b *grapevine.Node) {
	network = gossiptest.NewNetwork(nil, nil)
	return network, startNamed(t, network, "a"), startNamed(t, network, "b")
}

// bareConfig returns the configuration of a node that a test assembles itself.
func bareConfig(network *gossiptest.Network, name, addr string) gossip.Config {
	return gossip.Config{ClusterID: "gossiptest", Name: name, Transport: network.Listen(addr),
		Resolvers: []resolver.Resolver{network.Resolver()}, Interval: gossiptest.Interval}
}

func newBare(t *testing.T, cfg gossip.Config) *gossip.Gossip {
	g, err := gossip.New(cfg)
	nodetest.Must(t, err)
	return g
}

func startBare(t *testing.T, cfg gossip.Config) *gossip.Gossip {
	g := newBare(t, cfg)
	gossiptest.Start(t, g)
	return g
}

// checkReaches checks whether a new write of one node reaches the other within a second of the bubble's time.
func checkReaches(t *testing.T, from, to *gossip.Gossip, want bool) {
	t.Helper()
	key := time.Now().Format("key:150405.000")
	_ = from.AddInfo(key, nil, 0) // fails if the node has crashed
	time.Sleep(time.Second)
	if _, err := to.GetInfo(key); (err == nil) != want {
		t.Errorf("the write has arrived: %t, want %t", err == nil, want)
	}
}

// networkFaults holds the methods of a Network that take an address. Each keeps the writes of one node from another.
var networkFaults = []struct {
	method string
	isCut  bool // whether the fault outlasts the endpoint
	inject func(n *gossiptest.Network, from, to transport.Addr)
}{
	{"Partition", true, func(n *gossiptest.Network, from, _ transport.Addr) { n.Partition(side(from)) }},
	{"OneWay", true, (*gossiptest.Network).OneWay},
	{"SetLink", true, func(n *gossiptest.Network, from, to transport.Addr) {
		n.SetLink(from, to, gossiptest.LinkOptions{Latency: time.Minute})
	}},
	{"Crash", false, func(n *gossiptest.Network, from, _ transport.Addr) { n.Crash(from) }},
	{"Silence", false, func(n *gossiptest.Network, from, _ transport.Addr) { n.Silence(from) }},
}

func TestMisuseOfNetwork(t *testing.T) {
	var usages []usage
	add := func(name string, v verdict, want string, f func(t *testing.T)) {
		usages = append(usages, usage{name, v, want, inBubble(f)})
	}
	for _, f := range networkFaults {
		for name, addrs := range map[string][2]transport.Addr{
			"address":     {mem("n1"), mem("n2")},
			"name":        {mem("a"), mem("b")},
			"tcp address": {transport.MakeAddr("tcp", "n1"), mem("b")},
			"tcp name":    {transport.MakeAddr("tcp", "a").WithServerName("a.example"), transport.MakeAddr("tcp", "n2")},
		} {
			add(f.method+" by "+name, silent, "", func(t *testing.T) {
				network, a, b := startPair(t)
				checkReaches(t, a.Gossip, b.Gossip, true)
				f.inject(network, addrs[0], addrs[1])
				checkReaches(t, a.Gossip, b.Gossip, false)
			})
		}
		add(f.method+" of typos", failing, f.method+` had no effect: it was called for \["typo".*one of "a",.* "n1"`, func(t *testing.T) {
			network, _, _ := startPair(t)
			f.inject(network, mem("typo"), mem("other typo"))
		})
		add(f.method+" of typos after a correct call", failing, f.method+" had no effect", func(t *testing.T) {
			network, _, _ := startPair(t)
			f.inject(network, mem("a"), mem("b"))
			f.inject(network, mem("typo"), mem("other typo"))
		})
		add(f.method+" of typos before any node starts", failing, f.method+" had no effect", func(t *testing.T) {
			network := gossiptest.NewNetwork(nil, nil)
			f.inject(network, mem("typo"), mem("other typo"))
			startNamed(t, network, "a")
		})
		add(f.method+" in a loop that also names absent nodes", advisory, `"absent"`, func(t *testing.T) {
			network, _, _ := startPair(t)
			for _, names := range [][2]string{{"absent", "gone"}, {"a", "b"}} {
				f.inject(network, mem(names[0]), mem(names[1]))
			}
		})
		add(f.method+" by name after a restart", silent, "", func(t *testing.T) {
			network, a, b := startPair(t)
			nodetest.Must(t, a.Close())
			a = startNamed(t, network, "a")
			checkReaches(t, a.Gossip, b.Gossip, true)
			f.inject(network, mem("a"), mem("b"))
			checkReaches(t, a.Gossip, b.Gossip, false)
		})
		if !f.isCut {
			add(f.method+" before the start", advisory, "start the node first", func(t *testing.T) {
				network, _, _ := startPair(t)
				f.inject(network, mem("c"), mem("b"))
				startNamed(t, network, "c")
			})
			continue
		}
		restartBehind := func(from transport.Addr, reaches bool) func(*testing.T) {
			return func(t *testing.T) {
				network, a, b := startPair(t)
				f.inject(network, from, mem("b"))
				_ = a.Close() // no peer confirms that the node leaves
				g := startBare(t, bareConfig(network, "a", ""))
				time.Sleep(5 * time.Second)
				checkReaches(t, g, b.Gossip, reaches)
			}
		}
		add(f.method+" by name before a restart", silent, "", restartBehind(mem("a"), false))
		add(f.method+" by address before a restart", advisory, `"a" has escaped.*MakeAddr\("mem", "a"\)`, restartBehind(mem("n1"), true))
	}

	add("partition of all nodes", advisory, "Partition separated no nodes; if it should, list only", func(t *testing.T) {
		network, _, _ := startPair(t)
		network.Partition(side(mem("a"), mem("n2")))
	})
	add("cut of a node from itself", advisory, "OneWay separated no nodes", func(t *testing.T) {
		network, _, _ := startPair(t)
		network.OneWay(mem("a"), mem("n1"))
	})
	add("idle partition among others", advisory, "Partition separated no nodes", func(t *testing.T) {
		network, _, _ := startPair(t)
		network.Partition(side(mem("a")))
		network.Partition(side(mem("a"), mem("b")))
	})
	add("two networks", advisory, "start the other nodes on the same Network", func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		startNamed(t, network, "a")
		startNamed(t, nil, "b")
		network.Partition(side(mem("a")))
	})
	add("transports of their own", advisory, "Partition affected no link.*gossiptest.Wrap", func(t *testing.T) {
		network, other := gossiptest.NewNetwork(nil, nil), gossiptest.NewNetwork(nil, nil)
		opts := &gossiptest.NodeOptions{Network: network, Configure: func(c *gossip.Config) {
			c.Transport, c.Resolvers = other.Listen(""), []resolver.Resolver{other.Resolver()}
		}}
		a, b := gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)
		network.Partition(side(a.Addr))
		checkReaches(t, a.Gossip, b.Gossip, true)
	})
	add("Name that is another node's address", failing, `arrived: true.*warning: .*taken "n1" for an address`, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		_, b, c := startNamed(t, network, "n0"), startNamed(t, network, "n1"), startNamed(t, network, "n2")
		network.Partition(side(mem("n1")))
		checkReaches(t, b.Gossip, c.Gossip, false)
	})
	add("typo in the second direction", advisory, `SetLink was called for "typo".*one of "a", "n1"`, func(t *testing.T) {
		network, _, _ := startPair(t)
		network.SetLink(mem("a"), mem("b"), gossiptest.LinkOptions{})
		network.SetLink(mem("b"), mem("typo"), gossiptest.LinkOptions{})
	})
	add("typo in a later partition", failing, `Partition had no effect.*"typo"`, func(t *testing.T) {
		network, _, _ := startPair(t)
		network.Partition(side(mem("a")), side(mem("b")))
		network.Partition(side(mem("typo")))
	})
	add("typo beside a real node", advisory, `Partition was called for "typo"`, func(t *testing.T) {
		network, _, _ := startPair(t)
		network.Partition(side(mem("a"), mem("typo")))
	})
	add("many typos", advisory, `"typo-0"`, func(t *testing.T) {
		network, _, _ := startPair(t)
		for i := range 100 {
			network.OneWay(mem(fmt.Sprint("typo-", i)), mem("b"))
		}
	})
	add("typo with NewNode", failing, `"typo"`, func(t *testing.T) { gossiptest.NewNode(t, nil).Network.Crash(mem("typo")) })
	add("typo with Start", failing, `"typo"`, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		startBare(t, bareConfig(network, "a", "a"))
		network.Crash(mem("typo"))
	})
	checkUsages(t, bothModes, usages)
}

// startWeather starts two nodes, of which the given number have their transport wrapped.
func startWeather(t *testing.T, wrapped int) *gossiptest.Weather {
	w := gossiptest.NewWeather(nil)
	opts := &gossiptest.NodeOptions{Network: gossiptest.NewNetwork(nil, nil), Configure: func(c *gossip.Config) {
		if int(c.NodeID) <= wrapped {
			c.Transport = gossiptest.Wrap(c.Transport, w)
		}
	}}
	gossiptest.NewNode(t, opts)
	gossiptest.NewNode(t, opts)
	return w
}

func partitionOf(nodes ...int) fault.Fault { return fault.Fault{Kind: fault.Partition, Nodes: nodes} }

func TestMisuseOfWeather(t *testing.T) {
	checkUsages(t, bothModes, []usage{
		{"correct", silent, "", inBubble(func(t *testing.T) {
			w := startWeather(t, 2)
			w.Begin(partitionOf(0))()
			w.Faults(fault.Fault{Kind: fault.Partition, At: w.Now() + time.Second, For: time.Second, Nodes: []int{1}})
			time.Sleep(3 * time.Second)
		})},
		{"partition of all nodes", advisory, "separated no nodes", inBubble(func(t *testing.T) {
			startWeather(t, 2).Begin(partitionOf(0, 1))()
		})},
		{"one end wrapped", advisory, "wrapped transports, of which it has 1", inBubble(func(t *testing.T) {
			startWeather(t, 1).Begin(partitionOf(0))()
		})},
		{"no duration", advisory, "set Fault.For", inBubble(func(t *testing.T) { startWeather(t, 2).Faults(partitionOf(0)) })},
		{"loss on one link", advisory, "datagrams ignored its Nodes and To", inBubble(func(t *testing.T) {
			w := startWeather(t, 2)
			defer gossiptest.Wrap(gossiptest.NewNetwork(nil, nil).Listen("third"), w).Close()
			w.Begin(fault.Fault{Kind: fault.Datagrams, Nodes: []int{0}, To: []int{1}, Amount: 1})()
		})},
		{"fault after the end", advisory, "no scheduled fault of a Weather began", inBubble(func(t *testing.T) {
			startWeather(t, 2).Faults(fault.Fault{Kind: fault.Partition, At: time.Hour, For: time.Second, Nodes: []int{0}})
		})},
		{"restart", advisory, `"a" has escaped the Weather's partition`, inBubble(func(t *testing.T) {
			network, w := gossiptest.NewNetwork(nil, nil), gossiptest.NewWeather(nil)
			start := func(name string) *grapevine.Node {
				return gossiptest.StartNode(t, network, grapevine.Config{Name: name,
					Configure: func(c *gossip.Config) { c.Transport = gossiptest.Wrap(c.Transport, w) }})
			}
			a, _ := start("a"), start("b")
			defer w.Begin(partitionOf(0))()
			_ = a.Close() // no peer confirms that the node leaves
			start("a")
		})},
	})
}

func TestMisuseOfClocks(t *testing.T) {
	newClock := func() *gossiptest.Clock { return gossiptest.NewClock(time.Time{}) }
	checkUsages(t, bothModes, []usage{
		{"correct", silent, "", func(t *testing.T) {
			clk := newClock()
			gossiptest.Advance(t, clk, time.Second) // before anything uses the clock
			startNamed(t, gossiptest.NewNetwork(clk, nil), "a")
			gossiptest.Advance(t, clk, time.Second)
		}},
		{"only on the nodes", silent, "", inBubble(func(t *testing.T) {
			clk := newClock()
			gossiptest.StartNode(t, nil, grapevine.Config{Clock: clk})
			gossiptest.Advance(t, clk, time.Second)
			time.Sleep(time.Minute)
		})},
		{"only on the network", advisory, "the network has a manual clock.*set Config.Clock", inBubble(func(t *testing.T) {
			clk := newClock()
			network := gossiptest.NewNetwork(clk, nil)
			startBare(t, bareConfig(network, "a", "a"))
			startBare(t, bareConfig(network, "b", "b"))
			time.Sleep(time.Second)
			gossiptest.Advance(t, clk, time.Minute)
		})},
		{"unused", advisory, "a clock that nothing uses.*set Config.Clock", func(t *testing.T) {
			clk := newClock()
			startNamed(t, nil, "a")
			gossiptest.Advance(t, clk, time.Minute)
			gossiptest.Advance(t, clk, time.Minute)
		}},
		{"read only by the test", advisory, "its nodes use the system clock", func(t *testing.T) {
			clk := newClock()
			startNamed(t, nil, "a")
			clk.Now()
			gossiptest.Advance(t, clk, time.Minute)
		}},
		{"unused mock", advisory, "its nodes use the system clock", func(t *testing.T) {
			gossiptest.NewNode(t, nil)
			gossiptest.Advance(t, bclock.NewMock(), time.Minute)
		}},
		{"sleep instead of Advance", advisory, "call Advance instead of sleeping", inBubble(func(t *testing.T) {
			startNamed(t, gossiptest.NewNetwork(newClock(), nil), "a")
			time.Sleep(time.Minute)
		})},
		{"not a manual clock", failing, "time.Time is not a manual clock", func(t *testing.T) { gossiptest.Advance(t, time.Time{}, 0) }},
	})
}

type cluster = *gossiptest.Cluster[*gossip.Gossip]

// simulate returns a test that calls f with the given number of idle hosts, for each of two seeds. Only the first seed is odd.
func simulate(hosts int, f func(s *gossiptest.Sim, c cluster)) func(*testing.T) {
	return func(t *testing.T) {
		gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
			f(s, gossiptest.NewCluster(s, hosts, func(h *gossiptest.Host) *gossip.Gossip { return newBare(t, h.Config()) }))
		})
	}
}

// strictRun is like simulate with two hosts, but calls Sim.Strict, and runs for two seconds after f has returned.
func strictRun(f func(s *gossiptest.Sim, c cluster)) func(*testing.T) {
	return simulate(2, func(s *gossiptest.Sim, c cluster) {
		s.Strict()
		f(s, c)
		s.RunFor(2 * time.Second)
	})
}

func TestMisuseOfSimulator(t *testing.T) {
	inject := func(faults ...fault.Fault) func(*testing.T) {
		return strictRun(func(s *gossiptest.Sim, _ cluster) { s.Faults(faults...) })
	}
	oneSecond := func(f fault.Fault) fault.Fault {
		f.For = time.Second
		return f
	}
	checkUsages(t, bothModes, []usage{
		{"correct", silent, "", strictRun(func(s *gossiptest.Sim, c cluster) {
			s.At(time.Second, c.Heal)
			c.Partition(0)
			s.Faults(oneSecond(partitionOf(1)))
		})},
		{"At without RunFor", failing, `misuse_test.go:\d+: .*did not run.*was due at 1m0s.*call Sim.RunFor`, simulate(1, func(s *gossiptest.Sim, _ cluster) {
			s.At(time.Minute, func() { s.Log("checked") })
		})},
		{"method after the end", failing, `did not run.*returned at 2s`, strictRun(func(s *gossiptest.Sim, c cluster) { s.At(time.Minute, c.Heal) })},
		{"partition without a duration", failing, "partition lasted no time.*set Fault.For", inject(partitionOf(0))},
		{"loss without a duration", failing, "loss lasted no time", inject(fault.Fault{Kind: fault.Loss, Amount: 0.5})},
		{"fault on all hosts", failing, "partition separated no nodes", inject(oneSecond(partitionOf(0, 1, 1)))},
		{"flap of all hosts", failing, "flap separated no nodes",
			inject(fault.Fault{Kind: fault.Flap, For: time.Second, Every: time.Second, Nodes: []int{0, 1}})},
		{"cut of a host from itself", failing, "oneway separated no nodes",
			inject(fault.Fault{Kind: fault.OneWay, For: time.Second, Nodes: []int{0}, To: []int{0}})},
		{"Partition of all hosts", advisory, "separated no nodes", strictRun(func(_ *gossiptest.Sim, c cluster) { c.Partition(0, 1) })},
		{"Partition of the only host", advisory, "separated no nodes", simulate(1, func(_ *gossiptest.Sim, c cluster) { c.Partition(0) })},
		{"idle fault among others", advisory, "lasted no time", inject(partitionOf(0), oneSecond(partitionOf(0)))},
		{"crash that misses an added host", advisory, "crash missed an added host.*n2 did not exist", strictRun(func(s *gossiptest.Sim, c cluster) {
			s.Faults(fault.Fault{Kind: fault.Crash, For: time.Second, Nodes: []int{1, 2}})
			s.At(time.Second/2, func() { c.Add() })
		})},
		{"idle fault in one run", advisory, "separated no nodes in 1 of 2 runs", strictRun(func(s *gossiptest.Sim, c cluster) {
			c.Partition(0, int(s.Seed()%2)) // only the first seed is odd
		})},
	})
}
