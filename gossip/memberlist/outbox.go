package memberlist

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossip/events"
)

const (
	// eventCapacity is the number of broadcasts that a bridge can publish per second, and that the cluster retains.
	eventCapacity = 4096

	// eventRetention is the longest outage of a link that loses no broadcast. It is also the greatest age at which one
	// can arrive.
	eventRetention = time.Minute
)

// An outbox publishes messages on its own goroutine, because memberlist must not wait for Grapevine. It is safe for
// concurrent use.
type outbox struct {
	pending queue
	publish func(context.Context, []byte, *events.Options) error
	refused func(message, error) // called for each message that could not be published
	added   chan struct{}
	sentAt  atomic.Pointer[time.Time] // when the last message was published
	flushes chan chan struct{}        // run closes each channel that it receives, once pending is empty
}

func (o *outbox) add(m message) {
	o.pending.push(m)
	signal(o.added)
}

func (o *outbox) run(ctx context.Context) {
	for {
		select {
		case <-o.added:
			o.publishAll(ctx)
		case done := <-o.flushes:
			o.publishAll(ctx)
			close(done)
		case <-ctx.Done():
			return
		}
	}
}

func (o *outbox) publishAll(ctx context.Context) {
	for {
		m, ok := o.pending.pop(events.MaxPayload)
		if !ok {
			return
		}
		if err := o.publish(ctx, m.data, &events.Options{Capacity: eventCapacity, Retention: eventRetention}); err != nil {
			o.refused(m, err)
		}
		now := time.Now()
		o.sentAt.Store(&now)
	}
}

// flush waits until the messages that were added before the call have been published or refused, or ctx is done.
func (o *outbox) flush(ctx context.Context) {
	done := make(chan struct{})
	select {
	case o.flushes <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}
