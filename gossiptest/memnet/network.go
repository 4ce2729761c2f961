package memnet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/sim/nethook"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// Network is an in-memory network. [Network.Listen] creates endpoints, which are transports that can dial each
// other. The other methods control latency and inject faults. A Network is safe for concurrent use. It does not
// need to be closed, but its endpoints do.
//
// An endpoint's address has the network name "mem" and the endpoint's name, as in transport.MakeAddr("mem", "n1").
//
// # Links
//
// An open link never loses, modifies or reorders frames. Frames are not copied: Recv returns the slice that was
// passed to Send, so neither side may modify it. Send blocks while 64 frames in the same direction have not been
// received. [Options] sets the maximum frame size.
//
// The one-way latency applies to everything that crosses the network: frames, close notifications, and both the
// request and the response of a dial. A link is therefore accepted after one latency, and Dial returns after two.
// When one end closes a link, the other end first receives the frames that were sent before the close. With zero
// latency, delivery is immediate and the network uses no timers.
//
// # Faults
//
// [Network.Partition] and [Network.OneWay] cut the path between addresses. A cut holds back everything that would
// cross it, including what is already in flight, and drops nothing. After [Network.Heal], the held traffic arrives
// in order, one latency later. A link therefore survives a cut of any length unless one end closes it. A Dial
// across a cut blocks until the cut heals, its context is done or its transport is closed. Cuts apply to addresses,
// so they also affect endpoints that listen there later.
//
// [Network.Crash] and [Network.Silence] affect only the current endpoint at an address, and its links.
//
// # Naming a node in a fault
//
// The address in a fault may be that of an endpoint, or the Name of the node that uses it, as in
// transport.MakeAddr("mem", "orders-1"). A cut or a link setting by Name follows the node if it restarts at another
// address, as it does with gossiptest.StartNode. If an endpoint has ever had the address, the fault refers to that
// endpoint and not to a Name. Faults ignore the network name of an address. Dial accepts only real addresses.
//
// If package gossiptest runs a node on the network, it fails the test at its end if a fault has named only nodes that never
// existed, and warns about other faults that have missed. A fixture may describe more nodes than one test starts, so the test
// does not fail in these cases:
//
//   - Another call of the same loop names a real node.
//   - Every real node has been passed in the same place to the same method, other than Partition.
//   - A parent test has made the call before any node started.
//
// # Determinism
//
// Traffic that is due at the same time arrives in the order in which it was sent. An event that affects several
// links affects them in the order in which they were opened. The network does not control how the caller's
// goroutines are scheduled.
type Network struct {
	networkHook //lint:ignore U1000 nethook.Of uses it through an unexported method.

	clock    clock.Clock
	maxFrame int

	// mu guards the following fields and all endpoints and links. It is held while calling the clock, which is safe
	// because a clock never runs a timer function synchronously.
	mu        sync.Mutex
	endpoints map[transport.Addr]*endpoint // the most recent endpoint at each address
	open      map[transport.Addr]*endpoint // the endpoints that are not closed
	lastName  int                          // number in the last name that Listen generated
	lastID    uint64                       // last result of NextID
	latency   time.Duration
	links     map[route]linkSetting
	lastLink  int       // number of calls to SetLink
	groups    partition // nil if there is no partition
	oneWay    map[route]bool
	stats     Stats

	// named holds the endpoints with each alias, oldest first. A closed endpoint stays until another one takes its alias.
	named map[transport.Addr][]*endpoint

	traffic
	misses
}

// networkHook is an alias so that the embedded field of Network is not exported.
type networkHook = nethook.Hook

// Options configures a [Network]. The zero value gives a network with no latency.
type Options struct {
	Latency  time.Duration // initial one-way latency; see [Network.SetLatency]
	MaxFrame int           // maximum frame size in bytes; zero means 4 MiB
}

// LinkOptions configures one direction of the links between two addresses.
type LinkOptions struct {
	Latency time.Duration // one-way latency; must not be negative
}

// Stats holds the cumulative counters of a [Network].
type Stats struct {
	Dials  uint64 // calls to Dial, successful or not
	Links  uint64 // links opened, one for each dial that reached an endpoint
	Frames uint64 // frames accepted by Send
	Bytes  uint64 // total size of the frames accepted by Send
}

