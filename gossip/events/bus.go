package events

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// A Bus publishes and delivers the events of one node, as bytes. A [Topic] adds a type. A Bus is safe for concurrent
// use. It starts no goroutines and need not be closed.
type Bus struct {
	g    *gossip.Gossip
	node *hook.Node

	published, refused, throttled, delivered, gaps, missed atomic.Uint64

	lookout lookout

	notified []*subscription // a buffer for notice, which only the event loop uses

	mu      sync.Mutex // guards the fields below
	senders senders
	timer   clock.Timer   // wakes the event loop; nil until it is needed
	wakeAt  time.Duration // monotonic time for which a call to maintain has been arranged, or never

	// subscriptions holds the active subscriptions by topic.
	subscriptions     map[string][]*subscription
	subscriptionsPeak shrink.Peak
	numSubscriptions  int

	catalogs       map[string]*catalog // by topic
	catalogsPeak   shrink.Peak
	recentCatalogs list.List // the catalogs in order of usedAt
}

var (
	_ Publisher  = (*Bus)(nil)
	_ Subscriber = (*Bus)(nil)
)

// For returns the Bus of the node g, which need not be running yet. Each call for the same node returns the same Bus.
func For(g *gossip.Gossip) *Bus {
	node := hook.Of(g)
	return hook.Attach(node, func(c *hook.Callbacks) *Bus {
		b := &Bus{g: g, node: node, wakeAt: never, senders: newSenders(node.Instance()),
			subscriptions: make(map[string][]*subscription), catalogs: make(map[string]*catalog)}
		c.Notice, c.Maintain, c.WindDown = b.notice, b.maintain, b.windDown
		c.Subscriptions = b.countSubscriptions
		return b
	})
}

// Stats holds the counters of a [Bus], summed over all topics and subscriptions. They never decrease, except for
// Topics and Subscriptions.
type Stats struct {
	Published uint64 // events that this node has published
	Throttled uint64 // calls to Publish that waited because they exceeded Options.Capacity events per second
	Delivered uint64 // events handed to subscribers, including those that a Topic then failed to decode
	Gaps      uint64 // gaps reported to subscribers, except for the reason Undecodable
	Missed    uint64 // events in those gaps whose size is known

	Topics        int // topics on which this node has an open stream; see [MaxTopics]
	Subscriptions int // active subscriptions

	// Refused counts the calls to [Bus.Publish] that failed before the node had accepted the event, for any reason
	// other than that the caller canceled the context.
	Refused uint64
}

// Stats returns the current counters. It never blocks.
func (b *Bus) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	return Stats{
		Published:     b.published.Load(),
		Refused:       b.refused.Load(),
		Throttled:     b.throttled.Load(),
		Delivered:     b.delivered.Load(),
		Gaps:          b.gaps.Load(),
		Missed:        b.missed.Load(),
		Topics:        len(b.senders.open),
		Subscriptions: b.numSubscriptions,
	}
}

// countSubscriptions returns the number of active subscriptions to each topic. It may omit topics that have gained
// their first subscription during the call.
func (b *Bus) countSubscriptions() map[string]int {
	counts := make(map[string]int)
	b.mu.Lock()
	defer b.mu.Unlock()
	for topic, all := range b.subscriptions {
		n := len(all)
		b.mu.Unlock() // the event loop must not wait for the whole iteration
		counts[topic] = n
		b.mu.Lock()
	}
	return counts
}
