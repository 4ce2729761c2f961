//go:build !linux

package conformance

// A dirWatch records the changes to the files under a directory, which only Linux supports.
type dirWatch struct{}

func watchDir(string) *dirWatch { return nil }

func (*dirWatch) close()                {}
func (*dirWatch) changes() []fileChange { return nil }
