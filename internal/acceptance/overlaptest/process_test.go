package overlaptest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	simfault "github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
)

// settings describe a process. A zero duration or limit selects the node's default.
type settings struct {
	release release
	cluster string
	name    string // without a name, a node takes its address for one, and keeps its ID in the store
	keepsID bool

	skew          time.Duration // how far the wall clock is ahead
	ping          time.Duration // Timers.Ping and Timers.Resolve; see process.config for the default
	tombstoneTTL  time.Duration // also decides the interval between checkpoints
	maxInfos      int
	maxTombstones int
	maxBytes      int64
	maxValue      int
	persists      string // the prefix of the keys that the node persists, or "" for all

	injector injector // applies from the first call of the store; nil for no faults
}

// pod returns the settings that most processes have.
func pod() settings { return settings{cluster: "prod", name: "pod"} }

// of returns s for another release.
func (s settings) of(r release) settings {
	s.release = r
	return s
}

// with returns s with an injector.
func (s settings) with(i injector) settings {
	s.injector = i
	return s
}

// A process is one run of a node, and the application of one host. Its methods are safe for concurrent use.
type process struct {
	world    *world
	label    string // names the process in messages, and begins its keys
	settings settings
	db       *gossiptest.Database // nil if the node has no store
	topology topology
	index    int              // of its host
	host     *gossiptest.Host // is set with world.mu held, before launch returns

	started  chan struct{} // closed when Start has returned, after which node and startErr may be read
	node     node          // nil if Start has failed
	startErr error

	ended    chan struct{} // closed when the node has stopped, after which closeErr may be read
	closeErr error

	isDead atomic.Bool // whether the host has crashed

	mu          sync.Mutex // guards the following fields
	injector    injector
	pausedUntil time.Time
	troubledAt  time.Time // see noteTrouble
	log         []string  // the warnings and errors of the node
	keys        int       // the number of keys that newKey has returned
	queued      []change  // the writes that the next successful WaitStored or stop confirms
}

// launch starts a process on the world's database in the background.
func (w *world) launch(label string, s settings) *process {
	p := w.add(label, s, w.db, w.topology)
	w.processes = append(w.processes, p)
	return p
}

// add starts a process on a new host in the background.
func (w *world) add(label string, s settings, db *gossiptest.Database, top topology) *process {
	p := &process{
		world:    w,
		label:    label,
		settings: s,
		db:       db,
		topology: top,
		index:    w.hosts.Len(),
		started:  make(chan struct{}),
		ended:    make(chan struct{}),
		injector: s.injector,
	}
	w.mu.Lock()
	w.all = append(w.all, p)
	w.mu.Unlock()
	w.tracef("%s: starts on n%d (%v)", label, p.index, s.release)
	w.hosts.Add()
	return p
}

// boot returns the application of a new host.
func (w *world) boot(h *gossiptest.Host) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.all[h.Index()]
	p.host = h
	return p
}

// tryStart starts a process, and returns the error of Start.
func (w *world) tryStart(label string, s settings) (*process, error) {
	p := w.launch(label, s)
	<-p.started
	return p, p.startErr
}

// start starts a process, and ends the test if that fails. It lets the first writes of the node finish.
func (w *world) start(label string, s settings) *process {
	w.Helper()
	p, err := w.tryStart(label, s)
	w.must(err)
	w.RunFor(100 * time.Millisecond)
	return p
}

// Run implements gossiptest.App. The host stays up if its node stops, or fails to start.
func (p *process) Run(ctx context.Context) error {
	defer func() { <-ctx.Done() }()
	defer close(p.ended)
	if skew := p.settings.skew; skew != 0 {
		p.suffer(simfault.Fault{Kind: simfault.Clock, For: 1000 * 24 * time.Hour, Amount: skew.Seconds()})
		p.world.RunFor(0) // lets the fault begin
	}
	starting, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	p.node, p.startErr = p.settings.release.starter()(starting, p.config())
	p.world.tracef("%s: Start = %v", p.label, p.startErr)
	close(p.started)
	if p.startErr != nil {
		return nil
	}
	select {
	case <-p.node.Done():
	case <-ctx.Done():
	}
	p.closeErr = p.node.Close()
	p.world.tracef("%s: Close = %v", p.label, p.closeErr)
	return nil
}

