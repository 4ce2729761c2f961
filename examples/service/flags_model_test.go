package main

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	flagTimeout = 15 * time.Second // the deadline that the guide recommends
	staleWindow = 3 * time.Second  // the window that the guide states for the reader's check
)

// A flagSetter is setFlag, or a design to compare it with.
type flagSetter func(context.Context, *grapevine.Node, string, []byte) (map[grapevine.Member]bool, error)

// A flagPod is one process of a host. Its entries remain readable after a crash.
type flagPod struct {
	fleet *flagFleet
	host  *gossiptest.Host

	// These fields are set before the pod is added to fleet.pods.
	ctx        context.Context // done once the process has crashed or was asked to stop
	node       *grapevine.Node
	checkFresh func() error // nil for another program

	served   atomic.Bool // whether checkFresh has ever passed
	stopping atomic.Bool // whether the test has asked the pod to drain
}

func (p *flagPod) Run(ctx context.Context) error {
	f := p.fleet
	cfg := grapevine.Config{Cluster: "flags", Host: p.host, Name: p.host.String(), WaitReady: true}
	cfg.Configure = func(c *gossip.Config) { // The host's own resolver lists only the first three hosts.
		f.mu.Lock()
		defer f.mu.Unlock()
		f.addrs[p.host.Index()] = c.Transport.Addr()
		c.Resolvers = []resolver.Resolver{resolver.Func(f.seeds)}
	}
	cfg.Setup = func(node *grapevine.Node) (err error) {
		p.ctx, p.node = ctx, node
		if p.host.Index() < f.instances {
			p.checkFresh, err = confirmFlags(node)
		}
		if f.bootstrap.Load() {
			err = errors.Join(err, node.Bootstrap())
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.pods = append(f.pods, p)
		return err
	}
	node, err := grapevine.Start(ctx, cfg)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	<-ctx.Done()
	if p.stopping.Load() {
		ctx, cancel := context.WithTimeout(context.Background(), flagTimeout)
		defer cancel()
		_ = node.Shutdown(ctx) // A pod that is cut off cannot hand over, and then counts as crashed.
	}
	return node.Close()
}

func (p *flagPod) isRunningInstance() bool { return p.checkFresh != nil && p.ctx.Err() == nil }

func (p *flagPod) has(key string) bool {
	_, err := p.node.GetInfo(key)
	return err == nil
}

// A flagFleet is a simulated deployment. Its model is the truth: it knows which processes run, and reads each flag on every
// process that has ever run. It never looks at the roll.
type flagFleet struct {
	*gossiptest.Cluster[*flagPod]
	s         *gossiptest.Sim
	setter    flagSetter
	instances int         // the hosts from this index on run another program
	bootstrap atomic.Bool // whether pods that start now call Bootstrap

	mu        sync.Mutex // guards the fields below
	pods      []*flagPod
	addrs     []transport.Addr // by host; zero until the host has started
	flags     int              // the number of flags so far; each has its own key
	confirmed []confirmedFlag
}

type confirmedFlag struct {
	key string
	at  time.Duration
}

// newFlagFleet starts the given numbers of instances and of other programs, and waits until the instances serve flags.
func newFlagFleet(s *gossiptest.Sim, instances, others int) *flagFleet {
	f := &flagFleet{s: s, setter: setFlag, instances: instances, addrs: make([]transport.Addr, instances+others)}
	f.Cluster = gossiptest.NewCluster(s, instances+others, func(h *gossiptest.Host) *flagPod { return &flagPod{fleet: f, host: h} })
	f.awaitService()
	return f
}

// seeds lists every host that has ever run, as a static list does.
func (f *flagFleet) seeds(context.Context) ([]transport.Addr, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.addrs), func(a transport.Addr) bool { return a == transport.Addr{} }), nil
}

// awaitService waits until all running instances pass the reader's check.
func (f *flagFleet) awaitService() {
	f.s.Helper()
	f.s.Eventually(2*time.Minute, "all instances serve flags", func() error {
		f.checkReaders()
		for i := range f.instances {
			if p := f.pod(i); f.Up(i) && (p == nil || p.ctx.Err() != nil || p.checkFresh() != nil) {
				return fmt.Errorf("n%d does not", i)
			}
		}
		return nil
	})
	f.s.RunFor(time.Second)
}

func (f *flagFleet) allPods() []*flagPod {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.pods)
}

// pod returns the latest process of a host, or nil.
func (f *flagFleet) pod(host int) *flagPod {
	for _, p := range slices.Backward(f.allPods()) {
		if p.host.Index() == host {
			return p
		}
	}
	return nil
}

// shutDown stops hosts together and gracefully.
func (f *flagFleet) shutDown(hosts ...int) {
	var wg sync.WaitGroup
	for _, host := range hosts {
		f.App(host).stopping.Store(true)
		wg.Go(func() { _ = f.Stop(host) }) // The model checks the outcome.
		f.s.RunFor(time.Millisecond)
	}
	wg.Wait()
}

