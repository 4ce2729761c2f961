package events

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/callout"
)

// A Publisher publishes encoded events. A [*Bus] implements it, and a test can substitute a mock.
type Publisher interface {
	// Publish publishes a copy of payload on the topic. See [Bus.Publish].
	Publish(ctx context.Context, topic string, payload []byte, opts *Options) error
}

// A Subscriber delivers encoded events. A [*Bus] implements it, and a test can substitute a mock.
type Subscriber interface {
	// Subscribe returns the events of the topic. See [Bus.Subscribe].
	Subscribe(ctx context.Context, topic string, opts *SubscribeOptions) (iter.Seq[Event[[]byte]], error)
}

// A Topic is a topic whose events have type T. It is not tied to a node, and is usually declared once as a
// package-level variable. A Topic is immutable and safe for concurrent use.
type Topic[T any] struct {
	name  string
	codec gossip.Codec[T]
	opts  Options
}

// NewTopic returns a Topic with the given name, codec and options. It does not validate them; if they are invalid,
// the Topic's methods return an error.
//
// If the name is longer than 64 bytes, or contains "%", "+" or "~", the keys of the events and the status page have an
// alias in its place. Always subscribe by the name, because the alias, used as a name, is another topic.
func NewTopic[T any](name string, codec gossip.Codec[T], opts *Options) Topic[T] {
	return Topic[T]{name: name, codec: codec, opts: *cmp.Or(opts, &Options{})}
}

// String returns the topic's name.
func (t Topic[T]) String() string { return t.name }

// Publish encodes v and publishes it through p. It returns a [*gossip.EncodeError] if encoding fails, an error
// wrapping [gossip.ErrConfig] if the codec is incomplete, or else the result of p.Publish; see [Bus.Publish].
func (t Topic[T]) Publish(ctx context.Context, p Publisher, v T) error {
	if t.codec.Encode == nil {
		return fmt.Errorf("publish on %.70q: %w: incomplete Codec", t.name, gossip.ErrConfig)
	}
	payload, err := callout.Encode(t.codec.Encode, v)
	if err != nil {
		return &gossip.EncodeError{Key: t.name, Err: err}
	}
	return p.Publish(ctx, t.name, payload, &t.opts)
}

// Subscribe is like [Bus.Subscribe], but decodes the events. If the codec fails or panics, the event is replaced by
// a [Gap] with the reason [Undecodable]. The error wraps [gossip.ErrConfig] if the codec is incomplete.
func (t Topic[T]) Subscribe(ctx context.Context, s Subscriber, opts *SubscribeOptions) (iter.Seq[Event[T]], error) {
	if t.codec.Decode == nil {
		return nil, fmt.Errorf("subscribe to %.70q: %w: incomplete Codec", t.name, gossip.ErrConfig)
	}
	encoded, err := s.Subscribe(ctx, t.name, opts)
	if err != nil {
		return nil, err
	}
	return func(yield func(Event[T]) bool) {
		for e := range encoded {
			if !yield(t.decode(e)) {
				return
			}
		}
	}, nil
}

// Position returns the topic's current position on b. See [Bus.Position].
func (t Topic[T]) Position(b *Bus) (Position, error) { return b.Position(t.name) }

func (t Topic[T]) decode(raw Event[[]byte]) Event[T] {
	e := Event[T]{Sender: raw.Sender, Run: raw.Run, Seq: raw.Seq, Position: raw.Position,
		senderName: raw.senderName, gap: raw.gap}
	if e.gap != nil {
		return e
	}
	err := callout.Call("Codec.Decode", func() (err error) { // a peer's bad payload must not crash this process
		e.value, err = t.codec.Decode(raw.value)
		return err
	})
	if err != nil {
		err = &gossip.DecodeError{Key: t.name, NodeID: e.Sender, Err: err}
		e.gap = &Gap{Sender: e.Sender, SenderName: e.senderName, Reason: Undecodable, Count: 1, Err: err}
	}
	return e
}
