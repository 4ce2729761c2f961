//go:build race

package core_test

// raceEnabled reports whether the race detector is on, which makes tests many times slower.
const raceEnabled = true
