package gossip

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"regexp"
	"unicode/utf8"
)

// This file holds the methods of Key that accept an interface instead of a *Gossip. They call only the methods of
// that interface, so a mock or a wrapper sees every call.

// Put encodes v and writes it under k with [Writer.Put]. Unlike [Key.Set], it accepts any Writer, such as a mock, and
// waits for the acknowledgment that opts requests. opts may be nil and is not modified. A zero TTL in opts stands
// for k's TTL, and Ephemeral and SkipUnchanged apply if either opts or k sets them.
//
// Put returns an [*EncodeError] if encoding fails or the result is larger than [KeyOptions.MaxSize], an error
// wrapping [ErrConfig] if k is invalid, or else the result of w.Put.
func (k Key[T]) Put(ctx context.Context, w Writer, v T, opts *WriteOptions) error {
	if err := k.checkOptions(); err != nil {
		return fmt.Errorf("put %s: %w", quoted(k.name), err)
	}
	val, err := k.marshal(v)
	if err != nil {
		return &EncodeError{Key: k.name, Err: err}
	}
	o := *cmp.Or(opts, &WriteOptions{})
	o.TTL = cmp.Or(o.TTL, k.opts.TTL)
	o.Ephemeral = o.Ephemeral || k.opts.Ephemeral
	o.SkipUnchanged = o.SkipUnchanged || k.opts.SkipUnchanged
	return w.Put(ctx, k.name, val, &o)
}

// Remove deletes the entry under k with [Writer.Delete]. Unlike [Key.Delete], it accepts any Writer, and waits for
// the acknowledgment that opts requests. It returns an error wrapping [ErrConfig] if k is invalid, or else the result
// of w.Delete.
func (k Key[T]) Remove(ctx context.Context, w Writer, opts *WriteOptions) error {
	if err := k.checkOptions(); err != nil {
		return fmt.Errorf("delete %s: %w", quoted(k.name), err)
	}
	return w.Delete(ctx, k.name, opts)
}

// Read is [Key.Value] for any Reader. It calls [Reader.GetInfo], which does not report the writer, so the NodeID of
// a [*DecodeError] is 0.
func (k Key[T]) Read(r Reader) (v T, err error) {
	if err := k.checkOptions(); err != nil {
		return v, fmt.Errorf("get value of %s: %w", quoted(k.name), err)
	}
	val, err := r.GetInfo(k.name)
	if err != nil {
		return v, err
	}
	return k.decode(k.name, Info{Value: val})
}

// ReadFamily is [Key.All] for any Reader. It calls [Reader.Infos] when iteration begins.
func (k Key[T]) ReadFamily(r Reader) iter.Seq2[string, KeyInfo[T]] {
	return k.family(r, k.checkOptions())
}

// Follow is [Key.Watch] for any Watcher. It calls [Watcher.Watch] with a pattern that matches only k.
func (k Key[T]) Follow(ctx context.Context, w Watcher, opts *WatchOptions) (iter.Seq[KeyEvent[T]], error) {
	o := *cmp.Or(opts, &WatchOptions{})
	o.Prefix = false
	return k.follow(ctx, w, "^"+regexp.QuoteMeta(k.name)+"$", &o)
}

// FollowFamily is [Key.WatchFamily] for any Watcher. It calls [Watcher.Watch] with the prefix of k's family.
func (k Key[T]) FollowFamily(ctx context.Context, w Watcher, opts *WatchOptions) (iter.Seq[KeyEvent[T]], error) {
	o := *cmp.Or(opts, &WatchOptions{})
	o.Prefix = true
	return k.follow(ctx, w, k.name+separator, &o)
}

func (k Key[T]) follow(
	ctx context.Context, w Watcher, pattern string, opts *WatchOptions,
) (iter.Seq[KeyEvent[T]], error) {
	err := k.checkOptions()
	if err == nil && (k.name == "" || !utf8.ValidString(k.name)) {
		err = fmt.Errorf("%w: empty or not UTF-8", ErrBadKey)
	}
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", quoted(k.name), err)
	}
	events, err := w.Watch(ctx, pattern, opts)
	if err != nil {
		return nil, err
	}
	return k.decodeEvents(events), nil
}
