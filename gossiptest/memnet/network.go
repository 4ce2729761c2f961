package memnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// Network is an in-memory network. [Network.Listen] creates transports that can reach each other
// over it. The other methods set its speed and make it fail.
//
// # Links
//
// A link never loses, changes or reorders frames while it is up. Frames are not copied: Recv returns the
// slice that was passed to Send, which nobody may change. A link holds at most 64 frames in each direction,
// in flight or not yet received; then Send blocks. [Options] limits the size of a frame.
//
// Everything takes the latency from sender to receiver: frames, the end of a link, and each half of
// a dial. So a link is accepted after one latency, and Dial returns after two. The end of a link
// travels after the frames sent before it, and the other end receives those first.
//
// Latencies pass on the clock passed to New: a manual [Clock], or clock.System() in a
// testing/synctest bubble. Without latency everything arrives at once, and the network uses no
// timer. It never starts a goroutine.
//
// # Faults
//
// A cut between two addresses, made by [Network.Partition] or [Network.OneWay], holds back everything that
// would cross it, including what is already in flight: links are reliable, and retransmit. After
// [Network.Heal] everything arrives in order, one latency later. So a link survives a cut of any length
// unless somebody closes it. A Dial across a cut blocks until the cut is healed, the context ends, or the
// transport is closed. Cuts apply to addresses, and so also to endpoints that listen there later.
//
// [Network.Crash] and [Network.Silence] apply to the current endpoint at an address, and to its links.
//
// # Order
//
// The network does nothing in random order. What is due at the same time arrives in the order in
// which it was sent, and what affects several links affects them in the order in which they were
// opened. The order of concurrent goroutines is outside its control.
//
// # Usage
//
// The address of an endpoint belongs to the network "mem" and contains the endpoint's name:
// transport.MakeAddr("mem", "n1"). A Network need not be closed, but its endpoints must be. It is
// safe for concurrent use.
type Network struct {
	clock    clock.Clock
	maxFrame int

	// mu guards the following fields, endpoints and links. It is held during calls of clock's
	// methods, which its contract permits.
	mu        sync.Mutex
	endpoints map[transport.Addr]*endpoint // the latest endpoint at each address
	lastName  int                          // number of generated names
	lastID    uint64                       // number of generated node IDs
	latency   time.Duration
	links     map[route]LinkOptions
	groups    map[transport.Addr][]int // groups of the partition for each address; nil: no partition
	oneWay    map[route]bool
	stats     Stats
	traffic
}

// Options configure a network. The zero value gives a network without latency.
type Options struct {
	Latency  time.Duration // see SetLatency; New panics if it is negative
	MaxFrame int           // maximum size of a frame in bytes; zero means 4 MiB; must not be negative
}

// LinkOptions configure one direction of the links between two addresses.
type LinkOptions struct {
	Latency time.Duration // one-way latency; SetLink panics if it is negative
}

// Stats are totals of a network. They only grow.
type Stats struct {
	Dials  uint64 // calls of Dial, successful or not
	Links  uint64 // links opened: dials that found an endpoint
	Frames uint64 // frames accepted by Send
	Bytes  uint64 // size of these frames
}

// pair is a direction between two addresses.
type route struct{ from, to transport.Addr }

// network is the network name in the addresses of endpoints.
const networkName = "mem"

// defaultMaxFrame is the default of Options.MaxFrame.
const defaultMaxFrame = 4 << 20

// New returns a network without endpoints. Latencies pass on clk; nil means clock.System().
// Nil opts mean the zero Options.
func New(clk clock.Clock, opts *Options) *Network {
	opts = cmp.Or(opts, &Options{})
	if opts.MaxFrame < 0 {
		panic(fmt.Sprintf("memnet: New: negative MaxFrame %d", opts.MaxFrame))
	}
	checkLatency("New", opts.Latency)
	return &Network{
		clock:     cmp.Or(clk, clock.System()),
		maxFrame:  cmp.Or(opts.MaxFrame, defaultMaxFrame),
		endpoints: make(map[transport.Addr]*endpoint),
		latency:   opts.Latency,
		links:     make(map[route]LinkOptions),
		oneWay:    make(map[route]bool),
	}
}

// Listen returns a transport whose address has the given name. An empty name means the first unused
// one of "n1", "n2", … The caller must close the transport.
//
// After an endpoint was closed or has crashed, another one may listen under its name, like a
// restarted process. Listen panics if the name belongs to an endpoint that is not closed.
func (n *Network) Listen(name string) transport.Transport {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name == "" {
		n.lastName++
		if next := fmt.Sprintf("n%d", n.lastName); n.endpoints[address(next)] == nil {
			name = next
		}
	}
	addr := address(name)
	if there := n.endpoints[addr]; there != nil && !there.closed {
		panic(fmt.Sprintf("memnet: Listen(%q): the endpoint of that name is not closed", name))
	}
	ep := newEndpoint(n, addr)
	n.endpoints[addr] = ep
	n.release() // dials to a silent predecessor may proceed
	return ep
}

