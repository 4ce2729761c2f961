package gossiptest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// App is the application under test, which runs on the hosts of a [Cluster] with any number of goroutines.
type App interface {
	// Run runs the application until ctx ends, and returns once all its goroutines have ended. On a
	// host, the test fails if Run returns before ctx ends, with or without an error. Cluster.Stop
	// returns an error that Run returns afterwards.
	Run(ctx context.Context) error
}

// Host is one run of a machine in a [Sim], and provides what an application needs there. When the machine
// crashes and restarts, the application is created anew, with a new Host that has the same store.
//
// The parts of a Host may be used by the goroutines of its application, and of the test.
type Host struct {
	sim   *Sim
	run   *simhost.Run
	index int
	dir   int // version of its folder
	*messages
}

// Index returns the number of the host in the Sim, from 0.
func (h *Host) Index() int { return h.index }

// Run returns the number of this run of the host, from 1.
func (h *Host) Run() int { return h.run.Number() }

// String returns the name of the host, such as "n0".
func (h *Host) String() string { return simhost.Name(h.index) }

// Sim returns the simulation that the host belongs to.
func (h *Host) Sim() *Sim { return h.sim }

// Transport returns the transport of this run. It keeps the contract of package transport, unless a
// fault breaks it. The host with Index 2 has the address transport.MakeAddr("sim", "n2").
func (h *Host) Transport() transport.Transport { return h.run.Transport() }

// Clock returns the clock of the host. It follows the time of the Sim, except for [fault.Clock] and
// [fault.Drift], which do not reach package time. Its Now never goes back: if the clock is set back,
// Now stands still until the time has caught up.
func (h *Host) Clock() clock.Clock { return h.run.Clock() }

// Store returns the store of the host, which survives crashes. An application may share it with a
// gossip.Gossip, whose keys begin with "gossip.".
func (h *Host) Store() storage.Store { return h.run.Store() }

// Resolver returns a resolver that returns the first three hosts of each Cluster in the Sim.
func (h *Host) Resolver() resolver.Resolver { return h.run.Resolver() }

// Rand returns a random source that depends on the seed, the host and its run. Each call returns a
// new source from the beginning.
func (h *Host) Rand() *rand.Rand {
	return rand.New(rand.NewPCG(h.seed(saltRand), uint64(h.run.Number())))
}

func (h *Host) seed(salt uint64) uint64 { return simnet.Hash(h.sim.seed, salt, uint64(h.index)) }

// Config returns the configuration of a [gossip.Gossip] on this host: its transport, resolver,
// clock and store, the host's index plus one as the NodeID, the cluster's ID, a seed derived from
// the Sim's, and [Interval] as the interval.
func (h *Host) Config() gossip.Config {
	return gossip.Config{
		ClusterID: clusterID,
		NodeID:    gossip.NodeID(h.index + 1),
		Transport: h.Transport(),
		Resolvers: []resolver.Resolver{h.Resolver()},
		Clock:     h.Clock(),
		Store:     h.Store(),
		Interval:  Interval,
		Seed:      simnet.Hash(h.seed(saltNode), uint64(h.run.Number())) | 1,
	}
}

// The purposes of random numbers, hashed right after the seed. The network uses other values.
const (
	saltRand uint64 = iota + 1000
	saltNode
	saltTest
	saltFaults
)

// Cluster is a set of hosts that run an application of type A. Its methods are called by the test.
type Cluster[A App] struct {
	sim    *Sim
	newApp func(*Host) A
	first  int
	slots  []slot[A]
}

// slot is one host of the cluster.
type slot[A App] struct {
	app     A
	host    *Host
	stopped bool // stopped by the test: the end of a fault does not restart it
}

// NewCluster adds n hosts to the simulation, and starts the application on each in turn. On the
// host's own goroutine it calls newApp to create the application, and then its Run. It starts the
// next host once newApp has returned, and the application waits for something: a call, a timer or a
// channel. So newApp must not wait for a later host: do that in Run.
//
// If the application uses a *gossip.Gossip that its main function runs, let a type of the test do
// what main does:
//
//	type server struct {
//		*orders.Service
//		node *gossip.Gossip
//	}
//
//	func newServer(h *gossiptest.Host) *server {
//		g, err := gossip.New(h.Config())
//		if err != nil {
//			h.Sim().Fatal(err)
//		}
//		return &server{orders.New(g), g}
//	}
//
//	func (s *server) Run(ctx context.Context) error {
//		stop := s.node.Start(context.WithoutCancel(ctx)) // the node stops last
//		return errors.Join(s.Service.Run(ctx), stop())
//	}
func NewCluster[A App](s *Sim, n int, newApp func(h *Host) A) *Cluster[A] {
	c := &Cluster[A]{sim: s, newApp: newApp, first: s.world.Len(), slots: make([]slot[A], n)}
	s.world.Grow(n)
	s.mu.Lock()
	for i := range n {
		s.owners = append(s.owners, owner{c, i})
	}
	s.mu.Unlock()
	s.followAgreement(c.first, c)
	for i := range n {
		c.start(i)
	}
	return c
}

// Len returns the number of hosts.
func (c *Cluster[A]) Len() int { return len(c.slots) }

// App returns the application on the i-th host: that of its latest run, which may have ended. Calls of a
// crashed application still return: [Cluster.Ask] returns an error then, as a client would get. On a paused
// host, calls proceed until they need something from the host.
func (c *Cluster[A]) App(i int) A {
	c.sim.mu.Lock()
	defer c.sim.mu.Unlock()
	return c.slots[i].app
}

