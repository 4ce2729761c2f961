//go:build !linux

package conformance

func denyReads(string) (restore func()) { return func() {} }
