// Package bottlenecktest tests that a cluster recovers when all of its traffic passes one narrow link or broker. The nodes
// are real, with keys, and run on the hosts of a simulation.
//
// # The models
//
// A bottleneck is one queue that is served at a fixed rate. Its capacity is in messages for a gossiptest.Broker, and
// in packets or bytes for a model of TCP under streamtransport. That model has retransmissions, a congestion window and
// delayed acknowledgments, because a storm consists largely of handshakes and of packets that are sent again.
//
// # The oracle
//
// A cluster has recovered once every node lists all members as alive, has the writes that were made when the fault ended, and
// the queue is short. That must then last for a minute, although the queue may approach two seconds while the nodes confirm
// their returns, half a minute later (rule G15). Within another 20 s, the traffic must be near its rate before the fault.
//
// # Running the tests
//
// By default, go test runs the first two cases of each table, with one seed or with as many as GOSSIPTEST_RUNS says. With -short it runs the
// first, mostly with half the nodes, and with GRAPEVINE_FULL=1 all of them. This command measures the lowest capacity at which a cluster
// recovers:
//
//	go test ./internal/acceptance/bottlenecktest -v -run=TestLowestCapacity -lowest
package bottlenecktest
