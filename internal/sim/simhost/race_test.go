//go:build race

package simhost_test

// raceEnabled is true where the race detector makes everything many times slower.
const raceEnabled = true
