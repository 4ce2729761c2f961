package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// WriteOptions configures [Gossip.Put] and [Gossip.Delete]. With nil or zero options, the entry never expires, and
// the call returns as soon as this node has accepted the write. [Key.Put] also applies the key's options, such as
// its TTL.
type WriteOptions struct {
	// TTL is the entry's time to live, after which it expires on every node. If TTL is zero, or more than 100
	// years, the entry never expires. Delete ignores TTL.
	//
	// The TTL counts from the call, however long the write is queued. For a write that is made before Start or Run,
	// it counts from when the node starts.
	TTL time.Duration

	// Version is the time at which the application created the value, and becomes the timestamp of the write. If
	// Version is zero, the write gets the current time, and replaces whatever entry this node has. A write that
	// sets Version is called a versioned write. Version must be between the years 1970 and 2262. The Unix epoch itself is
	// valid only while the node's clock is in 1970, as a new mock clock is.
	//
	// A versioned write replaces only older entries, whichever node wrote them and in whatever order they arrive.
	// Of two writes with the same version, the one from the higher node ID wins. The TTL counts from the version,
	// and reads report the version as [Info.Stamp]. Put sends nothing if this node already has a newer entry, or
	// the same version with the same value, so any number of nodes can load the same file and write its contents.
	//
	// A newer deletion blocks a versioned write only for [Timers.TombstoneTTL] after the deletion was made. From
	// then on the write succeeds, so that a deleted key can be restored from a backup. It also replaces the
	// tombstone, so a node that has been absent since before the deletion can bring the deleted value back. Keep a
	// default in the code that reads the key instead of writing it with an old version. A versioned Delete removes
	// and blocks the versions up to and including its own, and counts as made at the time of the call.
	//
	// A version that is more than [Timers.MaxSkew] in the future is accepted, and is counted in
	// [Stats.ClocksAhead]. Writes with correct versions then have no effect, which the node logs and counts in
	// [Stats.VersionsBlocked]. A write without a version still replaces the value, but its timestamp is in the
	// future too. Use Repair to correct such a key.
	Version time.Time

	// Stored makes the call wait until the write has been persisted in this node's Store. The key must match a
	// prefix in [Config.KeepInfos], and must not be a reserved key.
	Stored bool

	// Replicas makes the call wait until this many directly linked peers have the write, or a newer write of the
	// same key, in memory. By default, the call waits for no peer. If too few peers can confirm the write, the
	// error wraps [ErrTooFewPeers], but the write is not undone.
	//
	// A peer confirms a write just before its own reads see it. To read the write on another node, call
	// [Gossip.WaitRevision] there first.
	//
	// Keep Replicas small, because even in a large cluster a node may have as few as four links. A peer does not
	// count if it has no node ID, is missing entries because it is full, or does not support protocol version 2.
	Replicas int

	// Ephemeral ties the entry to this run of the node: the node keeps refreshing the entry, and deletes it when
	// the node leaves or stops. With Ephemeral, TTL defaults to 30 seconds and must be at least 100 ms, and Version
	// must be zero. Delete ignores Ephemeral.
	//
	// Ephemeral suits a few keys that belong to this node. For users, connections and other keys that are numerous
	// or move between nodes, use [Gossip.Announce].
	//
	// The node refreshes the entry three times per TTL. If the node crashes or is cut off, the entry expires on the
	// other nodes after the TTL, and returns when the node is reachable again. The entry may use the reserve of a
	// full cluster; see [Limits.Bytes].
	//
	// Only this node can end the entry, by deleting the key or by writing it without Ephemeral. If another node
	// deletes the entry, this node restores it within a second. If another node overwrites it, this node restores
	// it at the next refresh, and logs a warning.
	//
	// When this node deletes the entry, the tombstone lasts only about as long as the entry would have, so any
	// number of ephemeral entries can come and go. For the same reason, do not write the key without Ephemeral on
	// other nodes. If no connected node has seen such a permanent value, the value can return after the tombstone
	// is gone.
	Ephemeral bool

	// SkipUnchanged skips a write that would change nothing. The write is skipped if the node still holds the entry
	// that this process last wrote, with the same value, TTL and Ephemeral setting, and less than a third of the
	// TTL has elapsed. An entry that has expired, or has been deleted or replaced, is written again. A skipped
	// write still waits for Stored and Replicas. Delete and versioned writes ignore SkipUnchanged.
	//
	// Use SkipUnchanged only for keys that have one writer. A skipped write gets no new timestamp, so it does not
	// override another node's write that is still in flight.
	SkipUnchanged bool

	// NoWait makes the call queue the write and return immediately, before the node has accepted the write. The
	// call ignores its context and never blocks, so it can be made before the node runs. NoWait cannot be combined
	// with Stored, Replicas or Repair.
	//
	// The call returns [ErrLimit] where it would otherwise wait for the command queue or a limit. If the node
	// refuses the write later, as it does at [Limits.Infos], the caller gets no error. The node logs the refusal,
	// counts it, and reports it to the [Observer].
	//
	// Local reads see the write immediately, unless it is versioned. A versioned write appears once the node has
	// processed it, because only then is it known to win. The timestamp that reads report is final, with one
	// exception: a write that is made before the node has read its Store gets a later timestamp if it replaces a
	// stored entry whose timestamp is in the future.
	NoWait bool

	// Repair lets a versioned Put replace an entry or tombstone whose timestamp is in the future by mistake, so
	// that correct versions take effect again. Repair requires Version, and cannot be combined with NoWait. Delete
	// ignores Repair.
	//
	// Put deletes the key, waits until all members have persisted the deletion, and then writes the value. Readers
	// find the key absent in the meantime. If the key's timestamp is not in the future, Put only writes the value.
	// In both cases, Put also waits until all members have received the result.
	//
	// Repair a key only while all nodes are running and nothing writes the key without a version. Put does not wait
	// for a node that had failed before the call, or that leaves the cluster. Such a node keeps the mistaken
	// timestamp, and spreads it again when it returns.
	//
	// The error wraps [ErrTooFewPeers] if a member fails and does not return, or if ctx has no deadline and a
	// member does not respond within two minutes (with the default [Timers.Ping]). Every error of a repair that has
	// begun says whether the key is unchanged, deleted, or repaired on this node. Repeating the call is safe. See
	// "Repairing a version from the future" in docs/guide/durability.md.
	Repair bool
}

