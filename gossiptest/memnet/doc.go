// Package memnet provides an in-memory network for tests. [Network.Listen] returns transports that can dial each
// other without sockets, and the other methods of [Network] add latency, partitions and crashes. To run gossip
// nodes on such a network, pass it to gossiptest.NewNode.
//
// The network starts no goroutines and uses no randomness. It measures time on the clock passed to [New], so a
// test that uses a manual clock or a [testing/synctest] bubble never waits in real time.
//
// # Comparison with gossiptest.Run
//
// Here, a partition holds frames back and delivers them in order after [Network.Heal], so links survive it, as a TCP
// connection survives a short outage by retransmitting. In gossiptest.Run and gossiptest.Weather, a partition drops
// frames, and a link that has lost one closes. Use memnet to script an exact sequence of events, and gossiptest.Run to
// search for failures under random faults. To limit rates or MTUs here, use gossiptest.Wrap.
package memnet
