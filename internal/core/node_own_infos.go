package core

import "github.com/grapevine-go/grapevine/internal/core/store"

// ownInfos publishes this node's descriptor and the entries in Config.OwnInfos, and refreshes each when half of its
// TTL has elapsed.
type ownInfos struct {
	*env
	trees      *trees
	descriptor ownInfo // its Key is empty while the node has no descriptor
	others     []ownInfo
	hubs       hubList  // empty unless the node is dial-only
	seeds      []uint64 // see catchUp.nameSeeds
}

// ownInfo is an entry that ownInfos refreshes, with its schedule.
type ownInfo struct {
	OwnInfo
	at    int64 // monotonic time of the next refresh
	wrote int64 // monotonic time of the last refresh

	hidesLimit bool // for the descriptor; see Core.checkOwnLimit
}

// descriptorPeriod returns how often a node refreshes its descriptor in a cluster of n nodes, in nanoseconds.
func descriptorPeriod(n int) int64 { return max(minDescriptorPeriod, int64(n)*descriptorSpacing) }

// due yields the entries that must be written now. If several nodes refresh the same key and value, only the one
// with the lowest ID writes it.
func (w *ownInfos) due(yield func(OwnInfo) bool) {
	if w.trees.self == nil || w.state.hasLeft() {
		return
	}
	if w.cfg.DialOnly {
		w.checkHubs()
	}
	if k := &w.descriptor; k.Key != "" && w.now.Mono >= k.at {
		period := descriptorPeriod(w.clusterSize())
		k.at, k.wrote, k.TTL = w.now.Mono+period, w.now.Mono, 2*period
		d := w.withHubs(k.OwnInfo)
		if k.hidesLimit {
			d.Value = withoutLimit(d.Value)
		}
		if !yield(d) {
			return
		}
	}
	for i := range w.others {
		k := &w.others[i]
		if w.now.Mono < k.at {
			continue
		}
		k.at = store.After(w.now.Mono, k.TTL/2)
		if left := w.lowerWriterTTL(k); left > k.TTL/2 {
			// A node with a lower ID refreshed the entry. Check again within half a TTL, in case that node fails.
			k.at = w.now.Mono + min(left-k.TTL/2, k.TTL/2)
		} else if !yield(k.OwnInfo) {
			return
		}
	}
}

// next returns the monotonic time at which ownInfos.due must run next.
func (w *ownInfos) next() int64 {
	at := int64(never)
	if w.trees.self == nil || w.state.hasLeft() {
		return at
	}
	if w.descriptor.Key != "" {
		at = w.descriptor.at
	}
	for _, k := range w.others {
		at = min(at, k.at)
	}
	return at
}

// lowerWriterTTL returns the remaining TTL of k's entry if a node with a lower ID wrote it with the same value, and
// otherwise 0.
func (w *ownInfos) lowerWriterTTL(k *ownInfo) int64 {
	rec := w.store.Record(k.Key)
	if rec == nil || rec.Node >= w.node || rec.Value() != k.Value {
		return 0
	}
	return w.remaining(k.Key)
}

// renew schedules all entries to be written in the current step.
func (w *ownInfos) renew() {
	w.descriptor.at = w.now.Mono
	for i := range w.others {
		w.others[i].at = w.now.Mono
	}
}

// refreshNow schedules key to be written in the current step, if it is in Config.OwnInfos.
func (w *ownInfos) refreshNow(key string) {
	for i := range w.others {
		if k := &w.others[i]; k.Key == key {
			k.at = w.now.Mono
		}
	}
}

// ownInfosDue writes the node's own entries that are due for a refresh.
func (c *Core) ownInfosDue() {
	c.checkOwnLimit()
	for k := range c.ownInfos.due {
		c.writeOwn(k)
	}
}
