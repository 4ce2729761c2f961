package discoverytest

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/recoverytest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const (
	network     = "broker"
	anyNode     = network + ":*"
	clusterName = "shop"
	rightKey    = "the key that all good nodes have"

	// lobby is the shared inbox, according to the DESIGN.md of msgtransport.
	lobby = "_any_"

	// mergeLimit is the time for two listeners to meet. It is generous, because a work queue passes only half of their calls to each other.
	mergeLimit = 6 * time.Minute
)

// A world is one run of a case. It has the steps and the checks that the cases share.
type world struct {
	*gossiptest.Sim
	broker *gossiptest.Broker
	kind   gossiptest.Delivery
	hosts  *gossiptest.Cluster[*process]
	quirks atomic.Pointer[quirks]

	latency   time.Duration // changes only while no process runs
	isLossy   bool
	processes []*process // by host
	names     int        // the number of nodes so far
	written   []string   // the keys that every node must end up with
}

// run runs a case on each kind of broker in a subtest, or under -short on one kind that the seed chooses.
func run(t *testing.T, f func(*world)) {
	t.Helper()
	kinds := []gossiptest.Delivery{gossiptest.FanOut, gossiptest.WorkQueue, gossiptest.Takeover}
	if testing.Short() {
		runOn(t, f, kinds...)
		return
	}
	for _, kind := range kinds {
		t.Run(kind.String(), func(t *testing.T) { runOn(t, f, kind) })
	}
}

func runOn(t *testing.T, f func(*world), kinds ...gossiptest.Delivery) {
	t.Helper()
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		s.SkipCheck() // the simulator does not order the goroutines of msgtransport, so it would accept any second run
		w := &world{Sim: s, broker: gossiptest.NewBroker(s), latency: 2 * time.Millisecond}
		w.hosts = gossiptest.NewCluster(s, 0, func(h *gossiptest.Host) *process {
			p := w.processes[h.Index()]
			p.host, p.client = h, &client{w: w, base: w.broker.Adapter(h)}
			return p
		})
		w.quirks.Store(new(quirks))
		w.kind = pick(w, kinds...)
		w.Log("the broker is of the kind", w.kind)
		w.broker.SetModel(gossiptest.BrokerModel{Delivery: w.kind})
		f(w)
	})
}

func TestCasesRunOnEveryKindOfBroker(t *testing.T) {
	shortrun.Skip(t, "one kind of broker stands for the others")
	seen := make(map[gossiptest.Delivery]bool)
	run(t, func(w *world) { seen[w.kind] = true })
	if len(seen) != 3 {
		t.Errorf("the case has run on %v, want three kinds", seen)
	}
}

// pick returns the choice that the seed selects.
func pick[T any](w *world, choices ...T) T { return choices[w.Rand().IntN(len(choices))] }

// sample returns the rows of a table, or under -short only the one with the given index.
func sample[T any](index int, rows ...T) []T { return shortrun.Size(rows, rows[index:][:1]) }

// idle lets the time d pass, in which the nodes back off or forget. Under -short, it lets at most 30 seconds pass.
func (w *world) idle(d time.Duration) { w.RunFor(shortrun.Size(d, min(d, 30*time.Second))) }

// A process is the application of a host.
type process struct {
	start  func(context.Context, *process) (stop func())
	host   *gossiptest.Host
	client *client
}

// Run also checks that the process releases its connections.
func (p *process) Run(ctx context.Context) error {
	stop := p.start(ctx, p)
	<-ctx.Done()
	stop()
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(100 * time.Millisecond) {
		open, _ := p.client.count()
		if open == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			p.host.Sim().Errorf("%v has left %d connections open", p.host, open)
			return nil
		}
	}
}

// add adds a host, whose process calls start, and the result of that when it has to stop. No time passes meanwhile.
func (w *world) add(start func(context.Context, *process) (stop func())) *process {
	p := &process{start: start}
	w.processes = append(w.processes, p)
	w.hosts.Add()
	return p
}

