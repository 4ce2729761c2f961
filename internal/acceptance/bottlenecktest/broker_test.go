package bottlenecktest

import (
	"context"
	"errors"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A broker delivers messages in the order of their arrival, and loses none while it is up.
type broker struct {
	*bottleneck
	subscribers map[*subscriber]bool
}

type subscriber struct {
	*broker
	inbox   string
	arrived chan []byte
}

func newBroker(ctx context.Context) *broker {
	return &broker{newBottleneck(ctx, 1<<16), make(map[*subscriber]bool)}
}

func (b *broker) listen(ctx context.Context, addr transport.Addr, opts streamtransport.Options) (transport.Transport, error) {
	return msgtransport.Listen(ctx, addr, msgtransport.Broker{Connect: b.connect}, &opts)
}

// isDown reports whether all parcels are dropped, which for a broker means that it has stopped. The caller must hold b.mu.
func (b *broker) isDown() bool { return b.isCut != nil && b.isCut(0, 0) }

func (b *broker) connect(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isDown() {
		return nil, errors.New("connection refused")
	}
	s := &subscriber{b, inbox, make(chan []byte, 4096)}
	b.subscribers[s] = true
	go func() {
		for {
			select {
			case m := <-s.arrived:
				deliver(m)
			case <-ctx.Done():
				return
			}
		}
	}()
	return s, nil
}

func (s *subscriber) Publish(inbox string, m []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isDown() {
		clear(s.subscribers)
	}
	if !s.subscribers[s] {
		return errors.New("connection lost")
	}
	copies := 0 // each counts as a message
	for to := range s.subscribers {
		if to.inbox == inbox {
			copies++
		}
	}
	s.send(numberOf(s.inbox), numberOf(inbox), float64(max(copies, 1)), func() { s.fanOut(inbox, m) })
	return nil
}

// fanOut passes m to the subscribers of inbox, except to those that are too slow. The caller must hold b.mu.
func (b *broker) fanOut(inbox string, m []byte) {
	for to := range b.subscribers {
		if to.inbox == inbox {
			select {
			case to.arrived <- m:
			default:
			}
		}
	}
}

func (s *subscriber) Close() error {
	s.locked(func() { delete(s.subscribers, s) })
	return nil
}
