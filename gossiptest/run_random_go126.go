//go:build go1.26

package gossiptest

import (
	"testing"
	"testing/cryptotest"
)

// seedCrypto seeds crypto/rand until t ends, unless t runs in parallel with other tests.
func seedCrypto(t *testing.T, seed uint64) {
	defer func() { _ = recover() }() // SetGlobalRandom panics in a parallel test
	cryptotest.SetGlobalRandom(t, seed)
}
