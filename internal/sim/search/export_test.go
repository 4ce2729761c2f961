package search

import "github.com/grapevine-go/grapevine/gossiptest/sim"

// SeedsWith is like SeedsOf, but simulates each schedule with the function that is its first argument.
var SeedsWith = seedsOf

// MeetOn is like Meet, and also returns the Swarm.
func MeetOn(seed uint64) (Meeting, *sim.Swarm, error) {
	m := new(meeting)
	result, err := m.run(seed)
	return result, m.s, err
}
