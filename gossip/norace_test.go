//go:build !race

package gossip_test

// raceEnabled reports whether the race detector is on. Slow tests use it to reduce their workload.
const raceEnabled = false
