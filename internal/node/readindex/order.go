package readindex

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// order keeps sorted lists of keys, called spans, which let a read by prefix avoid scanning every record.
//
// Sorting all keys costs as much as several scans, and the result takes memory. The first read of a prefix therefore
// scans, and only a prefix that is read again gets a span. If many different prefixes are read, as when each request
// asks about another client, one span serves all prefixes with the same first component. Keys that come and go under
// other components then cost neither the loop nor these readers anything. If there are many such components too, one
// span of all keys replaces the others.
//
// Readers do the sorting, so that the event loop never has to. The loop only appends added and removed keys to the
// changes of their span, and the next readers merge them. If too many changes accumulate between two reads, the loop
// discards the span. A node that never reads by prefix pays nothing.
type order struct {
	// mu guards the fields below and span.changes. The loop takes it, so it must only be held briefly.
	mu sync.Mutex
	// spans points to an immutable slice, which the loop reads without mu. No key belongs to two spans.
	spans   atomic.Pointer[[]*span]
	scanned []string // the prefixes that were read by a scan
	visited int64    // number of records that these scans visited
}

const (
	smallIndex    = 128  // number of records up to which a scan takes only microseconds
	maxScans      = 8    // number of scans that cost about as much as sorting all keys
	maxSmallScans = 1000 // number of scans that justify the memory of a span in a small index
	maxSpans      = 16   // number of spans above which finding the span of a key would slow down the loop
	minPending    = 1000 // number of pending changes that a span always tolerates, even in a small index
)

// dropUnusedOrder frees the sorted keys of the prefixes that have not been read since the previous call. They may
// include keys that were removed long ago, because only a read applies removals.
func (x *Index) dropUnusedOrder() {
	o := &x.order
	o.mu.Lock()
	defer o.mu.Unlock()
	var used []*span
	for _, s := range o.all() {
		if s.isUsed.Swap(false) && x.Len() > smallIndex {
			used = append(used, s)
		}
	}
	if len(used) < len(o.all()) {
		o.spans.Store(&used)
		o.scanned, o.visited = nil, 0
	}
}

// all returns the current spans. The caller must not modify the slice.
func (o *order) all() []*span {
	if p := o.spans.Load(); p != nil {
		return *p
	}
	return nil
}

// covering returns the span that holds all keys that begin with prefix, or nil.
func (o *order) covering(prefix string) *span {
	for _, s := range o.all() {
		if strings.HasPrefix(prefix, s.prefix) {
			return s
		}
	}
	return nil
}

// without returns a copy of the current spans, except for the spans within prefix.
func (o *order) without(prefix string) []*span {
	return slices.DeleteFunc(slices.Clone(o.all()), func(s *span) bool { return strings.HasPrefix(s.prefix, prefix) })
}

// note records that key was added or removed. live is the current number of keys. Once the pending changes of a span
// exceed about a quarter of all keys, note discards the span, because starting over is then cheaper than merging.
//
// The change must already be visible in the index. A span that note does not find yet is filled by a later scan,
// which then sees the change.
func (o *order) note(key string, live int64) {
	s := o.covering(key)
	if s == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(s.changes) == 0 {
		s.isCurrent.Store(false)
	}
	if s.changes = append(s.changes, strings.Clone(key)); int64(len(s.changes)) > live/4+minPending {
		// Leave s.changes intact for readers that have already found s.
		spans := o.without(s.prefix)
		o.spans.Store(&spans)
		o.scanned, o.visited = nil, 0
	}
}

// pending returns the pending changes of s. The caller must not modify the slice.
func (o *order) pending(s *span) []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return s.changes
}

// applied removes the first n pending changes of s, whose runs must hold all keys but for the other changes.
func (o *order) applied(s *span, n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s.changes = s.changes[n:]; len(s.changes) == 0 {
		s.changes = nil
		s.isCurrent.Store(true)
	}
}

// spanFor returns the span from which to read the keys that begin with prefix, or nil if the caller should scan.
// live is the current number of keys.
func (o *order) spanFor(prefix string, live int) *span {
	s := o.covering(prefix)
	if s == nil {
		return o.addSpan(prefix, live)
	}
	if !s.isUsed.Load() { // An unconditional store would make concurrent readers compete for the cache line.
		s.isUsed.Store(true)
	}
	return s
}

// addSpan is like spanFor, for a prefix that had no span. It adds one if the scans so far justify that.
func (o *order) addSpan(prefix string, live int) *span {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.covering(prefix); s != nil { // Another reader was faster.
		return s
	}
	// Counting records instead of scans discounts the scans that were cheap because the index was still small.
	o.visited += int64(live)
	switch {
	case live <= smallIndex && o.visited <= maxSmallScans*smallIndex:
		return nil
	case o.visited > maxScans*int64(live) && len(o.all()) >= maxSpans:
		prefix = ""
	case o.visited > maxScans*int64(live):
		prefix = prefix[:strings.IndexByte(prefix, ':')+1]
	case !slices.Contains(o.scanned, prefix):
		o.scanned = append(o.scanned, strings.Clone(prefix))
		return nil
	}
	s := &span{prefix: strings.Clone(prefix)}
	s.isUsed.Store(true)
	spans := append(o.without(prefix), s)
	o.spans.Store(&spans)
	return s
}