// listen returns a transport. It waits for the broker, as the reference advises.
func (p *process) listen(ctx context.Context, name string, opts *streamtransport.Options) (*streamtransport.Transport, error) {
	for {
		tr, err := msgtransport.Listen(ctx, transport.MakeAddr(network, name), msgtransport.Broker{Connect: p.client.connect}, opts)
		if err == nil || ctx.Err() != nil {
			return tr, err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// addTransport adds a host that has only a transport.
func (w *world) addTransport(name string, opts *streamtransport.Options) (*process, transport.Transport) {
	w.Helper()
	var tr transport.Transport
	result := make(chan error, 1)
	p := w.add(func(ctx context.Context, p *process) func() {
		listening, err := p.listen(ctx, name, opts)
		tr = listening
		result <- err
		if err != nil {
			return func() {}
		}
		return func() { listening.Close() }
	})
	w.check(<-result)
	return p, tr
}

// addGossip adds a host with a node from gossip.New, and returns once the node runs.
func (w *world) addGossip(name string, opts *streamtransport.Options, cfg gossip.Config) *gossip.Gossip {
	w.Helper()
	var g *gossip.Gossip
	isRunning := make(chan struct{})
	w.add(func(ctx context.Context, p *process) func() {
		tr, err := p.listen(ctx, name, opts)
		w.check(err)
		cfg.ClusterID, cfg.Transport, cfg.Clock, cfg.Seed = clusterName, tr, p.host.Clock(), p.host.Rand().Uint64()
		g, err = gossip.New(cfg)
		w.check(err)
		stop := g.Start(ctx)
		close(isRunning)
		return func() { _ = errors.Join(stop(), tr.Close()) }
	})
	<-isRunning
	return g
}

// A node is a process that calls grapevine.Start.
type node struct {
	*grapevine.Node // nil until isSetUp is closed
	*process
	name string
	log  *nodetest.Log

	isSetUp, hasStarted chan struct{}
	err                 error // the result of Start, once hasStarted is closed
}

// A spec says how a node differs from the usual one.
type spec struct {
	name        string // the default is a new one
	key         string
	tls         func(name string) *tls.Config // replaces the key
	isPlaintext bool
	bootstraps  bool
	isCutOff    bool          // the node is alone until the partitions heal
	timeout     time.Duration // of the start
	dial        time.Duration // Timers.Dial
	change      func(*grapevine.Config)
}

// spawn adds a host with a node, which has not reached the broker yet when spawn returns.
func (w *world) spawn(s spec) *node {
	w.names++
	n := &node{
		name: cmp.Or(s.name, fmt.Sprint("pod-", w.names)), log: new(nodetest.Log), isSetUp: make(chan struct{}), hasStarted: make(chan struct{}),
	}
	w.Cleanup(func() {
		if w.Failed() {
			w.Logf("the log of %s:\n%s", n.name, n.log)
		}
	})
	var started *grapevine.Node
	n.process = w.add(func(ctx context.Context, p *process) func() {
		defer close(n.hasStarted)
		if started, n.err = n.startOn(ctx, p, s); n.err != nil {
			return func() {}
		}
		return func() { started.Close() }
	})
	if s.isCutOff {
		w.cutOff(n)
	}
	return n
}

func (n *node) startOn(ctx context.Context, p *process, s spec) (*grapevine.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.timeout, 10*time.Minute))
	defer cancel()
	keys, err := transport.NewKeyring([]byte(cmp.Or(s.key, rightKey)))
	if err != nil {
		return nil, err
	}
	opts := &streamtransport.Options{TLS: keys.TLS()}
	if s.tls != nil {
		opts.TLS = s.tls(n.name)
	} else if s.isPlaintext {
		opts.TLS = nil
	}
	// Config.Host would replace the seeds and the timers, and bootstrap the first node.
	cfg := grapevine.Config{
		Cluster: clusterName, Name: n.name, Seeds: []string{anyNode}, WaitReady: true, Logger: n.log.Logger(slog.LevelInfo), Clock: p.host.Clock(),
		Configure: func(c *gossip.Config) { c.Seed, c.Timers.Dial = p.host.Rand().Uint64(), s.dial },
		Setup: func(g *grapevine.Node) error {
			n.Node = g
			close(n.isSetUp)
			if s.bootstraps {
				return g.Bootstrap()
			}
			return nil
		},
	}
	if cfg.Transport, err = p.listen(ctx, n.name, opts); err != nil {
		return nil, err
	}
	if s.change != nil {
		s.change(&cfg)
	}
	return grapevine.Start(ctx, cfg)
}

// result waits for the result of Start.
func (n *node) result() error {
	<-n.hasStarted
	return n.err
}

// launch starts a node, and returns it while it may still be waiting.
func (w *world) launch(s spec) *node {
	n := w.spawn(s)
	<-n.isSetUp
	return n
}

// spawnChecked is like spawn. The channel receives the error of Start, or else an error if the node lacks an entry at that moment.
func (w *world) spawnChecked(s spec) (*node, <-chan error) {
	n, keys, result := w.spawn(s), slices.Clone(w.written), make(chan error, 1)
	go func() {
		err := n.result()
		if err == nil {
			err = n.lacks(keys)
		}
		result <- err
	}()
	return n, result
}

// start starts count nodes together. Each must hold the entries that were written before.
func (w *world) start(count int, s spec) []*node {
	w.Helper()
	nodes, results := make([]*node, count), make([]<-chan error, count)
	for i := range count {
		nodes[i], results[i] = w.spawnChecked(s)
	}
	for _, result := range results {
		w.check(<-result)
	}
	return nodes
}

// form starts a new cluster, writes an entry, and lets the cluster settle for a time that depends on the seed.
func (w *world) form(size int, s spec) []*node {
	w.Helper()
	var nodes []*node
	for i := range size {
		next := s
		next.bootstraps = s.bootstraps || i == 0
		nodes = append(nodes, w.spawn(next))
		w.check(nodes[i].result())
	}
	w.write(nodes[0])
	w.RunFor(20*time.Second + w.Rand().N(shortrun.Size(26*time.Second, time.Second)))
	return nodes
}

// write writes an entry that must never be lost.
func (w *world) write(n *node) {
	w.Helper()
	key := fmt.Sprint("entry:", len(w.written))
	w.check(n.Put(w.Context(), key, []byte(n.name), nil))
	w.written = append(w.written, key)
}

func (n *node) lacks(keys []string) error {
	for _, key := range keys {
		if _, err := n.GetInfo(key); err != nil {
			return fmt.Errorf("%s lacks an entry: %w", n.name, err)
		}
	}
	return nil
}

// shutDown stops nodes together, and gracefully.
func (w *world) shutDown(nodes ...*node) {
	w.Helper()
	w.check(errors.Join(w.tryShutDown(nodes...)...))
}

// tryShutDown is like shutDown, but returns the result of each node's Shutdown.
func (w *world) tryShutDown(nodes ...*node) []error {
	ctx, cancel := context.WithTimeout(w.Context(), 3*time.Minute)
	defer cancel()
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { errs[i] = n.Shutdown(ctx) })
	}
	wg.Wait()
	for _, n := range nodes {
		w.stop(n)
	}
	return errs
}

