// Package modeltest holds a black-box test of the durability promises in docs/guide/durability.md. It has no code
// other than tests.
//
// A seed generates a plan: writes, deletions, versioned writes and TTLs, mixed with crashes, clean restarts,
// wiped, damaged and copied disks, partitions, clock jumps and absences of weeks. The plan runs on nodes with
// different KeepInfos in virtual time. After each step, an oracle compares what the nodes show with these
// promises:
//
//   - A value that a node has shown or stored goes away only through its TTL, a newer write or a deletion.
//   - A deletion holds for 30 times TombstoneTTL, as long as a node that has it survives.
//   - A versioned write takes effect over a deletion that is older than TombstoneTTL.
//   - Connected nodes converge.
//   - A clean restart changes nothing that the node keeps.
//   - A node shows only values that were written, with the stamps that their writers first showed.
//
// The oracle must stay independent of the implementation: it uses only the public API, and knows nothing of
// digests, origins or the disk format.
//
// By default, go test runs a fixed sample. GRAPEVINE_MODEL=count,seed runs count plans, starting at that seed:
//
//	GRAPEVINE_MODEL=2000,1000000 go test -timeout=1h ./internal/acceptance/modeltest
//
// The first failure of each kind is reduced to the steps that cause it.
package modeltest
