package discoverytest

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/recoverytest"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const (
	network     = "broker"
	anyNode     = network + ":*"
	clusterName = "shop"
	rightKey    = "the key that all good nodes have"

	// mergeLimit is the time for two listeners to meet. It is generous, because a work queue passes only half of their calls to each other.
	mergeLimit = 6 * time.Minute
)

func isFull() bool { return os.Getenv("GRAPEVINE_FULL") == "1" }

// A world is one run of a case.
type world struct {
	*broker
	t    *testing.T
	seed uint64

	recorded func(name string, value float64) // logs the highest value of all runs

	stops []func() // of the nodes that are not in all

	lock    sync.Mutex // guards the following fields
	all     []*node
	names   int
	written []string // the keys that every node must end up with
}

// run runs a case on the three usual kinds of broker.
func run(t *testing.T, f func(*world)) { runOn(t, f, fanOut, workQueue, takeover) }

func runOn(t *testing.T, f func(*world), kinds ...kind) {
	seeds := uint64(2)
	if isFull() {
		seeds = 20
	} else if testing.Short() {
		seeds = 1
	}
	for _, k := range kinds {
		t.Run(string(k), func(t *testing.T) {
			t.Parallel()
			highest := make(map[string]float64)
			for seed := range seeds {
				play(t, k, seed, func(w *world) {
					w.recorded = func(name string, value float64) { highest[name] = max(highest[name], math.Ceil(10*value)/10) }
					f(w)
				})
			}
			if len(highest) > 0 {
				t.Logf("%s, the highest of %d runs: %v", t.Name(), seeds, highest)
			}
		})
	}
}

// play runs a case once. It also checks that the nodes release their connections.
func play(t *testing.T, k kind, seed uint64, f func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{broker: newBroker(k, seed), t: t, seed: seed, recorded: func(string, float64) {}}
		defer func() {
			hasFailed := t.Failed()
			w.locked(func() { clear(w.paused) })
			for _, n := range w.all {
				if hasFailed {
					t.Logf("seed %d, the log of %s:\n%s", seed, n.name, n.log)
				}
				if n.Node != nil {
					n.Close()
				}
			}
			for _, stop := range w.stops {
				stop()
			}
			time.Sleep(time.Minute)
			w.locked(func() {
				w.end(func(c *client) bool {
					t.Errorf("%s is still subscribed to %s", c.process, c.inbox)
					return true
				})
			})
		}()
		f(w)
	})
}

type node struct {
	*grapevine.Node
	name string
	log  *nodetest.Log
}

// A spec says how a node differs from the usual one.
type spec struct {
	name        string // the default is a new one
	key         string
	tls         func(name string) *tls.Config // replaces the key
	isPlaintext bool
	bootstraps  bool
	timeout     time.Duration // of the start
	change      func(*grapevine.Config)
	onSetup     func(*node)
}

func (w *world) newName() (name string, number uint64) {
	w.lock.Lock()
	defer w.lock.Unlock()
	w.names++
	return fmt.Sprint("pod-", w.names), uint64(w.names)
}

// listen returns a transport. It waits for the broker, as the reference advises.
func (w *world) listen(ctx context.Context, name string, opts *streamtransport.Options) (*streamtransport.Transport, error) {
	b := msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
		return w.connect(ctx, name, inbox, deliver)
	}}
	for {
		tr, err := msgtransport.Listen(ctx, transport.MakeAddr(network, name), b, opts)
		if err == nil || ctx.Err() != nil {
			return tr, err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// try starts a node.
func (w *world) try(s spec) (*node, error) {
	name, number := w.newName()
	n := &node{name: cmp.Or(s.name, name), log: new(nodetest.Log)}
	w.lock.Lock()
	w.all = append(w.all, n)
	w.lock.Unlock()
	ctx, cancel := context.WithTimeout(w.t.Context(), cmp.Or(s.timeout, 10*time.Minute))
	defer cancel()

	keys, err := transport.NewKeyring([]byte(cmp.Or(s.key, rightKey)))
	if err != nil {
		return n, err
	}
	opts := &streamtransport.Options{TLS: keys.TLS()}
	if s.tls != nil {
		opts.TLS = s.tls(n.name)
	} else if s.isPlaintext {
		opts.TLS = nil
	}
	cfg := grapevine.Config{
		Cluster: clusterName, Name: n.name, Seeds: []string{anyNode}, WaitReady: true, Logger: n.log.Logger(slog.LevelInfo),
		Configure: func(c *gossip.Config) { c.Seed = w.seed<<16 + number },
		Setup: func(g *grapevine.Node) error {
			n.Node = g
			if s.onSetup != nil {
				s.onSetup(n)
			}
			if s.bootstraps {
				return g.Bootstrap()
			}
			return nil
		},
	}
	if cfg.Transport, err = w.listen(ctx, n.name, opts); err != nil {
		return n, err
	}
	if s.change != nil {
		s.change(&cfg)
	}
	_, err = grapevine.Start(ctx, cfg)
	return n, err
}

// start starts count nodes together. Each must hold the entries that were written before.
func (w *world) start(count int, s spec) []*node {
	w.t.Helper()
	nodes, errs := make([]*node, count), make([]error, count)
	keys := slices.Clone(w.written)
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() {
			if nodes[i], errs[i] = w.try(s); errs[i] == nil {
				errs[i] = nodes[i].lacks(keys)
			}
		})
	}
	wg.Wait()
	w.check(errors.Join(errs...))
	return nodes
}

