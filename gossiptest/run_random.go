package gossiptest

import (
	"math/rand"
	randv2 "math/rand/v2"
	"testing"
	"testing/cryptotest"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// seedGlobals seeds the global source of math/rand and crypto/rand for the duration of the
// test t. Libraries that use these sources then behave deterministically. With the runtime overlay of gossiptest/locks
// -seeded, it also seeds the runtime, which includes the global source of math/rand/v2.
func seedGlobals(t *testing.T, seed uint64, order seeded.Order) {
	t.Cleanup(seeded.Start(seed, order))
	rand.Seed(int64(seed))                          //lint:ignore SA1019 libraries use the global source
	t.Cleanup(func() { rand.Seed(randv2.Int64()) }) //lint:ignore SA1019 as above
	seedCrypto(t, seed)
}

// seedCrypto seeds crypto/rand until t ends, unless t runs in parallel with other tests.
func seedCrypto(t *testing.T, seed uint64) {
	defer func() { _ = recover() }() // SetGlobalRandom panics in a parallel test
	cryptotest.SetGlobalRandom(t, seed)
}
