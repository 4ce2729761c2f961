//go:build !unix

package conns

func probeSocket(uintptr) (isReadable, isClosed bool) { return false, false }
