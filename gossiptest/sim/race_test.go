//go:build race

package sim_test

// raceEnabled reports whether the race detector is on, which makes simulations many times slower.
const raceEnabled = true
