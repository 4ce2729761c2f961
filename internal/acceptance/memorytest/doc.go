// Package memorytest measures the live heap of real nodes. It is a package of its own, and its tests do not run in
// parallel, so that nothing else allocates meanwhile.
//
// The tests start and stop their nodes themselves, and not with package gossiptest. A simulation records every step and write, and
// gossiptest.NewNode keeps each node until its test ends, so the heap of the kit would be measured with that of the nodes.
package memorytest
