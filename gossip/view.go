package gossip

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// View reads a family of keys as one value, such as the instances of a service. An entry is the decoded value
// of one key. Make a View with [Key.View]. Its methods may be called by any number of goroutines at once.
//
// A View reads the infos of the node directly, and so shows the program's own writes at once, as
// [Gossip.GetInfo] does. The family is complete once [Gossip.WaitCaughtUp] returns. A View needs no
// end, and costs nothing until a program reads it.
//
// A View decodes each value once, and returns the same value to all readers, so no reader may change what a
// value points to. A View leaves out values that do not decode; [Key.All] yields them with their errors.
type View[T any] struct {
	g    *Gossip
	key  Key[T]
	opts ViewOptions[T]

	decoded sync.Map     // by key: a *decoded[T]
	size    atomic.Int64 // how many there are
	sweepAt atomic.Int64 // size at which those go whose keys have gone
}

// decoded is the value of a record.
type decoded[T any] struct {
	rec   *core.Record
	value T
	bad   bool // it does not decode
}

// ViewOptions configures [Key.View]. nil is the zero value.
type ViewOptions[T any] struct {
	// Version returns when a value was made, for values that know it, such as by their last heartbeat.
	// [View.Update] then writes as [Gossip.AddInfoAt] does. nil: the latest write counts.
	Version func(T) time.Time

	// SkipGone leaves out the entries of nodes that have left, failed or started again since. Each
	// entry belongs to the node that has written it last. What programs without a node write, by
	// RPC, is left out, too.
	SkipGone bool
}

// View returns the family of k as one value: the entries under the keys that [Key.For] makes of k. The error
// wraps ErrConfig or ErrBadKey if k is declared wrongly.
func (k Key[T]) View(g *Gossip, opts *ViewOptions[T]) (*View[T], error) {
	if err := k.check(g); err != nil {
		return nil, fmt.Errorf("create view of %s: %w", quoted(k.name), err)
	}
	v := &View[T]{g: g, key: k}
	if opts != nil {
		v.opts = *opts
	}
	return v, nil
}

// Get returns the entry under suffix. It never blocks.
func (v *View[T]) Get(suffix string) (value T, ok bool) {
	now := v.g.now()
	key := v.key.For(suffix).name
	h, ok := v.g.lookup(key, now)
	if !ok || !v.includes(h, now) {
		return value, false
	}
	return v.decode(key, h)
}

// All yields the entries by suffix, in key order, as they were when the iteration began. All may
// wait for another reader that sorts new keys, but never for the node.
func (v *View[T]) All() iter.Seq2[string, T] {
	return func(yield func(string, T) bool) {
		now := v.g.now()
		for key, h := range v.g.lookupPrefix(v.key.name+separator, now) {
			if !v.includes(h, now) {
				continue
			}
			value, ok := v.decode(key, h)
			suffix, _ := v.key.Suffix(key)
			if ok && !yield(suffix, value) {
				return
			}
		}
	}
}

// includes reports whether v has h.
func (v *View[T]) includes(h visibleInfo, now core.Now) bool {
	if !v.opts.SkipGone || h.rec == nil || h.rec.IsStored() { // this node has what is stored
		return true
	}
	incarnation, _ := v.g.liveIncarnation(NodeID(h.rec.Node), now)
	return incarnation != 0 && incarnation <= h.rec.Incarnation
}

// decode returns the value of h, which is under key.
func (v *View[T]) decode(key string, h visibleInfo) (value T, ok bool) {
	if h.rec == nil {
		value, err := v.key.decode(key, h.write.info())
		return value, err == nil
	}
	d, _ := v.decoded.Load(key)
	old, cached := d.(*decoded[T])
	if cached && old.rec == h.rec {
		return old.value, !old.bad
	}
	next := &decoded[T]{rec: h.rec}
	if cached && old.rec.Value() == h.rec.Value() { // it was refreshed
		next.value, next.bad = old.value, old.bad
	} else {
		var err error
		next.value, err = v.key.decode(key, v.g.makeInfo(h.rec, v.g.now()))
		next.bad = err != nil
	}
	if _, cached := v.decoded.Swap(h.rec.Key(), next); !cached && v.size.Add(1) > v.sweepAt.Load() {
		v.sweep()
	}
	return next.value, !next.bad
}

