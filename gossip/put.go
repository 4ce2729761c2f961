package gossip

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// WriteOptions configure [Gossip.Put] and [Gossip.Delete]. A nil *WriteOptions is valid, and means a plain
// write that is acknowledged once this node has accepted it.
type WriteOptions struct {
	// TTL is the lifetime of the value, as for [Gossip.AddInfo]. Zero means no expiry. Delete ignores it.
	TTL time.Duration

	// Version makes the write a versioned one, as by [Gossip.AddInfoAt] or [Gossip.DeleteInfoAt].
	// The zero time means that the write replaces whatever the node holds.
	Version time.Time

	// Stored delays the acknowledgement until the write is in the Store of this node.
	// Config.KeepInfos must cover the key.
	Stored bool

	// Replicas delays the acknowledgement until this many directly linked peers hold the write, or a newer one
	// of the same key, in memory. Peers without a node ID, peers that have reached Limits.Infos, and peers
	// that do not speak protocol version 2 do not count. In a large cluster, a node may have as few as
	// four links.
	Replicas int
}

// Put writes a copy of val under key, as [Gossip.AddInfo] does, and waits until the write is acknowledged as
// opts specifies. Losing to a newer write of the key is not an error. Put waits for Run and for room in
// the queue of calls, but not for callbacks.
//
// Nothing was written if the error is one of the argument errors of AddInfo or AddInfoAt, wraps ErrLimit
// because the node holds Limits.Infos, or wraps ErrConfig because opts is invalid. After any other error, the
// write may still take effect: the error then wraps ErrTooFewPeers if too few peers are linked,
// context.Cause(ctx) if ctx has ended, or ErrStopped if Run has.
func (g *Gossip) Put(ctx context.Context, key string, val []byte, opts *WriteOptions) error {
	if opts == nil {
		opts = new(WriteOptions)
	}
	if err := g.acknowledge(ctx, newWrite(key, val, opts.TTL), opts); err != nil {
		return fmt.Errorf("put %s: %w", quoted(key), err)
	}
	return nil
}

// Delete deletes the info under key, as [Gossip.DeleteInfo] does, and waits until the deletion is
// acknowledged as opts specifies. The errors are those of [Gossip.Put].
func (g *Gossip) Delete(ctx context.Context, key string, opts *WriteOptions) error {
	if opts == nil {
		opts = new(WriteOptions)
	}
	if err := g.acknowledge(ctx, &command{Command: core.Command{Op: core.OpDelete, Key: key}}, opts); err != nil {
		return fmt.Errorf("delete %s: %w", quoted(key), err)
	}
	return nil
}

// acknowledge submits c, and waits for its acknowledgements.
func (g *Gossip) acknowledge(ctx context.Context, c *command, opts *WriteOptions) (err error) {
	key := c.Key
	c.reply = make(chan response, 1)
	switch {
	case opts.Replicas < 0:
		return fmt.Errorf("%w: negative Replicas %d", ErrConfig, opts.Replicas)
	case opts.Stored && (!hasAnyPrefix(key, g.cfg.KeepInfos) || syskeys.IsReserved(key)):
		return fmt.Errorf("%w: Stored is set, but KeepInfos does not cover the key", ErrConfig)
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	submit := func() error {
		if opts.Version.IsZero() {
			return g.submit(c)
		}
		return g.submitVersion(c, opts.Version)
	}
	for err = submit(); errors.Is(err, ErrLimit); err = submit() { // the queue of calls is full
		if err := g.awaitProcessed(ctx); err != nil {
			return err
		}
	}
	if err == nil {
		err = g.awaitReply(ctx, c).err
	}
	if err == nil && opts.Stored {
		err = g.awaitStore(ctx, untilWritten)
	}
	if err == nil && opts.Replicas > 0 {
		err = g.awaitReplicas(ctx, key, opts.Replicas)
	}
	return err
}

// awaitReplicas waits until n peers hold what the node holds under key.
func (g *Gossip) awaitReplicas(ctx context.Context, key string, n int) error {
	c := &command{Command: core.Command{Op: core.OpReplicate, Key: key, Replicas: n}, reply: make(chan response, 1)}
	if err := g.enqueue(c); err != nil {
		return fmt.Errorf("wait for %d replicas: %w", n, err)
	}
	r := g.awaitReply(ctx, c)
	switch {
	case r.err == nil:
		return nil
	case errors.Is(r.err, ErrTooFewPeers):
		return fmt.Errorf("%w: want %d replicas, but only %d peers can confirm the write", r.err, n, r.peers)
	}
	cancel := &command{Command: core.Command{Op: core.OpCancel, Cancels: c.N}, reply: make(chan response, 1)}
	_ = g.enqueue(cancel) // it fails only if the node has stopped, which ends the wait too
	return fmt.Errorf("wait for %d replicas: %w", n, r.err)
}
