package gossip

import "time"

// Info is the value under one key, with what is known of its origin.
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

	// Own says that this Gossip wrote it. Infos from before a restart are not its own, whoever wrote
	// them, and whether they come back from the peers or from the Store.
	Own bool
}
