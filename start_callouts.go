package grapevine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// This file calls the application during Start and Close, such that a mistake there can neither crash nor hang them.

// setupGrace is how long Config.Setup may go on using the node after the context of Start is done.
const setupGrace = time.Second

// setUp calls c.Setup. If that outlasts ctx, setUp stops the node, because Setup may be waiting for the node by mistake.
func (n *Node) setUp(ctx context.Context, c *Config) error {
	if c.Setup == nil {
		return nil
	}
	node := hook.Of(n.Gossip)
	patient, cancel := withGrace(ctx, setupGrace, node.AfterFunc)
	defer cancel()
	abandoned := make(chan struct{})
	keep := context.AfterFunc(patient, func() {
		defer close(abandoned)
		node.Abandon()
	})
	defer keep()

	err := callout.CallForCaller("Config.Setup", func() error { return c.Setup(n) })
	if err != nil {
		err = fmt.Errorf("Config.Setup: %w", err)
	}
	if keep() {
		return err
	}
	<-abandoned
	if errors.Is(err, gossip.ErrStopped) {
		err = fmt.Errorf("%w; the node has not been started, so Setup must not wait for it", err)
	}
	return errors.Join(fmt.Errorf("%w during Config.Setup", context.Cause(ctx)), err)
}

// withGrace returns a context that ends with the cause of ctx, but later by the given time, which afterFunc measures.
func withGrace(ctx context.Context, grace time.Duration, afterFunc func(time.Duration, func()) func() bool) (context.Context, func()) {
	patient, cancel := context.WithCancelCause(context.Background())
	stop := context.AfterFunc(ctx, func() {
		stopTimer := afterFunc(grace, func() { cancel(context.Cause(ctx)) })
		context.AfterFunc(patient, func() { stopTimer() })
	})
	return patient, func() {
		stop()
		cancel(nil)
	}
}

// await calls f, which uses a plugin or the directory, and gives up when ctx is done; see callout.Await. A simulator must know all
// goroutines, and reports a stuck one itself.
func (n *Node) await(ctx context.Context, what string, f func() error, undo func()) error {
	if n.isScheduled {
		return callout.Call(what, f)
	}
	return callout.Await(ctx, what, f, undo)
}

// acquire is like await, but lets f finish for as long after the end of ctx as Close waits for a stuck call. Otherwise a Start
// that fails could leave a healthy directory locked.
func (n *Node) acquire(ctx context.Context, what string, f func() error, undo func()) error {
	patient, cancel := withGrace(ctx, defaultStopTimeout, func(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop })
	defer cancel()
	return n.await(patient, what, f, undo)
}

// logTimeout is how long Start waits for the Logger to take a warning.
const logTimeout = time.Second

// log calls f, which uses logger, unless logger is nil. The running node reports a Logger that panics or blocks.
func (n *Node) log(logger *slog.Logger, f func()) {
	if logger != nil {
		ctx, cancel := context.WithTimeout(context.Background(), logTimeout)
		defer cancel()
		_ = n.await(ctx, "Config.Logger", func() error { f(); return nil }, nil)
	}
}
