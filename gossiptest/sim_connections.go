package gossiptest

import "fmt"

// ConnectionModel describes how the connections of [Host.Listen] and [Host.Dial] buffer and deliver their bytes. A zero field selects
// its default.
type ConnectionModel struct {
	// Buffer is the number of bytes that one end may have written and the other has not read. A write blocks beyond that. Zero means
	// 256 KiB. With a large buffer and a [fault.HostRate], a small message waits behind the large ones that were written before it.
	Buffer int

	// Packet is the largest number of bytes that arrive together. Zero means 32 KiB, which takes few steps of the simulation. Lower it
	// for a line that needs seconds for that much, or a busy connection appears to be silent.
	Packet int
}

// Connections sets the model of all connections from now on, including the open ones. It panics if a field of m is negative.
func (s *Sim) Connections(m ConnectionModel) {
	if m.Buffer < 0 || m.Packet < 0 {
		panic(fmt.Sprintf("gossiptest: invalid ConnectionModel: %+v", m))
	}
	s.world.SetStreamSizes(m.Buffer, m.Packet)
}
