//go:build race

package simhost_test

// raceEnabled reports whether the race detector is on, which slows simulations down many times.
const raceEnabled = true
