// Package defaultstest searches for lost writes in clusters that use only the settings of the README's first snippet:
// Cluster, an address and Seeds. The nodes are whole ones, in a gossiptest.Deployment.
//
// # The search
//
// TestReplacements starts one to five nodes, and replaces each of them at least once while they put and delete keys. It
// varies the seeds, the addresses, the machines, the order and the pace, and adds late networks, partitions and crashes. Like a rolling
// update, it waits for Start to return before it goes on.
//
// # The oracle
//
// The oracle knows only what the calls have returned, and what each node showed when it stopped. It checks these promises:
//
//   - An accepted write is lost only if the Close of a node that had it returned an error, or if the last node that had it
//     crashed or was stopped with no other node running.
//   - A node does not become ready on its own while a seed that has entries is running.
//   - Every node becomes ready, unless it waits for a seed that is gone for good.
//   - Close returns nil when a whole cluster stops, together or one node after another.
//
// Another node counts as running only if its address is a seed of the stopping node, or has been that of a member. A node
// without seeds that no node has dialed yet cannot be told from one that was always alone, whose Close must stay quiet. Nor can
// a group of nodes that has never met the others be told from a whole cluster. The search counts such losses separately.
//
// # Running the search
//
// By default, go test runs a fixed sample of the seeds, and a smaller one with -short. GOSSIPTEST_RUNS sets their number, and
// GOSSIPTEST_BASE chooses other seeds. A failure is shrunk to the writes, partitions and crashes that it needs, and its report
// has the command that replays it:
//
//	GOSSIPTEST_RUNS=5000 go test -run='^TestReplacements$' ./internal/acceptance/defaultstest
package defaultstest