// sweep drops the values that the node has no more, once there may be as many as others.
func (v *View[T]) sweep() {
	kept := int64(0)
	for key, d := range v.decoded.Range {
		if v.g.records.Get(key.(string)) == d.(*decoded[T]).rec {
			kept++
		} else {
			v.decoded.Delete(key)
		}
	}
	v.size.Store(kept)
	v.sweepAt.Store(2*kept + 16)
}

// Update changes the entry under suffix to what change makes of it. old is a copy that change may
// keep; found is false if the View has no such entry. Once Update returns, reads on this node show
// the result. If change returns an error, Update returns it, and writes nothing.
//
// Updates on one node lose nothing: if the entry has changed during a call of change, that is
// called again. If several nodes write one entry at the same time, the latest write counts, and the
// others are lost: see docs/guide/entries.md.
//
// Update waits until the node has processed the write, and so for Run. The error is as that of
// [Gossip.AddInfos], or a [*DecodeError] if the old value does not decode. With
// ViewOptions.Version, it wraps ErrExpired if the lifetime of the version is over, or ErrOldVersion if the
// node holds the same version or a newer one.
func (v *View[T]) Update(
	ctx context.Context, suffix string, change func(old T, found bool) (T, error),
) error {
	key := v.key.For(suffix)
	for {
		var old T
		now := v.g.now()
		before, exists := v.g.lookup(key.name, now)
		found := exists && v.includes(before, now)
		if found {
			var err error
			if old, err = key.decode(key.name, v.g.infoOf(before, now)); err != nil {
				return err
			}
		}
		value, err := change(old, found)
		if err != nil {
			return err
		}
		if done, err := v.replace(ctx, key, before, value); done || err != nil {
			return err
		}
	}
}

// replace writes value, unless key has something else by now than before. It reports whether it has.
func (v *View[T]) replace(ctx context.Context, key Key[T], before visibleInfo, value T) (done bool, err error) {
	val, err := key.encode(v.g, value)
	if err != nil {
		return false, err
	}
	info := Info{Value: val, TTL: key.opts.TTL}
	if v.opts.Version != nil {
		info.Stamp = v.opts.Version(value)
	}
	select {
	case v.g.updating <- struct{}{}:
		defer func() { <-v.g.updating }()
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return false, fmt.Errorf("update %s: %w", quoted(key.name), context.Cause(ctx))
	}
	if now, _ := v.g.lookup(key.name, v.g.now()); now != before {
		return false, nil
	}
	if err := v.g.AddInfos(ctx, maps.All(map[string]Info{key.name: info})); err != nil {
		return false, err
	}
	if info.Stamp.IsZero() {
		return true, nil
	}
	if current, ok := v.g.info(key.name); ok && current.Stamp.Equal(info.Stamp) && bytes.Equal(current.Value, val) {
		return true, nil
	}
	if err = v.g.checkAge(info.Stamp, info.TTL); err == nil {
		err = fmt.Errorf("%w: the node already has version %v or a newer one", ErrOldVersion, info.Stamp)
	}
	return false, fmt.Errorf("update %s: %w", quoted(key.name), err)
}

// Changes yields the sorted suffixes of changed entries. The first batch lists all entries that
// exist at the call, and is empty if there are none. Each later batch lists the entries that were
// added, changed or removed since the batch before. A batch may also list an entry that has not
// changed, or that the View leaves out.
//
// Changes bundles all changes that arrive while the consumer is busy. So a program that computes
// something from all entries, such as a sorted ring, computes it once for many changes:
//
//	for range changes {
//		ring.Store(newRing(view.All()))
//	}
//
// The iteration ends as that of [Gossip.Watch] does, and the error is the same. Changes begins at the call.
func (v *View[T]) Changes(ctx context.Context) (iter.Seq[[]string], error) {
	prefixes := []string{v.key.name + separator}
	if v.opts.SkipGone {
		prefixes = append(prefixes, KeyNodeIDPrefix+separator, KeySuspectPrefix+separator)
	}
	// An entry or a descriptor that is written again with the same bytes may belong to another life of its
	// node, or end a suspicion.
	w := newWatch(v.g, prefixes[0], WatchOptions{Mark: true, Redundant: v.opts.SkipGone})
	w.wantsOriginChanges = v.opts.SkipGone
	for _, prefix := range prefixes {
		w.patterns = append(w.patterns, keymatch.Prefix(prefix))
	}
	if err := v.g.register(w, prefixes[0]); err != nil {
		return nil, fmt.Errorf("watch changes of %s: %w", quoted(v.key.name), err)
	}
	c := &viewChanges[T]{view: v, watch: w,
		changed: make(map[string]struct{}), excluded: make(map[string]struct{}),
		incarnations: make(map[NodeID]uint64), suspected: make(map[NodeID]struct{})}
	return iterate(ctx, w, c.next), nil
}

