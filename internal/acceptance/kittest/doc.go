// Package kittest tests the simulated hosts of package gossiptest through its public API: their connections, packets and
// name lookups, the order of their writes, and what a failure report says about them. It also tests what the kit does about
// mistakes in its use.
package kittest