// A route is one direction of the path between two addresses.
type route struct{ from, to transport.Addr }

// A partition holds the groups that each address or alias is in.
type partition map[transport.Addr][]int

// A linkSetting is the result of a call to SetLink.
type linkSetting struct {
	LinkOptions
	serial int // lets the later call win if one has named a node by its address, and another by its Name
}

// networkName is the network name in the addresses of endpoints.
const networkName = simhook.Network

const defaultMaxFrame = 4 << 20

// New returns a network with no endpoints. It measures latencies on clk, or on the system clock if clk is nil. If
// opts is nil, New uses the zero Options. It panics if an option is negative.
func New(clk clock.Clock, opts *Options) *Network {
	opts = cmp.Or(opts, &Options{})
	if opts.MaxFrame < 0 {
		panic(fmt.Sprintf("memnet: New: negative MaxFrame %d", opts.MaxFrame))
	}
	checkLatency("New", opts.Latency)
	n := &Network{
		clock:     cmp.Or(clk, clock.System()),
		maxFrame:  cmp.Or(opts.MaxFrame, defaultMaxFrame),
		endpoints: make(map[transport.Addr]*endpoint),
		latency:   opts.Latency,
		links:     make(map[route]linkSetting),
		oneWay:    make(map[route]bool),
		open:      make(map[transport.Addr]*endpoint),
		named:     make(map[transport.Addr][]*endpoint),
		misses: misses{
			inUse:     make(map[transport.Addr]bool),
			mentioned: make(map[role]map[transport.Addr]bool),
			hits:      make(map[callStack]bool),
			escapes:   make(map[string]nethook.Warning),
		},
	}
	hook := nethook.Of(n)
	hook.Connects, hook.TakeWarnings, hook.Clock = n.connects, n.takeWarnings, n.clock
	return n
}

// Listen creates an endpoint with the given name and returns its transport, which the caller must close. If name is
// empty, Listen uses the next unused name of "n1", "n2" and so on.
//
// Once an endpoint has been closed or has crashed, its name can be reused, as by a restarted process. Listen panics
// if the name belongs to an endpoint that is still open.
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
	n.endpoints[addr], n.open[addr] = ep, ep
	n.inUse[addr] = true
	n.release() // retry dials that were blocked by Silence on the previous endpoint at addr
	return ep
}

func address(name string) transport.Addr { return transport.MakeAddr(networkName, name) }

// Resolver returns a resolver that lists the addresses of all open endpoints, sorted as strings. The list includes
// silenced endpoints and endpoints on every side of a partition.
func (n *Network) Resolver() resolver.Resolver { return resolver.Func(n.resolve) }

