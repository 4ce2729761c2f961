// Package archtest checks the layering of the repository, the determinism of the protocol, and the versions in
// go.mod.
package archtest
