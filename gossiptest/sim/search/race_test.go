//go:build race

package search_test

// defaultSeeds is low, since the race detector makes simulations many times slower.
const defaultSeeds = 4

// everyTrace is one in how many recorded simulations TestTracesAreRecorded runs.
const everyTrace = 50
