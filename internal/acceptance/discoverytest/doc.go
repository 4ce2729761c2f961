// Package discoverytest tests clusters whose only seed is "*", which means any other node on their message broker. The nodes are real,
// with keys, and run on the hosts of a simulation.
//
// # The models
//
// The broker is a gossiptest.Broker. The seed chooses whether it delivers a message to all subscribers of its inbox, is a work queue, or
// lets a new subscriber take over. Some cases add a denied permission, a client that hides errors, or a broker that allows each
// process only one connection.
//
// # The oracle
//
// The tests use only the public API. Unless a case says otherwise, every node sets WaitReady, and only the first one is bootstrapped.
// A node that becomes ready must hold every entry that was confirmed before it started. At the end of a case, all nodes must list each
// other as members, hold all entries, pass on new writes, and report no problem in their status.
//
// # Running the tests
//
// Each case runs with one seed, or with as many as GOSSIPTEST_RUNS says. With -short, go test runs one row of each table, and shortens
// the idle periods. GRAPEVINE_FULL=1 also measures the traffic of clusters of up to 100 nodes.
//
// The tests do not run in parallel, because the simulator could then not seed crypto/rand, from which msgtransport draws. A seed
// does not fix the order of the goroutines in msgtransport, so replay a failure with -cpu 1, and more than once if necessary.
package discoverytest
