package events

import (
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

	published, throttled, delivered, gaps, missed atomic.Uint64

	notified []*subscription // a buffer for notice, which only the event loop uses

	mu      sync.Mutex // guards the fields below
	senders senders
	timer   clock.Timer // schedules the next regular call to maintain; nil while there are no senders or catalogs
	isDue   bool        // the timer has fired

	expiry   clock.Timer   // calls maintain when the last event of a stream has expired; nil until it is needed
	expiryAt time.Duration // monotonic time at which expiry fires, or 0 if it is not pending

	// subscriptions holds the active subscriptions by topic.
	subscriptions     map[string][]*subscription
	subscriptionsPeak shrink.Peak

	catalogs     map[string]*catalog // by topic
	catalogsPeak shrink.Peak
}

var (
	_ Publisher  = (*Bus)(nil)
	_ Subscriber = (*Bus)(nil)
)

// For returns the Bus of the node g, which need not be running yet. Each call for the same node returns the same Bus.
func For(g *gossip.Gossip) *Bus {
	node := hook.Of(g)
	return hook.Attach(node, func(c *hook.Callbacks) *Bus {
		b := &Bus{g: g, node: node, senders: newSenders(node.Instance()), subscriptions: make(map[string][]*subscription),
			catalogs: make(map[string]*catalog)}
		c.Notice, c.Maintain = b.notice, b.maintain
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
}

// Stats returns the current counters. It never blocks.
func (b *Bus) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	subscriptions := 0
	for _, all := range b.subscriptions {
		subscriptions += len(all)
	}
	return Stats{
		Published:     b.published.Load(),
		Throttled:     b.throttled.Load(),
		Delivered:     b.delivered.Load(),
		Gaps:          b.gaps.Load(),
		Missed:        b.missed.Load(),
		Topics:        len(b.senders.open),
		Subscriptions: subscriptions,
	}
}

// countSubscriptions returns the number of active subscriptions to each topic.
func (b *Bus) countSubscriptions() map[string]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	counts := make(map[string]int, len(b.subscriptions))
	for topic, all := range b.subscriptions {
		counts[topic] = len(all)
	}
	return counts
}
