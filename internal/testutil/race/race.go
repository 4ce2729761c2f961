// Package race tells tests whether the race detector is on, so that slow ones can reduce their workload.
package race

// Enabled reports whether the program was built with -race.
const Enabled = enabled
