package events

import (
	"fmt"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/equal"
	"github.com/grapevine-go/grapevine/internal/printable"
)

// An Event is what a subscriber receives: either a published value, or a [Gap] in place of missed ones. Only
// [Event.Value] gives access to either, so that a gap cannot be mistaken for a zero value.
type Event[T any] struct {
	// Sender is the node that published the event. It is 0 for a gap that concerns all senders.
	Sender gossip.NodeID

	// Run identifies the sequence of events to which Seq refers, which can be shorter than a run of the sender's
	// process. It changes when the sender restarts, and may change when the sender has published nothing on the topic
	// for 45 minutes or more. Its values have no order, and may differ between topics.
	Run uint64

	// Seq is the event's sequence number, which counts from 1 for each run and topic. For a gap, it is the first
	// sequence number that may have been missed.
	Seq uint64

	// Position is the subscription's position after this event. See [SubscribeOptions.From].
	Position Position

	senderName string // for the gap that replaces an undecodable value
	value      T
	gap        *Gap
}

// MakeEvent returns an event with the value v, for use in tests and mocks.
func MakeEvent[T any](sender gossip.NodeID, v T) Event[T] { return Event[T]{Sender: sender, value: v} }

// MakeGap returns an event that reports gap, for use in tests and mocks.
func MakeGap[T any](gap Gap) Event[T] { return Event[T]{Sender: gap.Sender, gap: &gap} }

// Value returns the published value, which the caller owns. If e reports missed events instead, the error is a
// [*Gap]. There are no other errors.
func (e Event[T]) Value() (T, error) {
	if e.gap != nil {
		var none T
		return none, e.gap
	}
	return e.value, nil
}

// Equal reports whether e and other have equal fields, and an equal value or gap. Values are compared with their Equal
// methods, with proto.Equal, or else as by reflect.DeepEqual. go-cmp uses this method, so its options do not apply to
// the value; to use them, compare the results of [Event.Value].
func (e Event[T]) Equal(other Event[T]) bool {
	return e.Sender == other.Sender && e.Run == other.Run && e.Seq == other.Seq && e.Position.Equal(other.Position) &&
		equal.Values(e.gap, other.gap) && equal.Values(e.value, other.value)
}

// A Gap reports that a subscriber has missed events, or may have. The subscription continues after it.
type Gap struct {
	Sender gossip.NodeID // the node whose events were missed, or 0 if it may be any node
	Reason Reason        // why they were missed

	// Count is the exact number of missed events, or 0 if the number is unknown. A gap of unknown size may turn out
	// to be empty.
	Count uint64

	Err error // for Undecodable, a *gossip.DecodeError; otherwise nil

	// SenderName is the name of the sender, even if it has left the cluster. It is empty if the sender has no name, or
	// if this node does not know it. See [gossip.Gossip.NodeName].
	SenderName string
}

// Equal reports whether g and other have equal fields, for go-cmp. To test for a kind of error, use errors.Is.
func (g Gap) Equal(other Gap) bool {
	same := equal.Errors(g.Err, other.Err)
	g.Err, other.Err = nil, nil
	return same && g == other
}

// Error describes the gap.
func (g *Gap) Error() string {
	what := "may have missed events"
	switch {
	case g.Count == 1:
		what = "missed 1 event"
	case g.Count > 1:
		what = fmt.Sprintf("missed %d events", g.Count)
	}
	if g.Sender != 0 {
		what += fmt.Sprint(" from ", gossip.Peer{NodeID: g.Sender, Name: g.SenderName})
	}
	switch {
	case g.Err != nil:
		return fmt.Sprintf("events: %s: %v", what, printable.Error(g.Err))
	case g.Reason == Missed:
		return "events: " + what
	case g.Reason == Untracked:
		return fmt.Sprintf("events: %s (untracked): the subscriber was away for more than MaxRetention (%v), "+
			"or the topic has more than MaxSenders (%d) senders", what, MaxRetention, MaxSenders)
	}
	return fmt.Sprintf("events: %s (%v)", what, g.Reason)
}

// Unwrap returns g.Err.
func (g *Gap) Unwrap() error { return g.Err }

// A Reason is the cause of a [Gap].
type Reason uint8

// The causes of a [Gap].
const (
	// Missed means that the events were overwritten, expired, or did not arrive in time. Their number is known,
	// unless some of them may precede the subscription.
	Missed Reason = iota

	// SenderLost means that the sender has crashed or is unreachable, so that its last events may be missing. If
	// the sender was only cut off, its events continue when it returns.
	SenderLost

	// Untracked means that the subscription cannot account for all senders. Either it was stopped, blocked or cut
	// off for more than [MaxRetention], or the topic has more than [MaxSenders] senders. In the latter case, the gap
	// is repeated every two seconds while the senders that the subscription ignores are writing.
	Untracked

	// Undecodable means that the topic's codec could not decode one event.
	Undecodable
)

// String returns the name of r in lower case, such as "sender lost".
func (r Reason) String() string {
	if names := [...]string{"missed", "sender lost", "untracked", "undecodable"}; int(r) < len(names) {
		return names[r]
	}
	return fmt.Sprintf("Reason(%d)", uint8(r))
}
