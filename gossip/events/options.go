package events

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// Limits of the package.
const (
	MaxPayload   = 64 << 10         // size of an encoded event, in bytes
	MaxTopicName = 1024             // length of a topic's name, in bytes
	MaxCapacity  = 1 << 16          // largest Options.Capacity
	MaxRetention = 30 * time.Minute // longest Options.Retention

	// MaxTopics is the number of different topics on which a node can publish within one second. It does not limit the
	// number of topics over a longer time. A node keeps this many streams open, where a stream is the sequence of its
	// events on one topic. Publishing on a further topic ends the least recently used stream, which causes no gap.
	MaxTopics = 8192

	// MaxSenders is the number of senders that a subscription follows. Each [Event.Run] of a node counts as a sender,
	// until an hour after it has ended.
	MaxSenders = 1 << 14
)

const (
	defaultCapacity  = 1024
	defaultRetention = 5 * time.Minute
	minRetention     = time.Second
)

var (
	// ErrBadTopic means that a topic's name is empty, is longer than [MaxTopicName], or has a character other than
	// an ASCII letter, a digit, '.', '_', '-', '/', '~', '+' and '%'. The output of [net/url.QueryEscape] has no others.
	ErrBadTopic = errors.New("events: bad topic name")

	// ErrTooManyTopics means that the node has published on [MaxTopics] other topics within the last second.
	ErrTooManyTopics = errors.New("events: too many topics")

	// ErrBadPosition means that a [Position] is damaged, has an unknown version, or belongs to another topic.
	ErrBadPosition = errors.New("events: bad position")
)

// Options configures how a node publishes the events of a topic. A nil *Options is equivalent to the zero value.
// Subscribers learn the options from each sender, so nodes need not agree on them.
//
// Pass the same options for every event on a topic. A node's first event fixes Capacity and Retention for as long as
// its [Event.Run] lasts. If a later event has a different value other than zero, Publish fails with [gossip.ErrConfig].
type Options struct {
	// Capacity is the number of this node's latest events on the topic that the cluster retains. The default is 1,024,
	// and the maximum is [MaxCapacity].
	//
	// Capacity is also the number of events that the node can publish on the topic per second, because Publish waits
	// rather than overwrite an event that is less than a second old.
	Capacity int

	// Retention is how long the cluster retains an event, unless later events overwrite it first. The default is
	// 5 minutes. Other values must be between one second and [MaxRetention].
	Retention time.Duration

	// Replicas is the number of peers that must have the event before Publish returns, so that the event survives a
	// crash of the sender. By default, Publish waits for no peer. See [gossip.WriteOptions.Replicas].
	Replicas int
}

// check validates o, which may be nil, and returns a copy.
func (o *Options) check() (Options, error) {
	opts := *cmp.Or(o, &Options{})
	var errs []error
	if opts.Capacity < 0 || opts.Capacity > MaxCapacity {
		errs = append(errs, fmt.Errorf("invalid Capacity %d: want 1 to MaxCapacity (%d)", opts.Capacity, MaxCapacity))
	}
	if opts.Retention != 0 && (opts.Retention < minRetention || opts.Retention > MaxRetention) {
		errs = append(errs,
			fmt.Errorf("invalid Retention %v: want %v to MaxRetention (%v)", opts.Retention, minRetention, MaxRetention))
	}
	if opts.Replicas < 0 {
		errs = append(errs, fmt.Errorf("negative Replicas %d", opts.Replicas))
	}
	if len(errs) > 0 {
		return opts, fmt.Errorf("%w: %w", gossip.ErrConfig, errors.Join(errs...))
	}
	return opts, nil
}

// SubscribeOptions says where a subscription starts. With nil or zero options, it starts with the events that are
// published after the call.
type SubscribeOptions struct {
	// From is the position from which to resume, taken from [Event.Position], [Bus.Position] or Progress. The zero
	// Position, which is the default, means that the subscription does not resume.
	From Position

	// Replay makes the subscription start with the first event of each sender. By default, earlier events are omitted.
	// A replay reports gaps for the events that are no longer retained, and for senders that have crashed. Replay has
	// no effect if From is set.
	Replay bool

	// Progress, if not nil, is called with the subscription's position while there is nothing to deliver: when the
	// subscription has started, and then after each minute without an event. Save the position as you save an
	// [Event.Position]. Otherwise, the saved position of a quiet topic grows older than [MaxRetention], and resuming
	// from it yields an [Untracked] gap.
	//
	// The iterator calls Progress on the goroutine that ranges over it, between two iterations. The position therefore
	// covers exactly the events that the loop has received.
	Progress func(Position)
}
