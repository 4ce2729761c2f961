package grpcresolver

import (
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// An event is the part of a gossip.Event that the resolver needs.
type event struct {
	key  string
	kind gossip.EventKind
}

// watchedKeys holds the keys of the entries and descriptors that the resolver's watch has reported. The watch is certain to say
// how these keys end. It reports nothing about a key that is added and deleted while the events wait.
type watchedKeys struct {
	live     map[string]struct{}
	livePeak shrink.Peak
	expired  map[string]bool // the keys that expired in the events of the last call of apply
}

// apply records the events, and returns the keys that they have deleted.
func (w *watchedKeys) apply(events []event) (deleted []string) {
	w.expired = make(map[string]bool)
	for _, e := range events {
		switch e.kind {
		case gossip.Deleted:
			deleted = append(deleted, e.key)
			shrink.Delete(&w.live, &w.livePeak, e.key)
		case gossip.Expired:
			w.expired[e.key] = true
			shrink.Delete(&w.live, &w.livePeak, e.key)
		default:
			w.live[e.key] = struct{}{}
		}
	}
	return deleted
}

// has reports whether the watch has reported key, and has yet to report its end.
func (w *watchedKeys) has(key string) bool {
	_, isLive := w.live[key]
	return isLive
}
