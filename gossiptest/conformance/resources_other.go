//go:build !unix

package conformance

const hasDescriptors = false

func descriptors() []int                { return nil }
func sockets() []socket                 { return nil }
func (socket) hold() (shutdown func())  { return func() {} }
func denyDescriptors() (restore func()) { return func() {} }