func address(name string) transport.Addr { return transport.MakeAddr(networkName, name) }

// Resolver returns a resolver that returns the addresses of all endpoints that are not closed,
// sorted as text. They include silent endpoints, whose state nobody can know, and endpoints on all
// sides of a partition.
func (n *Network) Resolver() resolver.Resolver { return resolver.Func(n.resolve) }

func (n *Network) resolve(ctx context.Context) ([]transport.Addr, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("resolve %s network: %w", networkName, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var addrs []transport.Addr
	for addr, ep := range n.endpoints {
		if !ep.closed {
			addrs = append(addrs, addr)
		}
	}
	slices.SortFunc(addrs, func(a, b transport.Addr) int { return cmp.Compare(a.String(), b.String()) })
	return addrs, nil
}

// SetLatency sets the one-way latency of everything sent from now on, except where SetLink sets
// another. It panics if d is negative. What was sent earlier arrives at its original time, and
// nothing overtakes it on its link.
func (n *Network) SetLatency(d time.Duration) {
	checkLatency("SetLatency", d)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = d
}

// SetLink configures the direction from one address to another for everything sent from now on, whichever
// side dialled. The other direction does not change. SetLink panics if opts.Latency is negative.
func (n *Network) SetLink(from, to transport.Addr, opts LinkOptions) {
	checkLatency("SetLink", opts.Latency)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[route{from, to}] = opts
}

func checkLatency(caller string, d time.Duration) {
	if d < 0 {
		panic(fmt.Sprintf("memnet: %s: negative latency %v", caller, d))
	}
}

// Clock returns the clock on which the network measures latencies.
func (n *Network) Clock() clock.Clock { return n.clock }

// NextID returns 1 on the first call, 2 on the second, and so on. Test helpers such as gossiptest.NewNode use it
// to give the nodes on one network distinct IDs that are the same in every run.
func (n *Network) NextID() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastID++
	return n.lastID
}

// Stats returns the totals so far.
func (n *Network) Stats() Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stats
}

// Partition splits the network: two addresses can reach each other only if they are in the same group. All
// addresses in no group form another one. An address in several groups can reach the members of all of them.
//
// A partition replaces an earlier one, and keeps one-way cuts. What was held back and can now get through is
// delivered, as by Heal. Partition without groups ends the partition, but not the one-way cuts.
func (n *Network) Partition(groups ...[]transport.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.groups = make(map[transport.Addr][]int)
	for i, group := range groups {
		for _, addr := range group {
			n.groups[addr] = append(n.groups[addr], i)
		}
	}
	n.release()
}

// OneWay cuts the direction from one address to another, but not the other direction. It adds to earlier cuts
// and to a partition. A dial in either direction blocks, since its answer has to come back.
func (n *Network) OneWay(from, to transport.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.oneWay[route{from, to}] = true
}

// Heal ends the partition and all one-way cuts. What they held back is sent now, in the original
// order. Heal does not affect endpoints silenced by Silence.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.groups = nil
	clear(n.oneWay)
	n.release()
}

// Crash closes the endpoint at addr as the crash of a process does whose machine keeps running. All its
// methods, and those of its links, return transport.ErrClosed, and dials to it are refused until another
// endpoint listens there. What it had sent and had not arrived is lost. The other ends of its links are
// notified one latency later: once they have received what had arrived, Recv returns an error that says
// "connection reset". Crash does nothing if there is no endpoint at addr, or it is closed.
func (n *Network) Crash(addr transport.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ep := n.endpoints[addr]
	if ep == nil || ep.closed {
		return
	}
	for _, l := range ep.links {
		l.peer.lostUpTo = n.serial
	}
	ep.close(errors.New("connection reset"))
	n.run()
}

// Silence cuts off the endpoint at addr as the failure of its machine or network card does: from now on
// nothing reaches it and nothing leaves it, but no link ends. Nobody is notified, and dials to it block until
// their context ends. Heal does not undo this. If the owner closes the endpoint, nobody learns of that, but
// another endpoint may then listen at addr. Silence does nothing if there is no endpoint at addr.
func (n *Network) Silence(addr transport.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if ep := n.endpoints[addr]; ep != nil {
		ep.silent = true
	}
}

// cut reports whether a cut holds back what is sent in a direction. n.mu is held.
func (n *Network) cut(p route) bool {
	if n.oneWay[p] {
		return true
	}
	if n.groups == nil {
		return false
	}
	from, to := n.groups[p.from], n.groups[p.to]
	if len(from) == 0 || len(to) == 0 {
		return len(from) != len(to)
	}
	return !slices.ContainsFunc(from, func(group int) bool { return slices.Contains(to, group) })
}