// stop ends the process of a node, which closes the node.
func (w *world) stop(n *node) { w.check(w.hosts.Stop(n.host.Index())) }

func (w *world) crash(n *node) { w.hosts.Crash(n.host.Index()) }

func hostsOf(nodes []*node) (hosts []int) {
	for _, n := range nodes {
		hosts = append(hosts, n.host.Index())
	}
	return hosts
}

// cutOff puts the nodes on a side of the broker of their own, until the partitions heal.
func (w *world) cutOff(nodes ...*node) { w.hosts.Partition(hostsOf(nodes)...) }

// pauseFor pauses the nodes for d, without waiting for that.
func (w *world) pauseFor(d time.Duration, nodes ...*node) {
	w.Faults(fault.Fault{Kind: fault.Pause, At: w.Now(), For: d, Nodes: hostsOf(nodes)})
}

// stopBrokerFor stops the broker, and starts it again after d, without waiting for that.
func (w *world) stopBrokerFor(d time.Duration) {
	w.broker.Stop()
	w.At(w.Now()+d, w.broker.Start)
}

// setLoss sets the fraction of the messages that are lost.
func (w *world) setLoss(loss float64) {
	w.isLossy = loss > 0
	w.Network(gossiptest.NetworkModel{Latency: w.latency, DatagramLoss: loss})
}

