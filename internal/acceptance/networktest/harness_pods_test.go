package networktest

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// A deployment is a set of pods on a simulated network, which grapevine.Start runs with its defaults. Each pod has a
// new name and address. Its seeds are a headless service that lists all pods that exist, ready or not.
type deployment struct {
	*network
	tb   testing.TB  // for helpers that need one; failures go to network.t
	with []podOption // applied to the pods that start from now on
	wg   sync.WaitGroup
	heal func() // ends the partition of isolate

	lock sync.Mutex
	pods []*pod // the pods that exist
	byID map[int]*pod
}

type pod struct {
	*grapevine.Node
	id      int // the number of its machine
	process *gossiptest.Process[*grapevine.Node]
	name    string
	host    string // the host name that the pod advertises instead of its address, or ""
	ipv6    string // a second address on which the pod listens, or ""
	log     nodetest.Log

	offlineUntil time.Time // until then, connections from and to the pod are refused
	isDialOnly   bool
	isUnawaited  bool // see unawaited
	tls          *tls.Config

	// If balancer is not nil, the pod can dial only address(balancerID), which leads to the pod that balancer returns.
	balancer func() *pod
}

// A podOption changes a pod before it starts.
type podOption func(*pod, *grapevine.Config)

func waitReady(_ *pod, c *grapevine.Config) { c.WaitReady = true }

func dialOnlyPod(p *pod, c *grapevine.Config) { p.isDialOnly, c.DialOnly = true, true }

func podZone(z string) podOption { return func(_ *pod, c *grapevine.Config) { c.Zone = z } }

func podName(name string) podOption {
	return func(p *pod, c *grapevine.Config) { p.name, c.Name = name, name }
}

func podSeeds(r ...resolver.Resolver) podOption {
	return func(_ *pod, c *grapevine.Config) { c.Resolvers = r }
}

func podSetup(f func(*grapevine.Node) error) podOption {
	return func(_ *pod, c *grapevine.Config) { c.Setup = f }
}

// podDisk returns an option that gives each pod to which it is applied the same disk, for the keys under "row:".
func podDisk() podOption {
	disk := new(storage.Memory)
	return func(_ *pod, c *grapevine.Config) { c.Store, c.Persist = disk, []string{"row:"} }
}

// lateSidecar makes a pod's network refuse connections for its first moments.
func lateSidecar(d time.Duration) podOption {
	return func(p *pod, _ *grapevine.Config) { p.offlineUntil = time.Now().Add(d) }
}

func podLimits(l gossip.Limits) podOption {
	return func(_ *pod, c *grapevine.Config) {
		configure := c.Configure
		c.Configure = func(c *gossip.Config) { configure(c); c.Limits = l }
	}
}

// deploy runs a scenario on a deployment.
func deploy(t *testing.T, f func(t *gossiptest.Sim, d *deployment)) {
	t.Helper()
	simulate(t, func(n *network) {
		d := &deployment{network: n, tb: t, heal: func() {}, byID: map[int]*pod{}}
		d.dropDials(func(_, to int) bool { return d.at(to) != nil && d.at(to).isDialOnly })
		f(n.t, d)
		d.kill(d.running()...)
		d.wg.Wait()
	})
}

// at returns the pod on a machine, or nil.
func (d *deployment) at(machine int) *pod {
	d.lock.Lock()
	defer d.lock.Unlock()
	return d.byID[machine]
}

func (p *pod) addr() string { return address(p.id).String() }

func (d *deployment) running() []*pod {
	d.lock.Lock()
	defer d.lock.Unlock()
	return slices.Clone(d.pods)
}

func (d *deployment) service(context.Context) (all []transport.Addr, _ error) {
	for _, p := range d.running() {
		if !p.isDialOnly {
			all = append(all, address(p.id))
		}
	}
	return all, nil
}