// config returns the configuration of the node. It names each plugin of the host, because grapevine.Config.Host can take only
// the types of the working tree.
func (p *process) config() nodeConfig {
	h := p.host
	cfg := nodeConfig{settings: p.settings, seed: h.Config().Seed, transport: h.Transport(), clock: h.Clock(), logger: p.logger()}
	if p.db != nil {
		cfg.store = p.db.Connect(h, p.judge)
	}
	if p.topology != apart {
		cfg.resolvers = []resolver.Resolver{resolver.Func(p.world.resolve)}
		return cfg
	}
	cfg.transport = &gossipfake.Transport{Base: cfg.transport, DialFunc: new(gossipfake.Transport).Dial} // it must not reach its stored peers
	cfg.ping = cmp.Or(cfg.ping, time.Minute)                                                             // saves CPU time in a node that has nobody to ping
	return cfg
}

// logger returns a logger that records the node's warnings and errors in p.log, and in the trace.
func (p *process) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(logWriter{p}, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// A logWriter receives the lines of a node's log.
type logWriter struct{ p *process }

func (l logWriter) Write(b []byte) (int, error) {
	_, line, _ := strings.Cut(strings.TrimSpace(string(b)), " ") // removes the time
	l.p.world.tracef("%s: %.400s", l.p.label, line)
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	l.p.log = append(l.p.log, line)
	return len(b), nil
}

// logged returns the warnings and errors of the node that contain text.
func (p *process) logged(text string) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var found []string
	for _, line := range p.log {
		if strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return found
}

// inject sets the faults of the later calls of the store. Nil ends the faults.
func (p *process) inject(i injector) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.injector = i
}

func (p *process) currentInjector() injector {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.injector
}

// noteTrouble records that a fault of the store affects the process until the given time.
func (p *process) noteTrouble(until time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if until.After(p.troubledAt) {
		p.troubledAt = until
	}
}

// untroubledFor returns the time that has passed since both began and the last fault. It is negative during a stall.
func (p *process) untroubledFor(began time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(time.Since(began), time.Since(p.troubledAt))
}

// suffer makes f begin now on the host of the process.
func (p *process) suffer(f simfault.Fault) {
	f.At, f.Nodes = p.world.Now(), []int{p.index}
	p.world.Faults(f)
}

// pause freezes the process for d.
func (p *process) pause(d time.Duration) {
	p.suffer(simfault.Fault{Kind: simfault.Pause, For: d})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pausedUntil = time.Now().Add(d)
}

// awaitResume waits until the process is not paused.
func (p *process) awaitResume() {
	p.mu.Lock()
	remaining := time.Until(p.pausedUntil)
	p.mu.Unlock()
	if remaining > 0 && !p.isDead.Load() {
		p.world.RunFor(remaining)
	}
}

// hasEnded reports whether the node has crashed, stopped or failed to start.
func (p *process) hasEnded() bool { return p.isDead.Load() || nodetest.IsClosed(p.ended) }

// isRunning reports whether the node has started, and has neither stopped nor crashed.
func (p *process) isRunning() bool {
	return !p.isDead.Load() && nodetest.IsClosed(p.started) && p.startErr == nil && !nodetest.IsClosed(p.node.Done())
}

// crash crashes the host of the process for good.
func (p *process) crash() {
	if !p.isDead.Swap(true) {
		p.world.tracef("%s: is gone", p.label)
		p.world.hosts.Crash(p.index)
	}
}

// shutdown calls Shutdown with the grace period of a pod, and ends the process.
func (p *process) shutdown() error {
	return p.stop(func() error { return within(30*time.Second, p.node.Shutdown) })
}

// close calls Close, and ends the process.
func (p *process) close() error {
	return p.stop(func() error { return p.node.Close() })
}

// stop stops the node with f, and ends the process. A stop without an error confirms the queued writes.
func (p *process) stop(f func() error) error {
	defer p.crash()
	<-p.started
	p.awaitResume()
	if !p.isRunning() {
		return errors.New("the node is not running")
	}
	p.world.tracef("%s: stops", p.label)
	return p.confirmQueued(f)
}

// within calls f with a context that ends after d.
func within(d time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return f(ctx)
}

// sleep waits for d, and reports false if ctx is done first. Unlike Sim.RunFor, it needs a random d to be reproducible.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
