package simhost

import (
	"net/netip"
	"strings"
)

// IP returns the IP address of a host, which is 10.0.0.i for the i-th host.
func IP(host int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(host >> 8), byte(host)}) }

// HostOfIP returns the index of the host that has the given IP address, and whether the address is in the hosts'
// range, 10.0.0.0/16. The host need not exist.
func HostOfIP(ip netip.Addr) (host int, ok bool) {
	if ip = ip.Unmap(); !ip.Is4() {
		return 0, false
	}
	b := ip.As4()
	return int(b[2])<<8 | int(b[3]), b[0] == 10 && b[1] == 0
}

// A Target describes what a stream is dialed to, apart from the host.
type Target struct {
	Port     int        // 0 reaches only the listener that serves all ports
	Loopback netip.Addr // the loopback address that a host dialed to reach itself; otherwise zero
	Strict   bool       // whether the stream is strict even without World.StrictTCP
}

// ip returns the address that the given host has on a stream to t.
func (t *Target) ip(host int) netip.Addr {
	if t.Loopback.IsValid() {
		return t.Loopback
	}
	return IP(host)
}

// accepts reports whether a socket that is bound to the first address receives what is sent to the second. An
// unspecified or zero address stands for all addresses of the host.
func accepts(bound, to netip.Addr) bool {
	return !bound.IsValid() || bound.IsUnspecified() || bound == to
}

// IANA's range of ephemeral ports.
const firstEphemeral, ephemeralPorts = 49152, 1 << 14

// freePort returns the next ephemeral port that is not in use, or 0 if all are. The caller must hold World.mu.
func freePort[S any](e *endpoint, used map[int]*S) int {
	for range ephemeralPorts {
		e.portsMade++
		if port := firstEphemeral + e.portsMade%ephemeralPorts; used[port] == nil {
			return port
		}
	}
	return 0
}

func loopback() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 1}) }

// Loopback returns the loopback address that a host reaches when it dials or sends to the given name or IP address, and whether
// there is one. As in package net, an unspecified address and an empty name also stand for the host itself.
func Loopback(name string) (netip.Addr, bool) {
	if name == "" || IsLocalhost(name) {
		return loopback(), true
	}
	ip, err := netip.ParseAddr(name)
	ip = orLoopback(ip.Unmap())
	return ip, err == nil && ip.IsLoopback()
}

// IsLocalhost reports whether name is "localhost", in any spelling that DNS treats as equal.
func IsLocalhost(name string) bool {
	return strings.EqualFold(strings.TrimSuffix(name, "."), "localhost")
}

// orLoopback returns the address that a socket reaches when it sends to ip. The unspecified address reaches the
// host itself.
func orLoopback(ip netip.Addr) netip.Addr {
	if ip.IsUnspecified() {
		return loopback()
	}
	return ip
}