// launch starts a node in the background, and returns it while it may still be waiting. The channel receives the result of Start.
func (w *world) launch(s spec) (*node, <-chan error) {
	isSetUp, result := make(chan *node), make(chan error, 1)
	s.onSetup = func(n *node) { isSetUp <- n }
	go func() {
		_, err := w.try(s)
		result <- err
	}()
	return <-isSetUp, result
}

// form starts a new cluster, writes an entry, and lets the cluster settle for a time that depends on the seed.
func (w *world) form(size int, s spec) []*node {
	w.t.Helper()
	first := s
	first.bootstraps = true
	n, err := w.try(first)
	w.check(err)
	nodes := []*node{n}
	for len(nodes) < size {
		n, err := w.try(s)
		w.check(err)
		nodes = append(nodes, n)
	}
	w.write(nodes[0])
	time.Sleep(20*time.Second + time.Duration(w.seed)*1371*time.Millisecond)
	return nodes
}

// write writes an entry that must never be lost.
func (w *world) write(n *node) {
	w.t.Helper()
	key := fmt.Sprint("entry:", len(w.written))
	w.check(n.Put(w.t.Context(), key, []byte(n.name), nil))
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
	w.t.Helper()
	w.check(errors.Join(w.tryShutDown(nodes...)...))
}

// tryShutDown is like shutDown, but returns the result of each node's Shutdown.
func (w *world) tryShutDown(nodes ...*node) []error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Minute)
	defer cancel()
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { errs[i] = n.Shutdown(ctx) })
	}
	wg.Wait()
	return errs
}

// isLossy reports whether the broker loses messages at random.
func (w *world) isLossy() (is bool) {
	w.locked(func() { is = w.loss > 0 })
	return is
}

// crash stops a node without letting it publish anything.
func (w *world) crash(n *node) {
	w.locked(func() {
		w.side[n.name] = -1
		w.end(func(c *client) bool { return c.process == n.name })
	})
	n.Close()
}

// split returns the node that listens in the lobby, and the others. There must be exactly one listener.
func (w *world) split(nodes []*node) (listener *node, others []*node) {
	w.t.Helper()
	w.await("one listener", mergeLimit, func() error {
		names := w.listeners()
		i := slices.IndexFunc(nodes, func(n *node) bool { return slices.Equal(names, []string{n.name}) })
		if i < 0 {
			return fmt.Errorf("the listeners are %q", names)
		}
		listener, others = nodes[i], slices.Delete(slices.Clone(nodes), i, i+1)
		return nil
	})
	return listener, others
}

// await fails the run unless f returns nil within the limit. It records the time in seconds.
func (w *world) await(what string, limit time.Duration, f func() error) {
	w.t.Helper()
	start := time.Now()
	for err := f(); err != nil; err = f() {
		if time.Since(start) >= limit {
			w.t.Fatalf("%s: after %v, %v", what, limit, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	w.recorded(what, time.Since(start).Seconds())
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
	w.t.Helper()
	w.await("whole", limit, func() error { return w.apart(nodes) })
}

// wantRecovery ends a case. The nodes must pass on new writes, be ready, and report no problem.
func (w *world) wantRecovery(nodes []*node) {
	w.t.Helper()
	w.locked(func() { w.loss = 0 })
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
	w.t.Helper()
	for _, text := range want {
		if !strings.Contains(fmt.Sprint(got), text) {
			w.t.Errorf("%s lacks %q:\n%v", what, text, got)
		}
	}
}

func (w *world) wantNoWarning(name string, log *nodetest.Log) {
	w.t.Helper()
	if log.Count("level=WARN")+log.Count("level=ERROR") > 0 {
		w.t.Errorf("%s has logged a warning:\n%s", name, log)
	}
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}
