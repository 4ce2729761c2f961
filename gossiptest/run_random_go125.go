//go:build !go1.26

package gossiptest

import "testing"

// seedCrypto does nothing, because crypto/rand cannot be seeded before Go 1.26.
func seedCrypto(*testing.T, uint64) {}
