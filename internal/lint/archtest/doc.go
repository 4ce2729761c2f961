// Package archtest checks the layering of the repository, the determinism of the protocol, the versions in
// go.mod, and how much code an importer compiles.
package archtest
