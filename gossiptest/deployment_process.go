package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// ErrStarting is wrapped by the error of [Process.Wait] if the process is still starting.
var ErrStarting = errors.New("still starting")

// A Process is a program that [Deployment.Launch] or [Deployment.Start] has started, and whose application has the type A. Its
// methods may be called from any goroutine of the test. If an injected fault has restarted the process, they concern the latest start.
type Process[A App] struct {
	deployment *Deployment
	i          int // the index of its machine in Deployment.hosts
	address    string
	start      func(context.Context, *Host) (A, error)
	life       atomic.Pointer[life[A]] // nil if the machine has crashed before it could call start
}

// A life is one call of Process.start. Its results are set before the run is noted as booted.
type life[A App] struct {
	host *Host
	app  A
	err  error
}

// boot returns the main function of the process for one run of its machine.
func (p *Process[A]) boot(h *Host) program {
	l := &life[A]{host: h}
	p.life.Store(l)
	return func(ctx context.Context) error {
		defer h.run.Exit()
		l.app, l.err = p.start(ctx, h)
		h.run.NoteBooted()
		if l.err != nil {
			return l.err
		}
		return l.app.Run(ctx)
	}
}

// Wait lets virtual time pass until the function that starts the process has returned, and returns its results. Later calls return
// the same results, even after the process has ended.
//
// If the timeout passes first, the error wraps [ErrStarting], and says what the node is waiting for. The process then goes on.
// Wait returns another error if the process has crashed while it was starting.
func (p *Process[A]) Wait(timeout time.Duration) (app A, err error) {
	l := p.life.Load()
	if l == nil {
		return app, p.crashError()
	}
	switch hasBooted, isDead := l.host.run.AwaitBoot(timeout); {
	case hasBooted:
		return l.app, l.err
	case isDead:
		return app, p.crashError()
	}
	if _, why := l.host.run.Startup(); why != nil {
		return app, fmt.Errorf("the process at %s is %w: %w", p.address, ErrStarting, why)
	}
	return app, fmt.Errorf("the process at %s is %w", p.address, ErrStarting)
}

func (p *Process[A]) crashError() error {
	return fmt.Errorf("the process at %s has crashed", p.address)
}

// Stop cancels the context of the process, even if it is still starting, and waits until it has exited. It returns the error of the
// start or of the application's Run method, also if the process had exited before. It returns an error if the process has crashed.
// Afterward the machine refuses connections.
func (p *Process[A]) Stop() error {
	if p.isLatest() {
		p.deployment.hosts.setStopped(p.i, true)
	}
	l := p.life.Load()
	if l == nil || l.host.run.Crashed() {
		return p.crashError()
	}
	l.host.run.End()
	err := l.host.run.Join()
	if l.host.run.Crashed() {
		return p.crashError()
	}
	return err
}

// Crash kills the process, as [Cluster.Crash] does. Afterward the machine refuses connections. Crash does not affect a later
// process at the same address.
func (p *Process[A]) Crash() {
	if p.isLatest() {
		p.deployment.hosts.Crash(p.i)
	}
}

func (p *Process[A]) isLatest() bool {
	d := p.deployment
	return d.latest(d.hosts.slot(p.i).index) == launcher(p)
}
