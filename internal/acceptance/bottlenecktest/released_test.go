package bottlenecktest

// released returns the code of earlier releases, by their numbers. It is in the history of the repository, so
// .ci/released/bottlenecks replaces this file with testdata/released.go.txt.
func released() map[int]startFunc { return nil }
