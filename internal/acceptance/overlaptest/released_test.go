package overlaptest

// released returns the code of the latest release. It is in the history of the repository, so .ci/released/overlaps replaces this
// file with testdata/released.go.txt.
func released() startFunc { return nil }
