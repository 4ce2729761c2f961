package memberlist

import (
	"context"
	"errors"
	"iter"
	"math"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
)

// turnTimeout is how long a call of NotifyMsg waits for the previous one to return.
const turnTimeout = 500 * time.Millisecond

// An inbox passes messages to the application. It queues those from Grapevine, because the senders of a burst would
// overwrite their events while a slow NotifyMsg works through them. It is safe for concurrent use.
type inbox struct {
	app    Delegate
	self   gossip.NodeID
	log    *logger
	events iter.Seq[events.Event[[]byte]]

	pending      queue
	added, taken chan struct{}
	lastTurn     atomic.Pointer[chan struct{}] // closed when the latest delivery has finished
}

func newInbox(ctx context.Context, b *bridge) (*inbox, error) {
	all, err := b.node.Subscribe(ctx, topic, nil)
	if err != nil {
		return nil, err
	}
	return &inbox{
		app: b.conf.Delegate, self: b.node.GetNodeID(), log: b.log, events: all,
		added: make(chan struct{}, 1), taken: make(chan struct{}, 1),
	}, nil
}

// add queues m, and returns false if the inbox is full.
func (in *inbox) add(m message) bool {
	if in.pending.isFull() {
		return false
	}
	in.pending.push(m)
	signal(in.added)
	return true
}

// subscribe queues every broadcast that Grapevine carries from another member, until the node stops or ctx is done.
func (in *inbox) subscribe(ctx context.Context) {
	for e := range in.events {
		data, err := e.Value()
		var gap *events.Gap
		switch {
		case e.Sender == in.self:
		case err == nil:
			for !in.add(message{data: data, from: e.Sender}) {
				select {
				case <-in.taken:
				case <-ctx.Done():
					return
				}
			}
		case errors.As(err, &gap) && gap.Reason != events.SenderLost:
			in.log.warn("broadcasts were lost, which only memberlist's exchange of state can repair: %v", err)
		}
	}
}

// run delivers the queued direct messages, and passes the queued broadcasts to deliverBroadcast, until ctx is done.
func (in *inbox) run(ctx context.Context, deliverBroadcast func(from gossip.NodeID, data []byte)) {
	for ctx.Err() == nil {
		m, ok := in.pending.pop(math.MaxInt)
		signal(in.taken)
		switch {
		case !ok:
			select {
			case <-in.added:
			case <-ctx.Done():
			}
		case m.from == 0:
			in.deliver(m.data)
		default:
			deliverBroadcast(m.from, m.data)
		}
	}
}

// deliver calls NotifyMsg. memberlist delivers all packets on one goroutine, and some applications rely on that, so
// deliveries take turns. But it delivers each stream on its own goroutine, where NotifyMsg may wait for another message,
// so the wait for a turn is limited.
func (in *inbox) deliver(data []byte) {
	turn := make(chan struct{})
	defer close(turn)
	if previous := in.lastTurn.Swap(&turn); previous != nil {
		select {
		case <-*previous:
		case <-time.After(turnTimeout):
		}
	}
	in.app.NotifyMsg(data)
}
