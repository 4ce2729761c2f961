package gossip

import (
	"context"
	"fmt"

	"github.com/grapevine-go/grapevine/internal/core"
)

// stages implements hook.Stages, which documents its methods.
type stages struct{ g *Gossip }

func (st stages) IsConnected() bool {
	s := st.g.snapshot.Load()
	return s.running && s.incarnation != 0 && !st.g.commands.left.Load() && !st.g.Status().Partitioned
}

func (st stages) IsCaughtUp() bool {
	s := st.g.snapshot.Load()
	return s.running && s.caughtUp
}

func (st stages) WaitCaughtUp(ctx context.Context) error {
	g := st.g
	if !isClosed(g.caughtUp) {
		c := &command{Op: core.OpCatchUp, reply: make(chan response, 1)}
		_ = g.enqueue(c) // prompts the core to check now; if this fails, the core checks later anyway
	}
	return g.waitUntil(ctx, g.caughtUp, "the node has caught up")
}

func (st stages) WaitJoined(ctx context.Context) (joined bool, err error) {
	r := st.g.request(ctx, core.OpCatchUp, untilJoined)
	if r.err == nil {
		r.err = st.g.Sync(ctx)
	}
	if r.err != nil {
		return false, fmt.Errorf("wait until the node has joined: %w", r.err)
	}
	return r.peers > 0, nil
}

func (st stages) WaitReadyDespiteRefusals(ctx context.Context) error {
	return st.g.waitReady(ctx, untilReady, "")
}

func (st stages) WaitStarted(ctx context.Context, advice string, retriesStore bool) error {
	st.g.called.Store(true) // the goroutine that calls Run may not have been scheduled yet
	if retriesStore {
		return st.g.waitReady(ctx, untilReadyOrRefused, advice)
	}
	return st.g.waitReady(ctx, untilReadyOrFailed, advice)
}
