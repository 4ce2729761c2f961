// Package overlaptest tests what happens when two processes use one store, as they do when a deploy starts the new process
// before it stops the old one. Each process is a real node on a host of gossiptest.Run, with a connection to one gossiptest.Database.
//
// # The oracle
//
// The oracle is a ledger of what the calls of the public API have returned. It compares the ledger with what a fresh node
// reads from a copy of the database, and knows nothing about how a node stores its entries.
//
// # The search
//
// TestOverlaps plays random overlaps of the kinds that search_test.go lists, and checks these promises:
//
//   - No confirmed write is lost, and no confirmed deletion is undone, whether it was made before, during or after the overlap.
//   - A process stores again within two minutes of each fault, and the store then holds every entry that it shows.
//   - The processes never all stop.
//
// The other tests aim at one situation each. Many of them repeat it with a fault at each call of the store.
// Some have only one process, whose store is full, fails over, or never answers a call.
//
// # Running the tests
//
// Each table runs one row with -short, and three by default. GRAPEVINE_FULL=1 runs every row, and adds the scenarios that store
// megabytes. A test that repeats its scenario at each call of the store visits one call, or three at the full size. GOSSIPTEST_BASE chooses
// other rows, calls and seeds, and GRAPEVINE_EXHAUSTIVE=1 visits every call of every row.
//
// The cases with a process of the latest release are skipped unless .ci/released/overlaps runs the tests.
//
// GOSSIPTEST_RUNS sets the size of the search:
//
//	GOSSIPTEST_RUNS=1000 go test -run='^TestOverlaps$' ./internal/acceptance/overlaptest
//
// A failure prints the command that replays it. Add -short or GRAPEVINE_FULL=1 if the failed run had it. A replay logs each call of the store,
// and the warnings of the processes.
package overlaptest
