package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// WriteOptions configures [Gossip.Put] and [Gossip.Delete]. With nil or zero options, the write never expires and
// is acknowledged as soon as this node has accepted it. [Key.Put] also applies the key's options, such as its TTL.
type WriteOptions struct {
	// TTL is the entry's time to live, after which it expires on every node. Zero, or more than 100 years, means that
	// it never expires. The TTL counts from the call, however long the write is queued. For a write made before Start
	// or Run, it counts from when the node starts. Delete ignores TTL.
	TTL time.Duration

	// Version, if not zero, is the time when the application created this value. On every node, the write then replaces
	// only older entries, regardless of which node wrote them or the order in which they arrive. If two writes have the
	// same version, the higher node ID wins. The TTL counts from the version, and reads report it as [Info.Stamp].
	//
	// Put sends nothing if the node already has a newer entry, a newer tombstone, or the same version with the same
	// value. Any number of nodes can therefore load the same file and write its contents. A tombstone that is older
	// than [Timers.TombstoneTTL] at the time of the call does not block the write, so a deleted key can be restored
	// from a backup.
	//
	// A versioned Delete removes and blocks the versions up to and including its own. If the key already has a later
	// tombstone, of a deletion or an expired entry, the Delete renews that tombstone as if it had been made now. Repeating
	// a versioned write or deletion within an hour (a 24th of TombstoneTTL) changes nothing.
	//
	// Version must be between the years 1970 and 2262. A version more than [Timers.MaxSkew] in the future is counted in
	// [Stats.ClocksAhead]. A later write without a version still replaces it, but takes over its timestamp. Correct
	// versions then have no effect, which the node logs and counts in [Stats.VersionsBlocked]; see Repair.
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
	// Ephemeral suits a few keys that belong to this node. For users, connections and other keys that are numerous or
	// move between nodes, use [Gossip.Announce].
	//
	// Only this node can end the entry, by deleting the key or writing it without Ephemeral. If another node deletes
	// the entry, this node restores it within a second; if another node overwrites it, at the next refresh, with a
	// warning in the log. Delete ignores Ephemeral.
	//
	// When this node deletes the entry, the tombstone lasts only until the entry would have expired, so any number of
	// entries can come and go. Do not write the same key without Ephemeral on other nodes: if no connected node has
	// seen such a value, it can return after the tombstone is gone.
	Ephemeral bool

	// SkipUnchanged skips the write if the node still holds the entry that this process last wrote, with the same
	// value, TTL and Ephemeral setting, and less than a third of the TTL has elapsed. An entry that has expired, been
	// deleted or been replaced is written again. A skipped write still waits for Stored and Replicas.
	//
	// Use it for keys with one writer: a skipped write gets no new timestamp, so it does not override another node's
	// write that is still in flight. Delete and versioned writes ignore SkipUnchanged.
	SkipUnchanged bool

	// NoWait makes the call queue the write and return immediately. The call ignores its context and never
	// blocks, so it works before the node runs. It returns [ErrLimit] where it would otherwise wait for the command queue
	// or a limit. If the node refuses the write later, as it does at [Limits.Infos], it only logs the refusal, counts it
	// and reports it to the [Observer]. Stored and Replicas must not be set.
	//
	// Local reads see the write immediately, with its final timestamp, with two exceptions. A versioned write appears
	// once the node has processed it, because only then is it known to win. A write made before the node has read its
	// Store gets a later timestamp if it replaces a stored entry whose timestamp is in the future.
	NoWait bool

	// Repair lets a versioned Put replace an entry or tombstone whose timestamp is in the future by mistake, so that correct
	// versions take effect again. It requires Version, and cannot be combined with NoWait. Delete ignores Repair.
	//
	// If the key has such a timestamp, Put deletes the key, waits until all members have persisted the deletion, and then
	// writes the value. Readers find the key absent in the meantime. Any other key is written as without Repair. In both
	// cases, Put returns nil only when all members have received the result. Concurrent repairs share their waits.
	//
	// Put deletes the key only after a trial in which all members have responded fast enough for the deadline of ctx. Without
	// a deadline, it waits for at most 120 times [Timers.Ping] at each step, and then returns [ErrTooFewPeers], as it does if
	// a member fails and does not return. The error names the members that Put was waiting for, and says whether the key is
	// unchanged, deleted, or repaired on this node. Repeating the call is always safe. Put also fails if the key is written
	// without a version in the meantime.
	//
	// Put does not wait for nodes that had failed before the call, or that leave before or during it. Such a node keeps the
	// mistaken timestamp, and spreads it again when it returns. Members that run an earlier release may be unable to confirm.
	// Put then logs a warning, and gives the deletion at least five times Timers.Ping to reach them. If a member runs release 3
	// or earlier, Put leaves a key with such a timestamp unchanged, and returns ErrTooFewPeers.
	Repair bool
}

