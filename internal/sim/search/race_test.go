//go:build race

package search_test

// defaultSeeds is low because the race detector makes simulations many times slower.
const defaultSeeds = 4

// everyTrace is the sampling interval of TestTracesAreRecorded, which runs every nth recorded simulation.
const everyTrace = 50
