//go:build !unix

package conformance

const hasDescriptors = false

func descriptors() []int                { return nil }
func sockets() []socket                 { return nil }
func (socket) shutdown()                {}
func denyDescriptors() (restore func()) { return func() {} }
