//go:build race

package members_test

// raceEnabled reports whether the race detector is on, which makes tests many times slower.
const raceEnabled = true
