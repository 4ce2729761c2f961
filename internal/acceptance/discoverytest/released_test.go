package discoverytest

// released returns the code of release 12. It is in the history of the repository, so .ci/released/linked replaces this file with
// testdata/released.go.txt.
func released() startFunc { return nil }
