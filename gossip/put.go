package gossip

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// WriteOptions configures [Gossip.Put] and [Gossip.Delete]. With nil or zero options, the write never expires and
// is acknowledged as soon as this node has accepted it.
type WriteOptions struct {
	// TTL is the entry's time to live, as for [Gossip.AddInfo]. Zero means that the entry never expires. Delete
	// ignores TTL.
	TTL time.Duration

	// Version, if not zero, makes this a versioned write, as with [Gossip.AddInfoAt] or [Gossip.DeleteInfoAt]. If
	// Version is zero, the write replaces whatever the node holds.
	Version time.Time

	// Stored delays the acknowledgment until the write has been persisted in this node's Store. The key must match
	// a prefix in [Config.KeepInfos].
	Stored bool

	// Replicas delays the acknowledgment until this many directly linked peers have the write, or a newer write to
	// the same key, in memory. A peer does not count if it has no node ID, is missing entries for lack of room, or does not
	// support protocol version 2. Keep Replicas small, because even in a large cluster a node may have as few as
	// four links.
	Replicas int

	// Ephemeral ties the entry to this run of the node. The node refreshes the entry three times per TTL, and
	// deletes it when it leaves or stops. If the node crashes or is cut off, the entry expires on the other nodes
	// after the TTL, and returns when the node is reachable again. TTL defaults to 30 seconds and must be at least
	// 100 ms, and Version must be zero. The entry may use the reserve of a full cluster; see [Limits.Bytes].
	//
	// Only this node can end the entry, by deleting the key or writing it without Ephemeral. If another node deletes
	// the entry, this node restores it within a second; if another node overwrites it, at the next refresh. Delete
	// ignores Ephemeral.
	Ephemeral bool

	// SkipUnchanged skips the write if the node still holds the entry that this process last wrote, with the same
	// value, TTL and Ephemeral setting, and less than a third of the TTL has elapsed. An entry that has expired, been
	// deleted or been replaced is written again. A skipped write still waits for Stored and Replicas.
	//
	// Use it for keys with one writer: a skipped write gets no new timestamp, so it does not override another node's
	// write that is still in flight. Delete and versioned writes ignore SkipUnchanged.
	SkipUnchanged bool
}

// Put writes a copy of val under key, as [Gossip.AddInfo] does, and waits for the acknowledgment that opts
// requests. It is not an error if the write loses to a newer write of the same key. Put blocks until the node is
// running, its command queue has space and [Limits.WriteRate] allows the write, but does not wait for callbacks.
//
// Nothing was written if the error is one of the validation errors of AddInfo or AddInfoAt, wraps [ErrLimit]
// because of [Limits.Infos] or a byte limit (see [LimitError]), or wraps [ErrConfig] because opts is invalid. After
// any other error, the write may still take effect. Such an error wraps [ErrTooFewPeers] if the node has too few
// peers, context.Cause(ctx) if ctx is done, or [ErrStopped] if the node has stopped.
func (g *Gossip) Put(ctx context.Context, key string, val []byte, opts *WriteOptions) error {
	if opts == nil {
		opts = new(WriteOptions)
	}
	c := newWrite(key, val, opts.TTL)
	c.mode = writeMode{ephemeral: opts.Ephemeral, skipUnchanged: opts.SkipUnchanged}
	if err := g.acknowledge(ctx, c, opts); err != nil {
		return fmt.Errorf("put %s: %w", quoted(key), err)
	}
	return nil
}

// Delete deletes key, as [Gossip.DeleteInfo] does, and waits for the acknowledgment that opts requests. It returns
// the same errors as [Gossip.Put].
func (g *Gossip) Delete(ctx context.Context, key string, opts *WriteOptions) error {
	if opts == nil {
		opts = new(WriteOptions)
	}
	if err := g.acknowledge(ctx, &command{Command: core.Command{Op: core.OpDelete, Key: key}}, opts); err != nil {
		return fmt.Errorf("delete %s: %w", quoted(key), err)
	}
	return nil
}

// acknowledge submits the write c, and waits until it has been accepted, persisted and replicated as opts requires.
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
	if err = g.submitWaiting(ctx, submit); err == nil && !c.skipped {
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

// awaitReplicas waits until n peers confirm that they have this node's current version of key.
func (g *Gossip) awaitReplicas(ctx context.Context, key string, n int) error {
	c := &command{Command: core.Command{Op: core.OpReplicate, Key: key, Replicas: n}, reply: make(chan response, 1)}
	if err := g.enqueue(c); err != nil {
		return fmt.Errorf("wait for replicas (want %d): %w", n, err)
	}
	r := g.awaitReply(ctx, c)
	switch {
	case r.err == nil:
		return nil
	case errors.Is(r.err, ErrTooFewPeers):
		return fmt.Errorf("%w: %d of the requested %d can confirm the write", r.err, r.peers, n)
	}
	cancel := &command{Command: core.Command{Op: core.OpCancel, Cancels: c.N}, reply: make(chan response, 1)}
	_ = g.enqueue(cancel) // fails only if the node has stopped, when there is nothing to cancel
	return fmt.Errorf("wait for replicas (want %d): %w", n, r.err)
}