// Ask returns what f does with the application on the i-th host, as for a client that is connected to it. It
// returns an error if the host is down, or if the application crashes or is stopped before f returns. What f
// did may then have an effect, or none.
//
//	h.Do(0, write("a"), func() (any, error) {
//		return c.Ask(1, func(r *register) (any, error) { return nil, r.Write("a") })
//	})
func (c *Cluster[A]) Ask(i int, f func(app A) (answer any, err error)) (answer any, err error) {
	if !c.Up(i) {
		return nil, fmt.Errorf("%s is down", simhost.Name(c.first+i))
	}
	h := c.Host(i)
	answer, err = f(c.App(i))
	if !c.Up(i) || c.Host(i) != h {
		return nil, fmt.Errorf("%v has ended before it answered", h)
	}
	return answer, err
}

// app returns the result of App, nil if there is none yet.
func (c *Cluster[A]) app(i int) any {
	if c.Host(i) == nil {
		return nil
	}
	return c.App(i)
}

// Host returns the latest run of the i-th host.
func (c *Cluster[A]) Host(i int) *Host {
	c.sim.mu.Lock()
	defer c.sim.mu.Unlock()
	return c.slots[i].host
}

// Up reports whether the i-th host is running the application that App returns. A host that is
// started during a [fault.Pause] has none until the pause ends.
func (c *Cluster[A]) Up(i int) bool {
	r := c.sim.world.Host(c.first + i).Run()
	c.sim.mu.Lock()
	defer c.sim.mu.Unlock()
	h := c.slots[i].host
	return r != nil && h != nil && h.run == r
}

func (c *Cluster[A]) down(i int) bool { return c.sim.world.Host(c.first+i).Run() == nil }

// Crash stops the i-th host like a crash of its process: links break, nothing that it still does
// has an effect, and its store keeps what was written. The host stays down until Start, even if it
// was down already, and even if a fault ends that would restart it.
func (c *Cluster[A]) Crash(i int) {
	c.setStopped(i, true)
	c.crash(i, false)
}

func (c *Cluster[A]) crash(i int, silence bool) {
	h := c.sim.world.Host(c.first + i)
	r := h.Run()
	switch {
	case r != nil:
		c.sim.nextDir(c.first+i, true)
		r.Crash(silence)
	case silence:
		h.Silence()
	}
}

func (c *Cluster[A]) setStopped(i int, down bool) {
	c.sim.mu.Lock()
	defer c.sim.mu.Unlock()
	c.slots[i].stopped = down
}

// restart starts the i-th host at the end of a fault, unless the test has stopped it.
func (c *Cluster[A]) restart(i int) {
	c.sim.mu.Lock()
	kept := c.slots[i].stopped
	c.sim.mu.Unlock()
	if !kept && c.down(i) {
		c.start(i)
	}
}

// Stop cancels the context of the application on the i-th host, waits until its Run has returned,
// and returns the error of Run, nil if the host is down. Any number of goroutines may call it at
// once. The host stays down until Start, as after Crash.
func (c *Cluster[A]) Stop(i int) error {
	c.setStopped(i, true)
	r := c.sim.world.Host(c.first + i).Run()
	if r == nil {
		return nil
	}
	r.End()
	return r.Join()
}

// Start restarts the i-th host after a Crash or a Stop, or before the end of a fault that keeps it
// down. It does nothing if the host is running. A gossip.Gossip there has what its Store keeps once its
// WaitRestored returns.
func (c *Cluster[A]) Start(i int) {
	c.setStopped(i, false)
	if c.down(i) {
		c.start(i)
	}
}

func (c *Cluster[A]) start(i int) {
	made := make(chan struct{})
	s := c.sim
	run := s.world.Host(c.first + i).Start(func(r *simhost.Run) error {
		h := &Host{sim: s, run: r, index: c.first + i, dir: s.dirVersion(c.first + i), messages: newMessages()}
		defer s.recoverPanic(h.String())
		defer func() {
			if s.world.Host(h.index).Run() != r { // the host has crashed, and what it still does has no effect
				_ = recover()
			}
		}()
		app := c.newApp(h)
		s.mu.Lock()
		c.slots[i].app, c.slots[i].host = app, h
		s.mu.Unlock()
		s.world.After(0, func() { close(made) }) // once the application waits for something
		err := app.Run(r.Context())
		if r.Context().Err() == nil {
			text := fmt.Sprintf("%v: Run: %v", h, cmp.Or(err, errors.New("it returned before its context ended")))
			s.recordFailure(withoutNumbers(text), text)
		}
		return err
	})
	select {
	case <-made:
	case <-run.Done(): // crashed before it began
	}
}

// owner is the cluster of a host, which is the i-th one there.
type owner struct {
	cluster interface {
		crash(i int, silence bool)
		restart(i int)
		Up(i int) bool
		app(i int) any
	}
	i int
}

// faultHandler stops and starts the hosts of a Sim for faults.
type faultHandler struct{ *Sim }

func (l faultHandler) owner(host int) owner {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.owners[host]
}

func (l faultHandler) Crash(host int, silence, wipe bool) {
	o := l.owner(host)
	o.cluster.crash(o.i, silence)
	if wipe {
		l.world.Host(host).Wipe()
		l.nextDir(host, false)
	}
}

func (l faultHandler) Start(host int) {
	o := l.owner(host)
	o.cluster.restart(o.i)
}
