package gossip

import (
	"context"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// This file stops a node without the help of its event loop, which has either never run or has been ended by runtime.Goexit.

// errLoopExited is the result of a Run that has not returned. The loop calls no other application code than the Clock.
var errLoopExited = callout.Exited("a method of Config.Clock")

// releaseCallers marks the node as stopped, so that calls fail instead of waiting forever for the event loop.
func (g *Gossip) releaseCallers() {
	g.ran.Store(true)
	g.markStopped()
	g.commands.close()
	g.inbox.close()
	g.closeKilled.Do(func() { close(g.killed) })
}

// markStopped ends the watches and the waits for a state of the node.
func (g *Gossip) markStopped() {
	g.stopping.Store(true)
	g.stalls.Close()
	g.closeStopped.Do(func() { close(g.stopped) })
}

func (g *Gossip) markDone() { g.closeDone.Do(func() { close(g.done) }) }

// abandon implements hook.Node.Abandon.
func (g *Gossip) abandon() {
	if g.ran.Swap(true) {
		return
	}
	defer g.markDone()
	g.releaseCallers()
	g.callPort.Stop()
	if g.sched == nil { // a simulation waits for all goroutines itself
		g.awaitGoroutines()
	}
}

// halt releases what the node holds after the goroutine of Run has ended early, as it does if the Clock is a mock that gets an
// unexpected call. The state of l, which may be nil, can be inconsistent, so halt persists nothing. It runs on a new goroutine,
// and uses real time.
func halt(g *Gossip, l *loop) {
	defer g.markDone()
	g.markStopped()
	// Each step has its own goroutine, because the Clock may end that too.
	spawn := func(name string, f func()) {
		g.goroutines.Go(nil, name, func() { _ = callout.Guard(func() error { f(); return nil }) })
	}
	spawn("release the callers", g.releaseCallers)
	spawn("close the transport", func() { _ = g.cfg.Transport.Close() })
	if g.cfg.Logger != nil {
		spawn("Logger", func() {
			g.cfg.Logger.Error("node stopped because of an error", nodelog.SelfKey, uint64(g.self()), "err", errLoopExited)
		})
	}
	spawn("stop the calls", g.callPort.Stop)
	if l != nil {
		spawn("close the links", func() {
			for _, k := range l.links.open {
				k.abandon()
			}
			l.jobs.StopTimers()
		})
	}
	g.awaitGoroutines()
}

// abandon ends the goroutines of k, which the loop will not serve again.
func (k *link) abandon() {
	k.stopTimer = nil // StopTimers does that later, after all links are done
	k.release()
	select {
	case <-k.credit: // the reader may be waiting for the loop to take a frame
	default:
	}
}

// awaitGoroutines waits for the goroutines of the node, for up to Timers.Shutdown of real time.
func (g *Gossip) awaitGoroutines() {
	ctx, cancel := context.WithTimeout(context.Background(), g.cfg.Timers.Shutdown)
	defer cancel()
	g.goroutines.Wait(ctx.Done())
}