// Put sets key to a copy of val on every node, replacing the existing value, whichever node wrote it. With nil
// options, the entry never expires, and Put returns once this node has accepted the write and local reads see it.
// Other nodes receive the write afterward; to wait for some of them, set [WriteOptions.Replicas]. A node that stops
// first hands its remaining writes to its peers, if it has any.
//
// A nil error does not mean that the value has won. If another write of the same key is newer, all nodes keep that
// write instead.
//
// Put blocks until the node is running, its command queue has space, and [Limits.WriteRate] allows the write. It
// does not wait for callbacks or watches, so they may call Put.
//
// If the error wraps one of the following, the value was not written, although [WriteOptions.Repair] may have
// deleted the key:
//
//   - [ErrNoNodeID], if the node has no ID;
//   - [ErrBadKey] or [ErrTooLarge], if the key is invalid or the value is too large;
//   - [ErrConfig], if opts is invalid, as with a negative TTL;
//   - [ErrExpired], if the TTL has already elapsed since [WriteOptions.Version];
//   - [ErrLimit], if the node has reached [Limits.Infos], [Limits.Bytes] or [Limits.WriterBytes] (see
//     [LimitError]), or, with NoWait, [Limits.WriteRate], [Limits.Commands] or [Limits.CommandBytes];
//   - [ErrOtherCluster], if key is [KeyClusterID] and val is not this node's cluster ID.
//
// After any other error, the write may still take effect. Such an error wraps [ErrTooFewPeers] if too few nodes can
// confirm the write, context.Cause(ctx) if ctx is done, or [ErrStopped] if the node has left the cluster or
// stopped.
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

// Delete deletes key on every node by writing a tombstone. It waits as [Gossip.Put] does, and returns the same
// errors. It writes the tombstone even if this node has no entry for the key, because a write of the key may still
// be in flight.
//
// For as long as nodes retain the tombstone (see [Timers.TombstoneTTL] and [WriteOptions.Ephemeral]), a node that
// missed the deletion cannot bring back the value that it still holds. A new write with an older
// [WriteOptions.Version] is blocked for a shorter time: once the deletion is older than TombstoneTTL, one day by
// default, such a write restores the key.
//
// A deletion also undoes an earlier write that this node has not seen. If that must not happen, as in a block list,
// give each addition its own key; see "Sets" in docs/guide/patterns.md.
//
// Delete does not remove the reserved entries on which the cluster depends; it logs a warning and returns nil.
// These entries are the cluster ID, a sentinel with a TTL, the suspicion of a member, and the descriptors of this
// node and of members that have not failed. If such a member has in fact crashed, its descriptor is deleted once
// the failure is detected. To remove a member without waiting, use the method Forget of members.View.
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
	case contexts.Err(ctx) != nil:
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
