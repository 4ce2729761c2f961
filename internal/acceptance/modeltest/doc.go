// Package modeltest is a model-based, black-box test of the guarantees in docs/guide/durability.md. It contains
// only tests.
//
// Each seed generates a plan of writes, deletions, versioned writes and TTLs, mixed with crashes, clean restarts,
// wiped, damaged and copied disks, partitions, clock jumps and outages that last weeks. The plan runs in virtual
// time on nodes with different KeepInfos. After each step, an oracle checks the entries of every node against these
// guarantees:
//
//   - A value that a node has returned or persisted disappears only through its TTL, a newer write or a deletion.
//   - A deletion stays in effect for 30 times TombstoneTTL, as long as a node that has the tombstone survives.
//   - A versioned write overrides a deletion that is older than TombstoneTTL.
//   - Connected nodes converge.
//   - A clean restart does not change the entries that the node persists.
//   - A node returns only values that were written, with the timestamps that their writers first reported.
//
// The oracle must stay independent of the implementation. It uses only the public API, and knows nothing about
// digests, origins or the disk format.
//
// By default, go test runs a fixed sample of plans, or two with -short. GRAPEVINE_MODEL=count,seed runs count plans,
// starting at seed:
//
//	GRAPEVINE_MODEL=2000,1000000 go test -timeout=1h ./internal/acceptance/modeltest
//
// The first failure of each kind is shrunk to the steps that cause it.
package modeltest
