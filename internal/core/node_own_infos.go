package core

import "github.com/grapevine-go/grapevine/internal/core/store"

// ownInfos writes the descriptor of this node and the infos of Config.OwnInfos, and writes them again when
// half of their lives is over.
type ownInfos struct {
	*env
	trees      *trees
	descriptor ownInfo // without a Key: there is none
	others     []ownInfo
}

// ownInfo is one of them.
type ownInfo struct {
	OwnInfo
	at    int64 // Mono of the next turn; 0: not yet
	wrote int64 // Mono of the last one
}

// descriptorPeriod returns how often a node writes its descriptor in a network of n: hourly, or
// less often in a large network, so that all nodes together write two a second at most.
func descriptorPeriod(n int) int64 { return max(3600e9, int64(n)*1e9/2) }

// due yields the infos to be written.
func (w *ownInfos) due(yield func(OwnInfo) bool) {
	if w.trees.self == nil || w.state.hasLeft() {
		return
	}
	if k := &w.descriptor; k.Key != "" && w.now.Mono >= k.at {
		period := descriptorPeriod(w.overlay.Size())
		k.at, k.wrote, k.TTL = w.now.Mono+period, w.now.Mono, 2*period
		if !yield(k.OwnInfo) {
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
			// Whatever the lower ID has promised, it may be gone by the next turn.
			k.at = w.now.Mono + min(left-k.TTL/2, k.TTL/2)
		} else if !yield(k.OwnInfo) {
			return
		}
	}
}

// next returns when due has something to do.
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

// lowerKeeper returns for how long the info will live that a node with a lower ID keeps under the
// same key, 0 if none does.
func (w *ownInfos) lowerWriterTTL(k *ownInfo) int64 {
	rec := w.store.Record(k.Key)
	if rec == nil || rec.Node >= w.node || rec.Value() != k.Value {
		return 0
	}
	return w.remaining(k.Key)
}

// renew has all of them written in this step.
func (w *ownInfos) renew() {
	w.descriptor.at = w.now.Mono
	for i := range w.others {
		w.others[i].at = w.now.Mono
	}
}

// insist has a node that was told to keep a key write it in this step.
func (w *ownInfos) refreshNow(key string) {
	for i := range w.others {
		if k := &w.others[i]; k.Key == key {
			k.at = w.now.Mono
		}
	}
}

// ownInfosDue writes what is due of the own infos.
func (c *Core) ownInfosDue() {
	for k := range c.ownInfos.due {
		c.writeOwn(k)
	}
}