// listeners returns the hosts that subscribe to the lobby.
func (w *world) listeners() []int { return w.broker.Subscribers(lobby) }

// awaitListener returns within a millisecond after one of the nodes has subscribed to the lobby, and returns that node.
func (w *world) awaitListener(nodes ...*node) *node {
	w.Helper()
	for deadline := w.Now() + time.Minute; w.Now() < deadline; w.RunFor(time.Millisecond) {
		for _, host := range w.listeners() {
			if i := slices.Index(hostsOf(nodes), host); i >= 0 {
				return nodes[i]
			}
		}
	}
	w.Fatal("no node listens after a minute")
	return nil
}

// rate waits for d, and returns the broker's messages per second meanwhile.
func (w *world) rate(d time.Duration) float64 {
	before, _ := w.broker.Load()
	w.RunFor(d)
	after, _ := w.broker.Load()
	return float64(after-before) / d.Seconds()
}

// split returns the node that listens in the lobby, and the others. There must be exactly one listener.
func (w *world) split(nodes []*node) (listener *node, others []*node) {
	w.Helper()
	w.await("one listener", mergeLimit, func() error {
		hosts := w.listeners()
		i := slices.IndexFunc(nodes, func(n *node) bool { return slices.Equal(hosts, []int{n.host.Index()}) })
		if i < 0 {
			return fmt.Errorf("the listeners are on the hosts %v", hosts)
		}
		listener, others = nodes[i], slices.Delete(slices.Clone(nodes), i, i+1)
		return nil
	})
	return listener, others
}

// await ends the run unless f returns nil within the limit. Sim.Eventually would call f after every message, which is too slow.
func (w *world) await(what string, limit time.Duration, f func() error) {
	w.Helper()
	start := w.Now()
	for err := f(); err != nil; err = f() {
		waited := w.Now() - start
		if waited >= limit {
			w.Fatalf("%s: after %v, %v", what, limit, err)
		}
		w.RunFor(min(max(100*time.Millisecond, waited/20), limit-waited))
	}
	w.Logf("%s after %v", what, w.Now()-start)
}

// apart returns an error unless all nodes have each other as members, and hold all entries.
func (w *world) apart(nodes []*node) error {
	for _, n := range nodes {
		members := n.Members()
		for _, other := range nodes {
			if !slices.ContainsFunc(members, func(m grapevine.Member) bool { return m.Name == other.name }) {
				return fmt.Errorf("%s lacks the member %s", n.name, other.name)
			}
		}
		if err := n.lacks(w.written); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) wantWhole(limit time.Duration, nodes []*node) {
	w.Helper()
	w.await("whole", limit, func() error { return w.apart(nodes) })
}

// wantRecovery ends a case. The nodes must pass on new writes, be ready, and report no problem.
func (w *world) wantRecovery(nodes []*node) {
	w.Helper()
	w.setLoss(0)
	for _, n := range nodes {
		w.write(n)
	}
	w.await("recovered", mergeLimit, func() error {
		errs := []error{w.apart(nodes)}
		for _, n := range nodes {
			errs = append(errs, n.CheckReady(), recoverytest.CheckStatus(n.Gossip, n.Status()))
		}
		return errors.Join(errs...)
	})
}

func (w *world) wantText(what string, got any, want ...string) {
	w.Helper()
	for _, text := range want {
		if !strings.Contains(fmt.Sprint(got), text) {
			w.Errorf("%s lacks %q:\n%v", what, text, got)
		}
	}
}

func (w *world) wantNoWarning(name string, log *nodetest.Log) {
	w.Helper()
	if log.Count("level=WARN")+log.Count("level=ERROR") > 0 {
		w.Errorf("%s has logged a warning:\n%s", name, log)
	}
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}
