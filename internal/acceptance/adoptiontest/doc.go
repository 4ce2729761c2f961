// Package adoptiontest tests pods with random names that share one database, with Config.SharedStore.
//
// The scenarios follow the rules D1 to D10 of docs/internals/store.md. Many of them use probes: a probe starts a pod on a copy of the
// database, and so shows what would be left if all pods crashed at that instant. TestSearch combines the same events at random. Size it
// with GOSSIPTEST_RUNS and GOSSIPTEST_BASE.
package adoptiontest
