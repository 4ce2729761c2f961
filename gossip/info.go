package gossip

import "time"

// Info holds the value under one key, with its writer, stamp and lifetime.
type Info struct {
	Value   []byte        // the caller's own copy
	Stamp   time.Time     // when it was written, by the clock that orders infos; may be a bit ahead
	TTL     time.Duration // lifetime from Stamp on; 0: for ever
	Expires time.Time     // end of that lifetime, by this node's clock; zero: never
	Hops    int           // links that it has crossed; 0: written here
	NodeID  NodeID        // origin

	// Age is the time since the origin wrote it, as the nodes on its way measured. It does not
	// depend on how their clocks are set.
	Age time.Duration

	// Known is the time since this node received it. For an info that came while the node joined,
	// it is Age, since the network knew the info before.
	Known time.Duration

	// Own reports whether this Gossip wrote the info. It is false for all infos from before a restart,
	// those from the Store included.
	Own bool
}
