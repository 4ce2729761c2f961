// Package archtest checks the layering of the repository and the determinism of the protocol.
package archtest
