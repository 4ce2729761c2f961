// Package discoverytest tests clusters whose only seed is "*", which means any other node on their message broker. The nodes are real,
// with keys, and run in virtual time.
//
// # The models
//
// Each case runs on three kinds of broker. One delivers a message to all subscribers of its inbox. A work queue delivers it to one of
// them, and keeps it while it has no subscriber. The third closes a subscription when another one to the same inbox begins, as MQTT does if
// the client ID depends on the inbox. A fourth kind, which allows each process only one connection, has cases of its own.
//
// # The oracle
//
// The tests use only the public API. Unless a case says otherwise, every node sets WaitReady, and only the first one is bootstrapped.
// A node that becomes ready must hold every entry that was confirmed before it started. At the end of a case, all nodes must list each
// other as members, hold all entries, pass on new writes, and report no problem in their status.
//
// # Running the tests
//
// With -short, go test runs each case with one seed, and by default with two. GRAPEVINE_FULL=1 runs 20 seeds, and measures clusters of
// up to 100 nodes. A seed fixes the choices of the nodes and the losses, but not those of msgtransport.
package discoverytest