// create makes a pod, and returns the function that starts its program. The n-th pod has the address address(n).
func (d *deployment) create(opts ...podOption) (*pod, func(context.Context) error) {
	p := new(pod)
	d.lock.Lock()
	id := len(d.byID) + 1
	d.byID[id] = p
	d.lock.Unlock()
	p.id, p.name = id, fmt.Sprint("web-", id)
	cfg := grapevine.Config{Cluster: "prod", Name: p.name, Resolvers: []resolver.Resolver{resolver.Func(d.service)},
		Logger: p.log.Logger(slog.LevelInfo), Configure: func(*gossip.Config) {}}
	for _, o := range slices.Concat(d.with, opts) {
		o(p, &cfg)
	}
	d.plug(id)
	d.lock.Lock()
	d.pods = append(d.pods, p)
	d.lock.Unlock()
	return p, func(ctx context.Context) (err error) {
		p.process = d.Launch(p.addr(), func(_ context.Context, h *gossiptest.Host) (*grapevine.Node, error) {
			return d.startNode(ctx, h, p, cfg)
		})
		if p.Node, err = p.process.Wait(24 * time.Hour); err != nil {
			d.remove(p)
		}
		return err
	}
}

// startNode starts the node of p on h.
func (d *deployment) startNode(ctx context.Context, h *gossiptest.Host, p *pod, cfg grapevine.Config) (_ *grapevine.Node, err error) {
	advertised := address(p.id)
	if p.host != "" {
		advertised = transport.MakeAddr("tcp", p.host+":7946")
	}
	cfg.Host = h
	cfg.Transport, err = listen(h, advertised, p.tls, func(ctx context.Context, addr string) (net.Conn, error) { return d.connect(ctx, h, p, addr) })
	switch {
	case err != nil:
		return nil, err
	case p.isUnawaited:
		return startUnawaited(ctx, cfg)
	}
	return grapevine.Start(ctx, cfg)
}

// unawaited makes the start of a pod return once the pod has joined or is alone, even if it is not ready.
func unawaited(p *pod, _ *grapevine.Config) { p.isUnawaited = true }

// startUnawaited leaves grapevine.Start running until the node is ready or closed. cfg.Setup must be nil.
func startUnawaited(ctx context.Context, cfg grapevine.Config) (*grapevine.Node, error) {
	created := make(chan *grapevine.Node)
	cfg.Setup = func(n *grapevine.Node) error { created <- n; return nil }
	go grapevine.Start(context.Background(), cfg)
	n := <-created
	_, err := hook.Of(n).WaitJoined(ctx)
	return n, err
}

func (d *deployment) connect(ctx context.Context, h *gossiptest.Host, from *pod, addr string) (net.Conn, error) {
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	if time.Now().Before(from.offlineUntil) {
		return nil, refused
	}
	if from.balancer != nil {
		if addr != address(balancerID).String() {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		addr = from.balancer().addr()
	}
	for _, p := range d.running() {
		if addr == p.host+":7946" || addr == p.ipv6 {
			addr = p.addr()
		}
	}
	c, err := d.dial(ctx, h, addr)
	if err == nil && time.Now().Before(d.at(machineAt(addr)).offlineUntil) {
		c.Close()
		return nil, refused
	}
	return c, err
}

// try starts a pod, and gives up after the given time.
func (d *deployment) try(limit time.Duration, opts ...podOption) (*pod, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	p, start := d.create(opts...)
	return p, start(ctx)
}

func (d *deployment) start(opts ...podOption) *pod {
	d.t.Helper()
	p, err := d.try(2*time.Minute, opts...)
	must(d.t, err)
	return p
}

// grow starts n pods, 20 ms apart, and waits until the cluster is stable.
func (d *deployment) grow(n int, opts ...podOption) []*pod {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	all := make([]*pod, n)
	var wg sync.WaitGroup
	for i := range all {
		p, start := d.create(opts...)
		all[i] = p
		wg.Go(func() {
			if err := start(ctx); err != nil {
				d.t.Error(err)
			}
		})
		d.t.RunFor(20 * time.Millisecond)
	}
	wg.Wait()
	if d.t.Failed() {
		d.t.FailNow()
	}
	d.t.RunFor(15 * time.Second)
	return all
}

// remove takes pods out of the service.
func (d *deployment) remove(all ...*pod) {
	d.lock.Lock()
	defer d.lock.Unlock()
	d.pods = slices.DeleteFunc(d.pods, func(p *pod) bool { return slices.Contains(all, p) })
}

// shutDown shuts a pod down and deletes it. Its address then stops responding.
func (d *deployment) shutDown(p *pod) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	defer d.delete(p)
	return p.Shutdown(ctx)
}

