package defaultstest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/transport"
)

// A process is one call of Start, and the node that it returns.
type process struct {
	address string
	seeds   []string
	began   time.Time
	cancel  context.CancelFunc // interrupts Start
	started chan struct{}      // closed when Start has returned

	// The world's mutex guards the remaining fields. A time is zero until its event has happened.
	node                      *grapevine.Node // nil unless Start has succeeded
	running, stopping, exited time.Time
	hasCrashed                bool
	closeErr                  error
	met                       map[string]bool // the addresses of the other nodes that it has listed as members
	held                      []*write        // the writes that the node showed when it stopped
}

func (p *process) isStarting() bool { return p.node == nil && p.exited.IsZero() }
func (p *process) isRunning() bool  { return p.node != nil && p.stopping.IsZero() }

func (p *process) isUnready() bool {
	return p.isStarting() || p.isRunning() && p.node.CheckReady() != nil
}

// shows reports whether the node reflects the write. The API does not show tombstones, so a node that has never had a
// key also reflects its deletion.
func (p *process) shows(wr *write) bool {
	_, err := p.node.GetInfo(wr.key)
	return (err != nil) == wr.isDelete
}

// A write is a Put or Delete that has returned nil. A key is put once, and deleted at most once.
type write struct {
	key          string
	isDelete     bool
	isSuperseded bool // a Delete of the key has been called
}

// A world is a network with its processes, and a record of what they did. It is safe for concurrent use.
type world struct {
	net      *memnet.Network
	hasHosts bool // each node has a machine of its own
	began    time.Time
	tasks    sync.WaitGroup // the calls of Start, the watches of members, and the faults that have yet to end

	mu        sync.Mutex // guards the remaining fields
	processes []*process
	writes    []*write
	keys      int
	cuts      map[*[]string]bool // the sets of addresses that are cut off from all others
	healed    time.Time          // when the last cut ends
	hadFault  bool
	failures  []string

	stepsMu sync.Mutex // guards steps
	steps   []string
}

func newWorld(latency time.Duration, hasHosts bool) *world {
	return &world{net: memnet.New(nil, &memnet.Options{Latency: latency}), hasHosts: hasHosts, began: time.Now(), cuts: map[*[]string]bool{}}
}

func addr(name string) transport.Addr { return transport.MakeAddr("mem", name) }

// A hostTransport renames the network, because a node takes the addresses of "mem" for those of its own machine.
type hostTransport struct{ transport.Transport }

func (t hostTransport) Addr() transport.Addr {
	return transport.MakeAddr("lan", t.Transport.Addr().String())
}

func (t hostTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	return t.Transport.Dial(ctx, addr(to.String()))
}

func (w *world) logf(format string, args ...any) {
	w.stepsMu.Lock()
	defer w.stepsMu.Unlock()
	w.steps = append(w.steps, fmt.Sprintf("%9.3fs ", time.Since(w.began).Seconds())+fmt.Sprintf(format, args...))
}

// Write adds a log record to the steps.
func (w *world) Write(record []byte) (int, error) {
	w.logf("    %s", strings.TrimSpace(string(record)))
	return len(record), nil
}

// failf records a broken promise. The caller holds mu.
func (w *world) failf(format string, args ...any) {
	w.failures = append(w.failures, fmt.Sprintf(format, args...))
}

// report returns the broken promises and the steps. No process may be starting or stopping.
func (w *world) report() string {
	return strings.Join(w.failures, "; ") + "\n" + strings.Join(w.steps, "\n")
}

// where returns the processes that satisfy f. The caller holds mu.
func (w *world) where(f func(*process) bool) []*process {
	return slices.DeleteFunc(slices.Clone(w.processes), func(p *process) bool { return !f(p) })
}

func (w *world) running() []*process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.where((*process).isRunning)
}

// start calls Start in the background. As in the README, its context has no deadline.
func (w *world) start(address string, seeds []string) *process {
	ctx, cancel := context.WithCancel(context.Background())
	p := &process{address: address, seeds: seeds, began: time.Now(), cancel: cancel, started: make(chan struct{}), met: map[string]bool{}}
	cfg := grapevine.Config{Cluster: "demo", Transport: w.net.Listen(address)}
	if w.hasHosts {
		cfg.Transport = hostTransport{cfg.Transport}
	}
	for _, seed := range seeds {
		cfg.Seeds = append(cfg.Seeds, cfg.Transport.Addr().Network()+":"+seed)
	}
	w.logf("%s starts with the seeds %v", address, seeds)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.processes = append(w.processes, p)
	w.tasks.Go(func() {
		defer close(p.started)
		node, err := grapevine.Start(ctx, cfg)
		w.mu.Lock()
		defer w.mu.Unlock()
		if err != nil {
			p.exited = time.Now()
			if ctx.Err() == nil {
				w.failf("Start of %s failed: %v", address, err)
			}
			return
		}
		p.node, p.running = node, time.Now()
		w.logf("%s runs, and has %v", address, keysOf(p))
		w.checkStart(p)
		changes := node.WatchMembers(ctx)
		w.tasks.Go(func() {
			for e := range changes {
				w.mu.Lock()
				if e.Member.Address != address {
					p.met[e.Member.Address] = true
				}
				w.mu.Unlock()
			}
		})
	})
	return p
}