// viewChanges collects the changes of a View for one consumer.
type viewChanges[T any] struct {
	view     *View[T]
	watch    *watch              // of the family and, with ViewOptions.SkipGone, of descriptors and suspicions
	changed  map[string]struct{} // suffixes
	excluded map[string]struct{} // changed entries that the View left out when next last returned them
	begun    bool                // the consumer has had the first batch

	incarnations map[NodeID]uint64   // of each live node, as of the last checkOwners
	suspected    map[NodeID]struct{} // nodes that may count as failed soon
	stopTimer    func() bool         // for the first of them; nil: there is none. It may go off after the end
}

// next returns the suffixes that have changed, if there are any.
func (c *viewChanges[T]) next() (suffixes []string, ok bool) {
	batch, _ := c.watch.tryBatch()
	for _, e := range batch {
		if suffix, ok := c.view.key.Suffix(e.Key); ok {
			if _, wasExcluded := c.excluded[suffix]; e.Kind != Refreshed || wasExcluded != c.excludes(suffix) {
				c.changed[suffix] = struct{}{}
			}
		}
		if id, ok := descriptorNode(e.Key); ok {
			c.suspected[id] = struct{}{}
		} else if id, _, ok := syskeys.ParseSuspicion(e.Key); ok {
			c.suspected[NodeID(id)] = struct{}{}
		}
	}
	if c.view.opts.SkipGone {
		c.checkOwners()
	}
	if !c.watch.isMarked || c.begun && len(c.changed) == 0 {
		return nil, false
	}
	c.begun = true
	suffixes = slices.Sorted(maps.Keys(c.changed))
	for _, suffix := range suffixes {
		delete(c.excluded, suffix)
		if c.excludes(suffix) {
			c.excluded[suffix] = struct{}{}
		}
	}
	clear(c.changed)
	return suffixes, true
}

// excludes reports whether the View leaves out the info under suffix.
func (c *viewChanges[T]) excludes(suffix string) bool {
	now := c.view.g.now()
	h, ok := c.view.g.lookup(c.view.key.For(suffix).name, now)
	return ok && !c.view.includes(h, now)
}

// checkOwners adds the entries of all nodes that have failed, left or started since its last call
// to changed.
func (c *viewChanges[T]) checkOwners() {
	g := c.view.g
	now, next, changedOwners := g.now(), int64(math.MaxInt64), map[NodeID]bool{}
	for id := range c.suspected {
		incarnation, until := g.liveIncarnation(id, now)
		if c.incarnations[id] != incarnation {
			changedOwners[id] = true
		}
		if c.incarnations[id] = incarnation; incarnation == 0 {
			delete(c.incarnations, id)
		}
		if next = min(next, until); until == math.MaxInt64 {
			delete(c.suspected, id)
		}
	}
	if len(changedOwners) > 0 {
		for key, h := range g.lookupPrefix(c.view.key.name+separator, now) {
			if h.rec != nil && changedOwners[g.writerOf(h.rec)] {
				suffix, _ := c.view.key.Suffix(key)
				c.changed[suffix] = struct{}{}
			}
		}
	}
	if c.stopTimer != nil {
		c.stopTimer()
		c.stopTimer = nil
	}
	if next < math.MaxInt64 {
		c.stopTimer = g.cfg.Clock.AfterFunc(time.Duration(next-now.Mono), c.watch.signal).Stop
	}
}
