package gossip

import (
	"context"
	"iter"
)

// A Reader reads the entries of a node. Code that accepts a Reader, a [Writer] or a [Watcher] instead of a [*Gossip]
// can be tested with the mocks in package gossiptest/gossipmock. A *Gossip and a *grapevine.Node implement all three.
type Reader interface {
	// GetInfo returns the value stored under key, or an error wrapping ErrNotFound. See [Gossip.GetInfo].
	GetInfo(key string) ([]byte, error)

	// Infos returns the live entries whose keys start with prefix, in key order. See [Gossip.Infos].
	Infos(prefix string) iter.Seq2[string, Info]
}

// A Writer writes and deletes entries.
type Writer interface {
	// Put writes a copy of val under key. See [Gossip.Put].
	Put(ctx context.Context, key string, val []byte, opts *WriteOptions) error

	// Delete deletes key. See [Gossip.Delete].
	Delete(ctx context.Context, key string, opts *WriteOptions) error
}

// An Announcer publishes entries that last until they are withdrawn.
type Announcer interface {
	// Announce sets key to a copy of val until withdraw is called. See [Gossip.Announce].
	Announce(ctx context.Context, key string, val []byte) (withdraw func(), err error)
}

// A Watcher reports changes to entries.
type Watcher interface {
	// Watch follows the entries whose keys match pattern, which is a key prefix or a regular expression that
	// begins with "^". It yields the existing entries, and then their changes. See [Gossip.Watch].
	Watch(ctx context.Context, pattern string, opts *WatchOptions) (iter.Seq[Event], error)
}

// A Replica groups the methods that read, write and watch entries.
type Replica interface {
	Reader
	Writer
	Watcher
}

var (
	_ Replica   = (*Gossip)(nil)
	_ Announcer = (*Gossip)(nil)
)