func keysOf(p *process) []string { return slices.Sorted(maps.Keys(maps.Collect(p.node.Infos("k")))) }

// await reports whether Start has succeeded. It gives up once the network has been whole for two minutes.
func (w *world) await(p *process) bool {
	const patience = 2 * time.Minute
	for wait := patience; wait > 0; {
		select {
		case <-p.started:
			return p.node != nil
		case <-time.After(wait):
		}
		w.mu.Lock()
		wait = time.Until(w.healed.Add(patience))
		w.mu.Unlock()
	}
	return false
}

// An ending is a way in which a process ends.
type ending int

const (
	byClose ending = iota
	byKill
	byPowerLoss
)

// stop ends a running process, and returns once its address is free.
func (w *world) stop(p *process, how ending) {
	w.mu.Lock()
	p.stopping, p.hasCrashed = time.Now(), how != byClose
	w.hadFault = w.hadFault || p.hasCrashed
	w.logf("%s %s, and has %v", p.address, [...]string{"closes", "is killed", "loses power"}[how], keysOf(p))
	switch how {
	case byKill:
		w.net.Crash(addr(p.address))
	case byPowerLoss:
		w.net.Silence(addr(p.address))
	}
	known := slices.Clone(w.writes)
	w.mu.Unlock()

	err := p.node.Close()

	w.mu.Lock()
	defer w.mu.Unlock()
	p.exited = p.stopping
	if !p.hasCrashed {
		p.exited, p.closeErr, known = time.Now(), err, slices.Clone(w.writes)
		w.logf("%s has closed with %v: %v", p.address, keysOf(p), err)
	}
	// A stopped node still answers reads, so this includes what it has received during Close.
	p.held = slices.DeleteFunc(known, func(wr *write) bool { return !p.shows(wr) })
}

// write puts a new key on a running process, or deletes the first key that the process has.
func (w *world) write(p *process, isDelete bool) {
	w.mu.Lock()
	w.keys++
	wr := &write{key: fmt.Sprint("k", w.keys)}
	if isDelete {
		i := slices.IndexFunc(w.writes, func(old *write) bool { return !old.isDelete && !old.isSuperseded && p.shows(old) })
		if i >= 0 {
			w.writes[i].isSuperseded = true
			wr = &write{key: w.writes[i].key, isDelete: true}
		}
	}
	w.mu.Unlock()

	var err error
	if wr.isDelete {
		err = p.node.Delete(context.Background(), wr.key, nil)
	} else {
		err = p.node.Put(context.Background(), wr.key, []byte("hello"), nil)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.logf("%s accepts %v: %v", p.address, wr, err)
	if err != nil {
		w.failf("%s refused %v: %v", p.address, wr, err)
		return
	}
	w.writes = append(w.writes, wr)
}

func (wr *write) String() string {
	if wr.isDelete {
		return "the deletion of " + wr.key
	}
	return wr.key
}

// cut separates the addresses from all others for d. Cuts may overlap.
func (w *world) cut(d time.Duration, side ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logf("%v is cut off for %v", side, d)
	w.hadFault, w.cuts[&side] = true, true
	if end := time.Now().Add(d); end.After(w.healed) {
		w.healed = end
	}
	w.applyCuts()
	w.tasks.Go(func() {
		time.Sleep(d)
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.cuts, &side)
		w.applyCuts()
	})
}

// applyCuts groups the addresses that are on the same side of every cut. The caller holds mu.
func (w *world) applyCuts() {
	sides := map[string]string{}
	for side := range w.cuts {
		for _, address := range *side {
			sides[address] += fmt.Sprintf("%p ", side)
		}
	}
	groups := map[string][]transport.Addr{}
	for address, key := range sides {
		groups[key] = append(groups[key], addr(address))
	}
	w.net.Partition(slices.Collect(maps.Values(groups))...)
}
