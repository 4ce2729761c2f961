//go:build !race

package search_test

const defaultSeeds = 40

// everyTrace is the sampling interval of TestTracesAreRecorded, which runs every nth recorded simulation.
const everyTrace = 1