func (n *Network) resolve(ctx context.Context) ([]transport.Addr, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("resolve %s network: %w", networkName, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.SortedFunc(maps.Keys(n.open), func(a, b transport.Addr) int { return cmp.Compare(a.String(), b.String()) }), nil
}

// SetLatency sets the one-way latency of everything sent from now on, except on paths configured by
// [Network.SetLink]. Frames in flight keep their arrival times, and later frames on the same link never overtake
// them. SetLatency panics if d is negative.
func (n *Network) SetLatency(d time.Duration) {
	checkLatency("SetLatency", d)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.latency = d
}

// SetLink configures the path from one address to another for everything sent from now on, no matter which side
// dialed. It does not affect the opposite direction. SetLink panics if opts.Latency is negative.
func (n *Network) SetLink(from, to transport.Addr, opts LinkOptions) {
	checkLatency("SetLink", opts.Latency)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastLink++
	n.links[n.targetRoute("SetLink", from, to)] = linkSetting{opts, n.lastLink}
}

// latencyOf returns the one-way latency of route p. n.mu must be held.
func (n *Network) latencyOf(p route) time.Duration {
	if len(n.links) == 0 {
		return n.latency
	}
	latest := linkSetting{LinkOptions: LinkOptions{Latency: n.latency}}
	for _, key := range n.spellings(p) {
		if s := n.links[key]; s.serial > latest.serial {
			latest = s
		}
	}
	return latest.Latency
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

// Stats returns a snapshot of the network's counters.
func (n *Network) Stats() Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stats
}

// Partition splits the network so that two addresses can reach each other only if they share a group. Addresses
// that are in no group together form one more group. An address may be in several groups.
//
// Partition replaces any earlier partition, so calling it with no groups removes the partition. It does not affect
// one-way cuts. Held traffic that can now get through is delivered, as after [Network.Heal].
func (n *Network) Partition(groups ...[]transport.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.groups = make(partition)
	n.partitions++
	var addrs []transport.Addr
	for i, group := range groups {
		for _, addr := range group {
			addr = n.target(role{"Partition", n.partitions}, addr)
			n.groups[addr] = append(n.groups[addr], i)
			addrs = append(addrs, addr)
		}
	}
	if groups := n.groups; len(groups) > 0 {
		n.noteFault(addrs, role{"Partition", n.partitions})
		n.noteCut(cut{"Partition", "list only the nodes of one side, or pass one group for each side",
			addrs, func() bool { return n.hasTwoSides(groups) }})
	}
	n.release()
}

// OneWay cuts the path from one address to another, but not the opposite direction. The cut is in addition to any
// earlier cuts and partition. Dials block in both directions, because a dial needs a round trip.
func (n *Network) OneWay(from, to transport.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	key := n.targetRoute("OneWay", from, to)
	n.oneWay[key] = true
	n.noteCut(cut{"OneWay", "pass two different nodes", []transport.Addr{key.from, key.to}, func() bool { return n.blocksAnyRoute(key) }})
}

// Heal removes the partition and all one-way cuts, and sends the traffic that they held back in its original order.
// It does not undo [Network.Silence].
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.groups = nil
	clear(n.oneWay)
	n.release()
}

// Crash simulates a crash of the process that owns the endpoint at addr, on a machine that keeps running. The
// endpoint and its links are closed, so their methods return transport.ErrClosed, and dials to addr are refused
// until another endpoint listens there. Frames from the endpoint that are still in flight are lost. A node that uses the
// endpoint begins no further writes to its store.
//
// The other end of each link learns of the crash one latency later. Its Recv returns the frames that had already
// arrived, and then a "connection reset" error. Crash does nothing if there is no open endpoint at addr.
func (n *Network) Crash(addr transport.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, ep := range n.victims("Crash", addr) {
		if ep.closed {
			continue
		}
		for _, l := range ep.links {
			l.peer.lostUpTo = n.serial
		}
		ep.hasCrashed.Store(true)
		ep.close(errors.New("connection reset"))
		n.run()
	}
}

// Silence turns the endpoint at addr into a black hole, as if its machine had lost power. Nothing reaches or leaves
// the endpoint from now on, but its links stay open and no peer is notified. Dials to it block until their context
// is done.
//
// Heal does not undo Silence. If the endpoint is later closed, its peers are not notified either, but a new
// endpoint may then listen at addr. Silence does nothing if there is no endpoint at addr.
func (n *Network) Silence(addr transport.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, ep := range n.victims("Silence", addr) {
		ep.silent = true
	}
}

// connects implements [nethook.Network.Connects].
func (n *Network) connects(a, b transport.Addr) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	isUp := func(ep *endpoint) bool { return ep != nil && !ep.closed && !ep.silent }
	return isUp(n.endpoints[a]) && isUp(n.endpoints[b]) && !n.isCut(route{a, b}) && !n.isCut(route{b, a})
}

// isCut reports whether route p is blocked by Partition or OneWay. n.mu must be held.
func (n *Network) isCut(p route) bool {
	if len(n.oneWay) > 0 {
		for _, key := range n.spellings(p) {
			if n.oneWay[key] {
				return true
			}
		}
	}
	return n.groups != nil && n.separates(n.groups, p)
}

// separates reports whether the given partition blocks route p. n.mu must be held.
func (n *Network) separates(groups partition, p route) bool {
	from, to := n.groupsOf(groups, p.from), n.groupsOf(groups, p.to)
	if len(from) == 0 || len(to) == 0 {
		return len(from) != len(to)
	}
	return !slices.ContainsFunc(from, func(group int) bool { return slices.Contains(to, group) })
}
