package gossiptest

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// A Deployment runs processes on simulated machines that have IP addresses and DNS names. Use it to test how a service
// starts and is replaced with the seeds that it has in production. Unlike a [Cluster], it chooses no seeds and bootstraps no
// node, and the test goes on while a process is starting:
//
//	d := gossiptest.NewDeployment(s)
//	cfg := grapevine.Config{Cluster: "shop", Seeds: []string{"gossip.shop.svc"}}
//	d.SetDNS("gossip.shop.svc", "10.1.0.1", "10.1.0.2")
//	first := d.Start("10.1.0.1", cfg)
//	_, err := first.Wait(time.Minute) // wraps ErrStarting, because the node waits for its other seed
//	d.Start("10.1.0.2", cfg)
//	node, err := first.Wait(time.Minute)
//
// An address is an IP address, with the port [grapevine.DefaultPort] unless it has another. Each address is a machine of its own,
// which is off until the test starts a process there or calls [Deployment.PowerOn]. A dial of a machine that is off times out after the
// DialTimeout of the [NetworkModel], and a machine that is on but has no process refuses the connection. Nodes take loopback
// addresses for those of their own machine, and such addresses are on from the beginning.
//
// A machine is a [Host], so its store outlasts its processes, and faults affect it; see [Deployment.Index]. [Host.Transport]
// has the address of the machine. [Host.Config] has no NodeID, Resolvers or Interval, so that the defaults of production apply.
//
// The methods may be called from any goroutine of the test. They panic if an address is invalid.
type Deployment struct {
	sim   *Sim
	hosts *Cluster[program]

	mu       sync.Mutex             // guards the following fields
	machines map[netip.AddrPort]int // the index of each machine in hosts
	programs map[int]launcher       // the latest process of each machine, by Host.Index
}

// A launcher is a *Process of any type of application.
type launcher interface{ boot(h *Host) program }

// A program is the main function of a process.
type program func(ctx context.Context) error

func (p program) Run(ctx context.Context) error { return p(ctx) }

// NewDeployment returns a deployment in which no process runs.
func NewDeployment(s *Sim) *Deployment {
	d := &Deployment{sim: s, machines: make(map[netip.AddrPort]int), programs: make(map[int]launcher)}
	d.hosts = NewCluster(s, 0, func(h *Host) program { return d.latest(h.index).boot(h) })
	return d
}

// Start is like [Deployment.Launch] for a process that only calls [grapevine.Start]. It sets the Host of cfg. The machine replaces
// Listen, Advertise, Keys and TLS, and its store replaces Dir.
func (d *Deployment) Start(address string, cfg grapevine.Config) *Process[*grapevine.Node] {
	return d.Launch(address, func(ctx context.Context, h *Host) (*grapevine.Node, error) {
		cfg := cfg
		cfg.Host = h
		return grapevine.Start(ctx, cfg)
	})
}

// Launch starts a process at the address, and returns without letting virtual time pass, unless the machine is paused. It first
// crashes the process that is running there, if any.
//
// The process calls start, which usually passes h as [grapevine.Config.Host]. If start succeeds, the process then calls the Run method
// of its result with the same context, which is canceled when the process is stopped or crashes. The process exits when start fails or
// Run returns. That does not fail the test; [Process.Wait] and [Process.Stop] return the error.
//
// If an injected fault crashes the machine, the process starts again when the fault ends.
func (d *Deployment) Launch[A App](address string, start func(ctx context.Context, h *Host) (A, error)) *Process[A] {
	i := d.machine(address)
	p := &Process[A]{deployment: d, i: i, address: address, start: start}
	if !d.hosts.down(i) {
		d.hosts.Crash(i)
	}
	d.mu.Lock()
	d.programs[d.hosts.slot(i).index] = p
	d.mu.Unlock()
	d.hosts.Start(i)
	return p
}

// latest returns the process that was last launched on a host.
func (d *Deployment) latest(host int) launcher {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.programs[host]
}

// Index returns the [Host.Index] of the machine at the address, by which faults name it. [Sim.Chaos] needs two hosts, so launch
// two processes first.
func (d *Deployment) Index(address string) int { return d.hosts.slot(d.machine(address)).index }

// machine returns the index in d.hosts of the machine at the address. It adds the machine at the first call.
func (d *Deployment) machine(address string) int {
	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		addr = netip.AddrPortFrom(mustParseIP(address), grapevine.DefaultPort)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.machines[addr]; ok {
		return i
	}
	i := d.hosts.grow(true)
	d.machines[addr] = i
	d.hosts.machine(i).Deploy(addr)
	if !addr.Addr().IsLoopback() {
		d.hosts.machine(i).TurnOff()
		d.hosts.machine(i).Silence()
	}
	return i
}

func mustParseIP(text string) netip.Addr {
	ip, err := netip.ParseAddr(text)
	if err != nil {
		panic(fmt.Sprintf(`gossiptest: Deployment: invalid address %q, want an IP address such as "10.1.0.1"; `+
			"to give it a name, call SetDNS", text))
	}
	return ip
}

// PowerOn makes the machine at the address refuse connections while it has no process. It starts no process.
func (d *Deployment) PowerOn(address string) { d.hosts.machine(d.machine(address)).EndSilence() }

// PowerOff turns the machine at the address off, so that it is silent, as is the former address of a pod. A process that runs
// there ends as after [Cluster.PowerOff].
func (d *Deployment) PowerOff(address string) { d.hosts.PowerOff(d.machine(address)) }

// SetDNS makes a DNS name resolve to the IP addresses, in place of its earlier ones. Without addresses, the name does not exist.
//
// The nodes of the deployment look up names only here, whether for their seeds, for a resolver of package resolver, or for
// grapevine.Node.Join. There are no SRV records. The resolver faults of package fault affect the lookups.
func (d *Deployment) SetDNS(name string, ips ...string) {
	var parsed []netip.Addr
	for _, ip := range ips {
		parsed = append(parsed, mustParseIP(ip))
	}
	d.sim.world.SetName(name, parsed)
}

// Partition cuts the network between the machines at the addresses and all other hosts until heal is called, as
// [Cluster.Partition] does. It also applies to processes that start there meanwhile. Partitions add up, and heal may be called
// more than once.
func (d *Deployment) Partition(addresses ...string) (heal func()) {
	if len(addresses) == 0 {
		panic("gossiptest: Partition: no addresses given")
	}
	f := fault.Fault{Kind: fault.Partition, At: d.sim.Now()}
	for _, address := range addresses {
		f.Nodes = append(f.Nodes, d.Index(address))
	}
	return sync.OnceFunc(d.sim.world.Impose(f))
}

// Reject breaks the links of the machine at the address, and refuses its dials and those to it until end is called, as a
// firewall or a stopped sidecar does. To its peers, the machine then looks like one without a process. A dial across a partition, or
// of a machine that is off, still times out. The function end may be called more than once.
func (d *Deployment) Reject(address string) (end func()) {
	return sync.OnceFunc(d.hosts.machine(d.machine(address)).Reject())
}

// describeMachines returns the line of a failure report that gives the addresses of the hosts of deployments, or "".
func (s *Sim) describeMachines() string {
	var list []string
	for i := range s.world.Len() {
		if h := s.world.Host(i); h.IsDeployed() {
			list = append(list, fmt.Sprint(simhost.Name(i), " is ", h.Addr()))
		}
	}
	var b strings.Builder
	for line := range slices.Chunk(list, 4) {
		fmt.Fprintf(&b, "  %s\n", strings.Join(line, ", "))
	}
	return b.String()
}
