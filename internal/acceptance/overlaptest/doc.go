// Package overlaptest tests what happens when two processes use one store, as they do when a deploy starts the new process
// before it stops the old one. The processes are real nodes in virtual time, on a database that keeps the contract of
// storage.Store.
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
// By default, go test runs a fixed sample of the seeds and of the calls, and a smaller one with -short. GRAPEVINE_FULL=1 selects
// the full size. The cases with a process of the latest release are skipped unless .ci/released/overlaps runs the tests.
//
// GRAPEVINE_OVERLAPS=count,seed runs count random histories, starting at seed. GRAPEVINE_TRACE=1 prints each write to the
// database and the warnings of the processes, and GRAPEVINE_TRACE=reads adds the reads:
//
//	GRAPEVINE_OVERLAPS=1,1234 GRAPEVINE_TRACE=1 go test -v -run=TestOverlaps ./internal/acceptance/overlaptest
//
// A test that visits each call of the store has a subtest for each call, which -run can select.
package overlaptest
