package quic

import "net"

// Port returns the port that t has bound, which Addr does not show if Options.Advertise is set.
func (t *Transport) Port() int { return t.socket.LocalAddr().(*net.UDPAddr).Port }
