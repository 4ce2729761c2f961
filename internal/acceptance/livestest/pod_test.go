package livestest

// This file describes one process, and records how its start has ended.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A spec describes one process. The site sets the Cluster, Host, Logger and Store of its Config.
type spec struct {
	grapevine.Config
	ip         string
	disk       storage.Store // nil means none
	rate       int           // bytes per second that the process receives on each link; 0 means unlimited
	lineRate   int           // bytes per second of the machine's line, in both directions; 0 means unlimited
	deadline   time.Duration // of the context of Start; 0 means none
	shift      time.Duration // the offset of the clock on which that deadline is stated
	isCutOff   bool          // its dials, and those to it, time out
	isRejected bool          // a firewall or a sidecar refuses its dials, and those to it
	isBare     bool          // it calls gossip.New instead of grapevine.Start

	wrap func(transport.Transport) transport.Transport // nil means that the node uses the transport of its machine
}

// throttle applies sp.rate to a link.
func (sp spec) throttle(l transport.Link) transport.Link {
	return &gossipfake.Link{Base: l, RecvFunc: func() ([]byte, error) {
		frame, err := l.Recv()
		time.Sleep(time.Duration(len(frame)) * time.Second / time.Duration(sp.rate))
		return frame, err
	}}
}

// A pod is one process with one node.
type pod struct {
	*grapevine.Node // set even before the node is ready; of a bare node, only the methods of Gossip work

	site     *site
	process  *gossiptest.Process[gossiptest.App]
	name, ip string
	log      nodetest.Log // warnings and errors
	heals    []func()     // end the faults of its network
	isGone   bool         // no service lists it
	stopRun  func() error // the result of Gossip.Start for a bare node, and otherwise nil

	hasReturned bool // the start has ended, and the remaining fields are set
	err         error
	took        time.Duration
}

// launch starts a process in the background. It replaces any earlier process at the same address, and ends the faults of that one.
func (s *site) launch(sp spec) *pod {
	for _, old := range s.launched {
		if old.ip == sp.ip {
			old.isGone = true
			old.heal()
		}
	}
	p := &pod{site: s, name: sp.Name, ip: sp.ip}
	s.launched = append(s.launched, p)
	s.updateServices()
	if sp.isCutOff {
		p.heals = append(p.heals, s.Partition(p.ip))
	}
	if sp.isRejected {
		p.reject()
	}
	if sp.lineRate > 0 {
		s.Faults(fault.Fault{Kind: fault.HostRate, Nodes: []int{s.Index(p.ip)}, Amount: float64(sp.lineRate), At: s.Now(), For: forever})
	}
	if sp.Clock != nil {
		s.SkipCheck() // the simulator does not schedule a node that has another clock
	}
	p.process = s.Launch(p.ip, func(ctx context.Context, h *gossiptest.Host) (gossiptest.App, error) {
		began := s.Now()
		app, err := p.start(ctx, h, sp)
		if ctx.Err() == nil {
			p.hasReturned, p.err, p.took = true, err, s.Now()-began
			s.updateServices()
		}
		return app, err
	})
	return p
}

// start is the beginning of the main function of the process.
func (p *pod) start(ctx context.Context, h *gossiptest.Host, sp spec) (_ gossiptest.App, err error) {
	if sp.deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, sp.deadline)
		defer cancel()
		ctx = shiftedDeadline{ctx, sp.shift}
	}
	cfg := sp.Config
	cfg.Cluster, cfg.Host, cfg.Logger, cfg.Store = "shop", h, p.log.Logger(slog.LevelWarn), sp.disk
	cfg.Setup = func(n *grapevine.Node) error {
		p.Node = n
		if sp.Setup == nil {
			return nil
		}
		return sp.Setup(n)
	}
	switch {
	case sp.isBare:
		return p.assemble(ctx, cfg)
	case sp.rate > 0:
		cfg.Transport = transport.Wrap(h.Transport(), sp.throttle)
	case sp.wrap != nil:
		cfg.Transport = sp.wrap(h.Transport())
	case p.site.broker != nil:
		cfg.Transport, err = msgtransport.Listen(ctx, transport.MakeAddr("broker", sp.Name), p.site.broker.Adapter(h),
			&streamtransport.Options{AllowPlaintext: true})
		if err != nil {
			return nil, err
		}
	}
	return grapevine.Start(ctx, cfg)
}

// A shiftedDeadline is a context whose deadline is stated on a clock with the given offset.
type shiftedDeadline struct {
	context.Context
	offset time.Duration
}

func (c shiftedDeadline) Deadline() (time.Time, bool) {
	at, ok := c.Context.Deadline()
	return at.Add(c.offset), ok
}

