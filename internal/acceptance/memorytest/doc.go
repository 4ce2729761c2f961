// Package memorytest measures the live heap of real nodes. It is a package of its own, and its tests do not run in
// parallel, so that nothing else allocates meanwhile.
package memorytest
