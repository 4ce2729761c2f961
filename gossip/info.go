package gossip

import "time"

// An Info is an entry in the replicated store: the value of one key, together with its writer, timestamp and TTL.
type Info struct {
	// Value is a copy of the entry's value. The caller may modify it.
	Value []byte

	// Stamp is the timestamp of the write, which decides conflicts. It comes from a hybrid logical clock, so it may
	// be slightly ahead of wall time.
	Stamp time.Time

	// TTL is the entry's time to live, measured from Stamp. Zero means that the entry never expires. An announced
	// entry is the exception: its TTL counts from its latest refresh, although Stamp stays near the time of the
	// announcement. Use Expires to learn when an entry ends.
	TTL time.Duration

	// Expires is when the entry expires, on this node's clock. It is the zero time if the entry never expires.
	Expires time.Time

	// Hops is the number of links that the entry traversed to reach this node. It is 0 for a local write, and
	// for an entry that this node has restored from its Store.
	Hops int

	// NodeID identifies the node that wrote the entry, even if another node has since restored the entry from its Store.
	NodeID NodeID

	// Age is the time since the entry was written. It is accumulated by the nodes that forward the entry, so it is
	// not affected by clock skew.
	Age time.Duration

	// Known is how long ago this node received the entry. If the node received the entry while it was joining,
	// Known equals Age instead, because the cluster had the entry before this node did. Known also equals Age if
	// the entry was written before the node started, and arrived before the node was ready.
	Known time.Duration

	// Own reports whether this Gossip wrote the entry. It is false for entries that the node wrote before a
	// restart, including those loaded from the Store.
	//
	// The entries of an earlier run still have the node's NodeID, by which a restarted program can find them.
	Own bool

	// Announced reports whether the entry was written by [Gossip.Announce]. Such an entry is valid only while its writer
	// runs, so leave it out of backups. [Gossip.AddInfos] skips it.
	Announced bool
}
