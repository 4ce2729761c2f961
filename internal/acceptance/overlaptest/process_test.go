package overlaptest

import (
	"context"
	"errors"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// settings describe a process. A zero duration or limit selects the node's default.
type settings struct {
	release release
	cluster string
	name    string // without a name, a node takes its address for one, and keeps its ID in the store
	keepsID bool

	skew          time.Duration // how far the wall clock is ahead
	ping          time.Duration // Timers.Ping and Timers.Resolve; see world.launch for the default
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

// A process is one run of a node. Its methods are safe for concurrent use.
type process struct {
	world    *world
	addr     string
	seed     uint64
	net      *memnet.Network
	endpoint transport.Addr

	life context.Context // is done once the process can neither reach the database nor another node
	die  context.CancelFunc

	started  chan struct{} // closed when Start has returned, after which node and startErr may be read
	node     node          // nil if Start has failed
	startErr error

	ended    chan struct{} // closed when the node has stopped, after which closeErr may be read
	closeErr error

	mu          sync.Mutex // guards the following fields
	injector    injector
	pausedUntil time.Time
	troubledAt  time.Time // see noteTrouble
	log         []string  // the warnings and errors of the node
	keys        int       // the number of keys that newKey has returned
	queued      []change  // the writes that the next successful WaitStored or stop confirms
}

// launch starts a process in the background. The address must be new in the world.
func (w *world) launch(addr string, s settings) *process {
	p := &process{
		world:    w,
		addr:     addr,
		seed:     w.seed<<8 + uint64(len(w.processes)) + 1,
		net:      w.net,
		started:  make(chan struct{}),
		ended:    make(chan struct{}),
		injector: s.injector,
	}
	p.life, p.die = context.WithCancel(context.Background())
	w.processes = append(w.processes, p)

	cfg := nodeConfig{settings: s, seed: p.seed, store: connection{p}, clock: p.clock(s.skew), logger: p.logger()}
	if w.net != nil {
		cfg.resolvers = []resolver.Resolver{w.net.Resolver()}
	} else {
		p.net = memnet.New(nil, nil)
		if cfg.ping == 0 {
			cfg.ping = time.Minute // saves CPU time in a node that has nobody to ping
		}
	}
	cfg.transport = p.net.Listen(addr)
	p.endpoint = cfg.transport.Addr()

	w.tracef("%s: starts (%v), with a skew of %v", addr, s.release, s.skew)
	w.tasks.Go(func() { p.run(cfg) })
	return p
}

// tryStart starts a process, and returns the error of Start.
func (w *world) tryStart(addr string, s settings) (*process, error) {
	p := w.launch(addr, s)
	<-p.started
	return p, p.startErr
}

// start starts a process, and ends the test if that fails. It lets the first writes of the node finish.
func (w *world) start(addr string, s settings) *process {
	w.t.Helper()
	p, err := w.tryStart(addr, s)
	w.must(err)
	time.Sleep(100 * time.Millisecond)
	return p
}

// run is the main function of the process.
func (p *process) run(cfg nodeConfig) {
	defer close(p.ended)
	ctx, cancel := context.WithTimeout(p.life, time.Hour)
	defer cancel()
	p.node, p.startErr = cfg.release.starter()(ctx, cfg)
	p.world.tracef("%s: Start = %v", p.addr, p.startErr)
	close(p.started)
	if p.startErr != nil {
		return
	}
	select {
	case <-p.node.Done():
	case <-p.life.Done():
	}
	p.closeErr = p.node.Close()
	p.world.tracef("%s: Close = %v", p.addr, p.closeErr)
}

// randomFor returns random numbers that depend only on the process, the time and the purpose. A source that the goroutines
// of a node shared would give them its numbers in the order in which they happen to be scheduled.
func (p *process) randomFor(purpose string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(purpose))
	return rand.New(rand.NewPCG(h.Sum64()^p.seed, uint64(time.Now().UnixNano())))
}

// clock returns the clock of the node. Its timers wait for a pause to end. They also fire up to a microsecond late, because
// the scheduler would decide the order of two timers that are due at the same instant.
func (p *process) clock(skew time.Duration) clock.Clock {
	now := func() time.Time { return time.Now().Add(skew) }
	return clock.From(now, func(d time.Duration, f func()) *time.Timer {
		return time.AfterFunc(d, func() {
			time.Sleep(upTo(p.randomFor("timer"), time.Microsecond))
			p.awaitResume()
			f()
		})
	})
}

// logger returns a logger that records the node's warnings and errors in p.log, and in the trace.
func (p *process) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(logWriter{p}, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// A logWriter receives the lines of a node's log.
type logWriter struct{ p *process }

func (l logWriter) Write(b []byte) (int, error) {
	_, line, _ := strings.Cut(strings.TrimSpace(string(b)), " ") // removes the time
	l.p.world.tracef("%s: %.400s", l.p.addr, line)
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

// pause holds back the node's timers and its calls of the store for d. It does not affect the node's links.
func (p *process) pause(d time.Duration) {
	p.world.tracef("%s: pauses for %v", p.addr, d)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pausedUntil = time.Now().Add(d)
}

// awaitResume waits until the process is not paused, or is dead.
func (p *process) awaitResume() {
	p.mu.Lock()
	remaining := time.Until(p.pausedUntil)
	p.mu.Unlock()
	if remaining > 0 {
		sleep(p.life, remaining+upTo(p.randomFor("resume"), time.Millisecond))
	}
}

func (p *process) isDead() bool { return p.life.Err() != nil }

// isRunning reports whether the node has started, and has neither stopped nor crashed.
func (p *process) isRunning() bool {
	return nodetest.IsClosed(p.started) && p.startErr == nil && !p.isDead() && !nodetest.IsClosed(p.node.Done())
}

// crash cuts the process off from the database and the network immediately. Its node then stops in the background.
func (p *process) crash() {
	if !p.isDead() {
		p.world.tracef("%s: is gone", p.addr)
		p.net.Crash(p.endpoint)
		p.die()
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
	p.world.tracef("%s: stops", p.addr)
	return p.confirmQueued(f)
}

// within calls f with a context that ends after d.
func within(d time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return f(ctx)
}

// sleep waits for d, and reports false if ctx is done first.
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