// close is like shutDown, but calls Close.
func (d *deployment) close(p *pod) error {
	defer d.delete(p)
	return p.Close()
}

// delete removes a pod whose program has ended. Data that it has sent is still delivered.
func (d *deployment) delete(p *pod) {
	d.remove(p)
	_ = p.process.Stop() // the caller has the result of the node
	d.t.Impose(fault.Fault{Kind: fault.Firewall, Nodes: []int{p.id}})
}

// kill powers the machines of pods off.
func (d *deployment) kill(all ...*pod) {
	for _, p := range all {
		d.powerOff(p.id)
	}
	d.remove(all...)
}

// isolate cuts the given pods off from all others, until the next call.
func (d *deployment) isolate(all ...*pod) {
	var side []int
	for _, p := range all {
		side = append(side, p.id)
	}
	d.heal()
	if len(side) > 0 {
		d.heal = d.partition(side)
	}
}

// eachPod calls f for all pods concurrently.
func eachPod(all []*pod, f func(int, *pod)) {
	var wg sync.WaitGroup
	for i, p := range all {
		wg.Go(func() { f(i, p) })
	}
	wg.Wait()
}

// A census counts occurrences of strings. It is safe for concurrent use.
type census struct {
	mu sync.Mutex
	n  map[string]int
}

func (c *census) add(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n == nil {
		c.n = map[string]int{}
	}
	c.n[what]++
}

func (c *census) get(what string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n[what]
}

// others returns the number of occurrences of all strings but the given ones.
func (c *census) others(except ...string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for what, count := range c.n {
		if !slices.Contains(except, what) {
			n += count
		}
	}
	return n
}

func (c *census) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Sprint(c.n)
}

// memberEvents counts the membership events that p sees from now on, by kind.
func (d *deployment) memberEvents(p *pod) *census {
	seen, events := new(census), p.WatchMembers(context.Background())
	d.wg.Go(func() {
		for e := range events {
			if !e.Replay {
				seen.add(e.Kind.String())
			}
		}
	})
	return seen
}

// subscribe counts the payloads that p receives on a topic from now on, and the gaps under "gap".
func (d *deployment) subscribe(p *pod, topic string) *census {
	got := new(census)
	all, err := p.Subscribe(context.Background(), topic, nil)
	must(d.t, err)
	d.wg.Go(func() {
		for e := range all {
			v, err := e.Value()
			if err != nil {
				v = []byte("gap")
			}
			got.add(string(v))
		}
	})
	return got
}

func (p *pod) count(prefix string) (n int) {
	for range p.Infos(prefix) {
		n++
	}
	return n
}

// fill writes n keys with values of size bytes.
func (p *pod) fill(prefix string, n, size int) error {
	return fill(p.Gossip, prefix, n, size, 0)
}

// jobs returns the counter that the tests use.
func (p *pod) jobs() *counter.Counter {
	c, _ := counter.New(p.Gossip, "jobs") // the name is valid
	return c
}

// member returns what the member list of p says about another pod.
func (p *pod) member(other *pod) (members.Member, bool) {
	for _, m := range p.Members() {
		if m.NodeID == other.GetNodeID() {
			return m, true
		}
	}
	return members.Member{}, false
}