// Put sets key to a copy of val on every node, and replaces any existing value, regardless of which node wrote it. With
// nil options, the entry never expires, and Put returns once this node has accepted the write and local reads see it.
// It is not an error if the write loses to a newer write of the same key. When the node stops, it first hands its
// remaining writes to its peers, if it has any.
//
// Put blocks until the node is running, its command queue has space and [Limits.WriteRate] allows the write. It does
// not wait for callbacks or watches, so they may call it.
//
// Nothing was written, other than the deletion of [WriteOptions.Repair], if the error wraps:
//
//   - [ErrNoNodeID], [ErrBadKey] or [ErrTooLarge];
//   - [ErrConfig], if opts is invalid, as with a negative TTL;
//   - [ErrExpired], if the TTL has already elapsed since [WriteOptions.Version];
//   - [ErrLimit], if the node has reached [Limits.Infos], [Limits.Bytes] or [Limits.WriterBytes] (see [LimitError]), or,
//     with NoWait, [Limits.WriteRate], [Limits.Commands] or [Limits.CommandBytes];
//   - [ErrOtherCluster], if key is [KeyClusterID] and val is not this node's cluster ID.
//
// After any other error, the write may still take effect. Such an error wraps [ErrTooFewPeers] if the node has too few
// peers, context.Cause(ctx) if ctx is done, or [ErrStopped] if the node has left the cluster or stopped.
func (g *Gossip) Put(ctx context.Context, key string, val []byte, opts *WriteOptions) error {
	if opts == nil {
		opts = new(WriteOptions)
	}
	var err error
	if opts.Repair {
		err = g.repair(ctx, key, val, opts)
	} else {
		err = g.acknowledge(ctx, newPut(key, val, opts), opts)
	}
	if err != nil {
		return fmt.Errorf("put %s: %w", quoted(key), err)
	}
	return nil
}

// newPut returns the command for a call of Put.
func newPut(key string, val []byte, opts *WriteOptions) *command {
	c := newWrite(key, val, opts.TTL)
	c.mode = writeMode{ephemeral: opts.Ephemeral, skipUnchanged: opts.SkipUnchanged}
	return c
}

// Delete deletes key on every node by writing a tombstone. An older write cannot bring the key back for as long as
// nodes retain the tombstone (see [Timers] and [WriteOptions.Ephemeral]). Delete writes a tombstone even if the key does not exist locally, because
// a write to it may still be in flight. It waits as [Gossip.Put] does, and returns the same errors.
//
// A deletion also undoes an earlier write that this node has not seen. If that must not happen, as in a block list, give each
// addition its own key; see "Sets" in docs/guide/patterns.md.
//
// Deleting a reserved key on which the cluster depends succeeds, but logs a warning and leaves the entry in place. This
// applies to the cluster ID, a sentinel with a TTL, the suspicion of a member, and the descriptors of this node and of
// members that have not failed. If such a member has crashed, its descriptor is deleted once the failure is detected.
// The method Forget of members.View removes a member without waiting.
func (g *Gossip) Delete(ctx context.Context, key string, opts *WriteOptions) error {
	return g.delete(ctx, newDeletion(key), cmp.Or(opts, new(WriteOptions)))
}

// delete performs the deletion c, and adds the key to any error.
func (g *Gossip) delete(ctx context.Context, c *command, opts *WriteOptions) error {
	if err := g.acknowledge(ctx, c, opts); err != nil {
		return fmt.Errorf("delete %s: %w", quoted(c.Key), err)
	}
	return nil
}

// acknowledge submits the write c, and waits until it has been accepted, persisted and replicated as opts requires.
func (g *Gossip) acknowledge(ctx context.Context, c *command, opts *WriteOptions) (err error) {
	key := c.Key
	submit := func() error {
		if opts.Version.IsZero() {
			return g.submit(c)
		}
		return g.submitVersion(c, opts.Version)
	}
	switch {
	case opts.Replicas < 0:
		return fmt.Errorf("%w: negative Replicas %d", ErrConfig, opts.Replicas)
	case opts.NoWait && (opts.Stored || opts.Replicas > 0):
		return fmt.Errorf("%w: NoWait is set together with Stored or Replicas", ErrConfig)
	case opts.NoWait:
		return submit()
	case opts.Stored && (!hasAnyPrefix(key, g.cfg.KeepInfos) || syskeys.IsReserved(key)):
		return fmt.Errorf("%w: Stored is set, but KeepInfos does not cover the key", ErrConfig)
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	c.reply = make(chan response, 1)
	switch err = g.submitWaiting(ctx, key, submit); {
	case err != nil, c.skipped:
	case c.repair != nil:
		err = g.awaitRepairStep(ctx, c)
	default:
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