// assemble starts a node with gossip.New, and waits until it is ready.
func (p *pod) assemble(ctx context.Context, cfg grapevine.Config) (_ gossiptest.App, err error) {
	c := cfg.Host.Config()
	c.ClusterID, c.Name, c.DialOnly, c.Logger, c.Store = cfg.Cluster, cfg.Name, cfg.DialOnly, cfg.Logger, cfg.Store
	if c.Store != nil {
		c.KeepInfos = []string{""}
	}
	if cfg.Clock != nil {
		c.Clock = cfg.Clock
	}
	if c.Resolvers, err = resolver.ParseAll(cfg.Seeds, &resolver.Options{Port: grapevine.DefaultPort}); err != nil {
		return nil, err
	}
	g, err := gossip.New(c)
	if err != nil {
		return nil, err
	}
	if err := cfg.Setup(&grapevine.Node{Gossip: g}); err != nil {
		return nil, err
	}
	p.stopRun = g.Start(context.Background())
	if err := g.WaitReady(ctx); err != nil {
		p.stopRun()
		return nil, err
	}
	return nodetest.Started{Gossip: g, StopRun: p.stopRun}, nil
}

// start launches a process, and fails the test unless its node is ready within two minutes.
func (s *site) start(sp spec) *pod {
	s.Helper()
	p := s.launch(sp)
	p.mustBeReady(2 * time.Minute)
	return p
}

func (p *pod) mustBeReady(within time.Duration) {
	p.site.Helper()
	if _, err := p.process.Wait(within); err != nil {
		p.site.Fatalf("%s is not ready, want it ready: %v", p.name, err)
	}
}

// wait reports whether the start ends within d.
func (p *pod) wait(d time.Duration) bool {
	_, err := p.process.Wait(d)
	return !errors.Is(err, gossiptest.ErrStarting)
}

func (p *pod) isReady() bool { return p.hasReturned && p.whyNotReady() == nil }

// whyNotReady returns the error of the start, or else that of CheckReady.
func (p *pod) whyNotReady() error {
	if p.err != nil {
		return p.err
	}
	return p.CheckReady()
}

// cut closes the links of the pod, and makes all dials from and to it time out until heal is called.
func (p *pod) cut() {
	end := p.site.Reject(p.ip)
	p.site.RunFor(p.site.latency) // both ends of each link notice, but no new dial has arrived yet
	end()
	p.heals = append(p.heals, p.site.Partition(p.ip))
}

// reject is like cut, but the dials are refused.
func (p *pod) reject() {
	p.heals = append(p.heals, p.site.Reject(p.ip))
	p.site.RunFor(p.site.latency) // until the links have closed
}

// heal undoes cut, reject, spec.isCutOff and spec.isRejected.
func (p *pod) heal() {
	for _, end := range p.heals {
		end()
	}
}

// kill ends the process without a word to its peers. Its machine then refuses connections.
func (p *pod) kill() {
	p.process.Crash()
	p.noteGone()
}

// interrupt ends the process in good order, whether or not its start has ended.
func (p *pod) interrupt() {
	p.process.Stop()
	p.noteGone()
}

// vanish removes the machine of a pod that has ended, so that its address is silent.
func (p *pod) vanish() {
	p.site.RunFor(p.site.latency) // lets its last frames arrive
	p.site.PowerOff(p.ip)
}

// shutdown ends a ready process as the manual recommends, and ignores what it reports.
func (p *pod) shutdown() {
	defer p.interrupt()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if p.stopRun != nil {
		p.Gossip.Shutdown(ctx)
	} else {
		p.Shutdown(ctx)
	}
}

// noteGone removes the pod from the services in DNS.
func (p *pod) noteGone() {
	p.isGone = true
	p.site.updateServices()
}

// stored makes a write wait for the node's disk.
var stored = &gossip.WriteOptions{Stored: true}

func (p *pod) put(key, value string, opts *gossip.WriteOptions) {
	p.site.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	p.site.must(p.Put(ctx, key, []byte(value), opts))
}

// get returns the value of key, or "" if it has none.
func (p *pod) get(key string) string {
	value, _ := p.GetInfo(key)
	return string(value)
}

// fill writes count entries whose keys begin with prefix, and waits until the node has stored them.
func (p *pod) fill(prefix string, count int, value string) {
	p.site.Helper()
	for i := range count {
		p.site.must(p.AddInfo(fmt.Sprint(prefix, i), []byte(value), 0))
	}
	p.site.must(p.WaitStored(p.site.Context()))
}

// wantCount fails the test unless the node has so many entries whose keys begin with prefix.
func (p *pod) wantCount(prefix string, want int) {
	p.site.Helper()
	if got := len(maps.Collect(p.Infos(prefix))); got != want {
		p.site.Errorf("%s has %d entries under %q, want %d", p.name, got, prefix, want)
	}
}

// awaitLink returns within a millisecond of the node's first link.
func (p *pod) awaitLink() {
	p.site.Helper()
	for end := p.site.Now() + time.Minute; p.Node == nil || len(p.Outgoing())+len(p.Incoming()) == 0; p.site.RunFor(time.Millisecond) {
		if p.site.Now() > end {
			p.site.Fatalf("%s has no link after a minute", p.name)
		}
	}
}