// set sets a new flag on a host, and returns the number of members that have confirmed it. If that succeeds, it compares
// the promises of setFlag with the model, at that instant.
func (f *flagFleet) set(host int) (confirmations int, err error) {
	f.mu.Lock()
	f.flags++
	key := fmt.Sprint(flagPrefix, f.flags)
	f.mu.Unlock()
	writer := f.pod(host)
	if writer == nil || writer.ctx.Err() != nil {
		return 0, errors.New("the host is down")
	}
	ctx, cancel := context.WithTimeout(writer.ctx, flagTimeout)
	defer cancel()
	before := writer.node.Members()
	confirmed, err := f.setter(ctx, writer.node, key, []byte("on"))
	if err != nil || writer.ctx.Err() != nil {
		return len(confirmed), errors.Join(err, writer.ctx.Err())
	}

	holders := map[string]bool{} // the hosts whose instance has the flag, or had it when it ended
	var lacking []string         // the instances in service that do not
	for _, p := range f.allPods() {
		if p.checkFresh != nil && p.has(key) {
			holders[p.host.String()] = true
		} else if p.isRunningInstance() && p.served.Load() && !p.stopping.Load() {
			lacking = append(lacking, p.host.String())
		}
	}
	if len(holders) <= len(lacking) {
		f.s.Errorf("n%d reported success for %s, but only a minority has it: %v, and not %v", host, key, holders, lacking)
	}
	for _, m := range writer.node.Members() { // a member that has not changed since the call began has been in service throughout
		if !m.Draining && slices.Contains(before, m) && slices.Contains(lacking, m.Name) {
			f.s.Errorf("n%d reported success for %s, but the living member %s does not have it", host, key, m.Name)
		}
	}
	for m := range confirmed {
		if !holders[m.Name] {
			f.s.Errorf("n%d reported that %s has confirmed %s, but it does not have it", host, m.Name, key)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.confirmed = append(f.confirmed, confirmedFlag{key, f.s.Now()})
	return len(confirmed), nil
}

// checkReaders compares the promise of checkFresh with the model. A flag that no running instance has is lost, because the
// pods persist nothing.
func (f *flagFleet) checkReaders() {
	pods := slices.DeleteFunc(f.allPods(), func(p *flagPod) bool { return !p.isRunningInstance() })
	f.mu.Lock()
	confirmed := slices.Clone(f.confirmed)
	f.mu.Unlock()
	for _, p := range pods {
		if p.checkFresh() != nil {
			continue
		}
		p.served.Store(true)
		for _, c := range confirmed {
			age := f.s.Now() - c.at
			if age >= staleWindow && !p.has(c.key) && slices.ContainsFunc(pods, func(p *flagPod) bool { return p.has(c.key) }) {
				f.s.Fatalf("%v passes the reader's check without %s, which was confirmed %v ago", p.host, c.key, age)
			}
		}
	}
}

// wantSuccess sets a flag on a host, and expects the given number of confirmations.
func (f *flagFleet) wantSuccess(host, want int) {
	f.s.Helper()
	if got, err := f.set(host); got != want || err != nil {
		f.s.Errorf("setFlag on n%d = %d confirmations, %v, want %d, nil", host, got, err, want)
	}
}

// wantTimeout sets a flag on a host, and expects a timeout whose message contains the given texts.
func (f *flagFleet) wantTimeout(host int, texts ...string) {
	f.s.Helper()
	_, err := f.set(host)
	if !errors.Is(err, context.DeadlineExceeded) ||
		slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(err.Error(), text) }) {
		f.s.Errorf("setFlag on n%d = %v, want a timeout with %q", host, err, texts)
	}
}

// TestFlagsUnderFaults sets flags on random hosts while the fleet grows and shrinks, during faults that can outlast failure
// detection. Afterward, the fleet must work at every size without an operator.
func TestFlagsUnderFaults(t *testing.T) {
	gossiptest.RunSeeds(t, recipeSeeds(), func(s *gossiptest.Sim) {
		const instances, period = 5, 60 * time.Second
		f := newFlagFleet(s, instances, s.Rand().IntN(2))
		s.Chaos(fault.Chaos{Profile: fault.Realistic, Count: 1 + s.Rand().IntN(8), From: s.Now(), Within: period, Max: 30 * time.Second})

		var wg sync.WaitGroup
		var changing [instances]atomic.Bool
		wanted, target := s.Rand().Perm(instances), instances // the first size hosts of wanted should run
		for size, end := instances, s.Now()+period; s.Now() < end; {
			s.RunFor(time.Duration(1+s.Rand().IntN(200)) * time.Millisecond)
			f.checkReaders()
			switch n := s.Rand().IntN(100); {
			case n < 6:
				host, size := wanted[s.Rand().IntN(size)], size
				wg.Go(func() {
					n, err := f.set(host)
					s.Sometimes("a single instance confirms a flag", err == nil && n == 1 || testing.Short())
					s.Sometimes("a flag is confirmed without some instances", err == nil && n < size || testing.Short())
					s.Sometimes("a flag is not confirmed", errors.Is(err, context.DeadlineExceeded) || testing.Short())
				})
			case n < 8 && size == target:
				target = 1 + s.Rand().IntN(instances)
			case n < 20 && size > target:
				size--
				i := s.Rand().IntN(size + 1)
				wanted[i], wanted[size] = wanted[size], wanted[i]
				if host := wanted[size]; s.Rand().IntN(5) == 0 {
					f.Crash(host)
				} else {
					changing[host].Store(true)
					wg.Go(func() { f.shutDown(host); changing[host].Store(false) })
				}
			case n < 20 && size < target && !changing[wanted[size]].Load():
				f.Start(wanted[size])
				size++
			}
		}
		s.Quiet()
		s.RunFor(flagTimeout)
		wg.Wait()

		for host := range instances {
			f.Start(host)
		}
		f.awaitService()
		s.RunFor(flagTimeout) // until no instance lists another as failed
		for size := instances; size > 0; size-- {
			f.wantSuccess(wanted[0], size)
			f.checkReaders()
			if size > 1 {
				f.shutDown(wanted[size-1])
			}
		}
	})
}
