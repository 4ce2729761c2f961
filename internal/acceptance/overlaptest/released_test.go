package overlaptest

// released returns the code of earlier releases, by their numbers. It is in the history of the repository, so
// .ci/released/overlaps replaces this file with testdata/released.go.txt.
func released() map[release]startFunc { return nil }
