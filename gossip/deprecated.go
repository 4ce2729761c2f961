package gossip

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/watches"
)

// This file holds the deprecated methods for writing, reading and watching entries. Released programs call them, so
// they stay, and their behavior must not change.

// Set is the deprecated form of [Key.Put]. It encodes v and queues a write of it under k with k's TTL, as
// [Gossip.AddInfo] does. It returns the errors of Key.Put.
//
// Deprecated: Use [Key.Put]. Set returns before the node has accepted the write, so it can return nil for a write that
// the node then refuses. Where the caller must not wait, set [WriteOptions.NoWait].
func (k Key[T]) Set(g *Gossip, v T) error { return k.SetWithTTL(g, v, k.opts.TTL) }

// SetWithTTL is a deprecated form of [Key.Put]. It is like [Key.Set], but uses the given TTL instead of k's. A ttl
// of 0 means that the value never expires, unless k is ephemeral.
//
// Deprecated: Use [Key.Put] with [WriteOptions.TTL].
func (k Key[T]) SetWithTTL(g *Gossip, v T, ttl time.Duration) error {
	val, err := k.encode(g, v)
	if err != nil {
		return err
	}
	return g.add(k.newWrite(val, ttl))
}

// SetAt is a deprecated form of [Key.Put]. It is like [Key.SetWithTTL], but also gives the value a version; see
// [WriteOptions.Version].
//
// Deprecated: Use [Key.Put] with [WriteOptions.Version].
func (k Key[T]) SetAt(g *Gossip, v T, at time.Time, ttl time.Duration) error {
	val, err := k.encode(g, v)
	if err != nil {
		return err
	}
	return g.addVersion(k.newWrite(val, ttl), at)
}

// newWrite returns the command that writes val under k.
func (k Key[T]) newWrite(val []byte, ttl time.Duration) *command {
	c := newWrite(k.name, val, ttl)
	c.mode = k.opts.mode()
	return c
}

// Delete is deprecated in favor of [Key.Remove], unlike [Gossip.Delete], which is the recommended call for untyped
// keys. It queues the deletion of k, as Remove does with [WriteOptions.NoWait], so it can return nil for a deletion
// that the node then refuses.
//
// Deprecated: Use [Key.Remove], which reports whether the node has accepted the deletion.
func (k Key[T]) Delete(g *Gossip) error {
	if err := k.check(g); err != nil {
		return fmt.Errorf("delete %s: %w", quoted(k.name), err)
	}
	return g.DeleteInfo(k.name)
}

// Value is the deprecated form of [Key.Read]. Unlike Read, it returns an error that wraps [ErrBadKey] if k's name
// is invalid, and its [*DecodeError] names the writer.
//
// Deprecated: Use [Key.Read].
func (k Key[T]) Value(g *Gossip) (v T, err error) {
	if err := k.check(g); err != nil {
		return v, fmt.Errorf("get value of %s: %w", quoted(k.name), err)
	}
	info, ok := g.info(k.name)
	if !ok {
		return v, notFound(k.name)
	}
	return k.decode(k.name, info)
}

// All is the deprecated form of [Key.ReadFamily], and accepts only a *Gossip.
//
// Deprecated: Use [Key.ReadFamily].
func (k Key[T]) All(g *Gossip) iter.Seq2[string, KeyInfo[T]] { return k.family(g, k.check(g)) }

// Watch is deprecated in favor of [Key.Follow], unlike [Gossip.Watch], which is the recommended call for untyped
// keys. It behaves like Follow, but accepts only a *Gossip.
//
// Deprecated: Use [Key.Follow].
func (k Key[T]) Watch(ctx context.Context, g *Gossip, opts *WatchOptions) (iter.Seq[KeyEvent[T]], error) {
	return k.watch(ctx, g, keymatch.Exact(k.name), opts)
}

// WatchFamily is the deprecated form of [Key.FollowFamily], and accepts only a *Gossip.
//
// Deprecated: Use [Key.FollowFamily].
func (k Key[T]) WatchFamily(
	ctx context.Context, g *Gossip, opts *WatchOptions,
) (iter.Seq[KeyEvent[T]], error) {
	return k.watch(ctx, g, keymatch.Prefix(k.name+separator), opts)
}

func (k Key[T]) watch(
	ctx context.Context, g *Gossip, p keymatch.Pattern, options *WatchOptions,
) (iter.Seq[KeyEvent[T]], error) {
	text, _ := p.LiteralPrefix()
	opts, err := options.check()
	if err == nil {
		err = k.check(g)
	}
	var w *watches.Watch
	if err == nil {
		w, err = g.watchPattern(p, text, opts)
	}
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", quoted(text), err)
	}
	return k.decodeEvents(g.events(ctx, w)), nil
}

// AddInfoAt is a deprecated form of [Gossip.Put]. It queues a write with a TTL and a [WriteOptions.Version], which
// must not be zero, as Put does with [WriteOptions.NoWait].
//
// Deprecated: Use [Gossip.Put] with [WriteOptions.Version].
func (g *Gossip) AddInfoAt(key string, val []byte, at time.Time, ttl time.Duration) error {
	return g.addVersion(newWrite(key, val, ttl), at)
}

// DeleteInfo is a deprecated form of [Gossip.Delete]. It queues the deletion of key, as Delete does with
// [WriteOptions.NoWait].
//
// Deprecated: Use [Gossip.Delete], which reports whether the node has accepted the deletion.
func (g *Gossip) DeleteInfo(key string) error {
	if err := g.submit(newDeletion(key)); err != nil {
		return fmt.Errorf("delete info %s: %w", quoted(key), err)
	}
	return nil
}

// DeleteInfoAt is a deprecated form of [Gossip.Delete]. It queues a deletion with a [WriteOptions.Version], which
// must not be zero, as Delete does with [WriteOptions.NoWait].
//
// Deprecated: Use [Gossip.Delete] with [WriteOptions.Version].
func (g *Gossip) DeleteInfoAt(key string, at time.Time) error {
	if err := g.submitVersion(newDeletion(key), at); err != nil {
		return fmt.Errorf("delete info %s with version %v: %w", quoted(key), at, err)
	}
	return nil
}

// RegisterInfoCallback registers a callback for the keys that match pattern, which is a regular expression and not
// a prefix. It is like [Gossip.RegisterCallback], but passes the whole [Info] to the callback, which may retain or
// modify info.Value.
//
// Deprecated: Use [Gossip.Watch], which also reports deletions and expirations. Set [WatchOptions.Sync] if
// [Gossip.Sync] must wait for the consumer, as it does for a callback.
func (g *Gossip) RegisterInfoCallback(
	pattern string, method func(key string, info Info),
) (unregister func(), err error) {
	var call func(*core.Record)
	if method != nil {
		call = func(rec *core.Record) { method(rec.Key(), g.makeInfo(rec, g.now())) }
	}
	return g.registerCallback(pattern, call)
}
