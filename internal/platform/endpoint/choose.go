package endpoint

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// chooseAddr picks the local address that other machines are most likely to reach. If that is a guess, doubt explains
// it. If the choice is ambiguous, chooseAddr returns an error.
func chooseAddr(locals []localAddr) (ip netip.Addr, doubt string, err error) {
	best, all := preferred(locals)
	if len(best) == 0 {
		return ip, "", errors.New("this machine has no address: Advertise is needed")
	}
	for _, l := range best {
		what, replaces := confinement(l, locals)
		if what == "" {
			continue
		}
		others, _ := preferred(filter(locals, func(o localAddr) bool {
			confined, _ := confinement(o, locals)
			return o.ip.IsGlobalUnicast() && confined == "" && replaces(o)
		}))
		switch {
		case len(others) == 1 && translated.Contains(l.ip):
			return others[0].ip, "", nil
		case len(others) == 1, len(others) > 1 && len(best) == 1:
			return others[0].ip, fmt.Sprintf("chose %v among %s, because %v %s", others[0], list(all, others), l, what), nil
		case len(best) == 1:
			return l.ip, fmt.Sprintf("%v %s", l, what), nil
		}
	}
	switch l := best[0]; {
	case len(best) > 1 && l.ip.Is6() && len(filter(best, l.sharesDevice)) == len(best):
		return l.ip, fmt.Sprintf("chose %v among %s, and cannot tell which of them is permanent", l, list(best)), nil
	case len(best) > 1:
		return ip, "", fmt.Errorf("this machine has several addresses: %s; Advertise is needed", list(all))
	case l.ip.IsLoopback():
		return l.ip, fmt.Sprintf("other machines cannot reach the loopback address %v, and this machine has no other; "+
			"its network may not be up yet", l.ip), nil
	case l.isTransient:
		return l.ip, fmt.Sprintf("%v is a temporary address", l), nil
	case l.ip.IsPrivate() && hasPublicSibling(l, locals):
		return l.ip, fmt.Sprintf("%v shares its interface with a public address, and may be reachable only from this machine", l), nil
	default:
		return l.ip, "", nil
	}
}

// preferred returns the best addresses among locals, and all the candidates that it has considered. It prefers IPv4 to
// IPv6, and a private address on the default route's interface to any other. Loopback addresses are candidates only if
// there are no others.
//
// If the default route's interface has only public addresses, preferred takes the private address of another interface,
// but not that of a tunnel, which may lead anywhere.
func preferred(locals []localAddr) (best, all []localAddr) {
	all = filter(locals, func(l localAddr) bool { return l.ip.IsGlobalUnicast() })
	if len(all) == 0 {
		all = filter(locals, func(l localAddr) bool { return l.ip.IsLoopback() })
	}
	all = narrow(all, func(l localAddr) bool { return l.ip.Is4() })
	routed := filter(all, localAddr.isRouted)
	best = filter(all, func(l localAddr) bool { return l.ip.IsPrivate() && l.isRouted() == (len(routed) > 0) })
	if len(best) == 0 && !slices.ContainsFunc(routed, func(l localAddr) bool { return !isPublic(l.ip) }) {
		best = filter(all, func(l localAddr) bool { return l.ip.IsPrivate() && !l.isVirtual() })
	}
	if len(best) == 0 {
		best = all
	}
	best = narrow(best, func(l localAddr) bool { return !l.isTransient })
	if len(best) > 1 && best[0].ip.Is6() {
		// The system lists IPv6 addresses by age. Sort them, so that a restart does not change the choice.
		slices.SortFunc(best, func(a, b localAddr) int {
			switch {
			case looksRandom(a.ip) == looksRandom(b.ip):
				return a.ip.Compare(b.ip)
			case looksRandom(a.ip):
				return 1
			}
			return -1
		})
	}
	return best, all
}

var (
	translated = netip.MustParsePrefix("192.0.0.0/29")  // for 464XLAT and DS-Lite; RFC 7335
	carrierNAT = netip.MustParsePrefix("100.64.0.0/10") // RFC 6598
)

// isPublic reports whether ip may be reachable from the internet.
func isPublic(ip netip.Addr) bool {
	ip = ip.Unmap()
	return ip.IsGlobalUnicast() && !ip.IsPrivate() && !translated.Contains(ip) && !carrierNAT.Contains(ip)
}

// confinement says why l seems to be reachable only from this machine, or returns "". The function replaces then reports
// whether another address may be advertised instead.
func confinement(l localAddr, locals []localAddr) (why string, replaces func(localAddr) bool) {
	isElsewhere := func(o localAddr) bool { return !l.sharesDevice(o) && !o.isVirtual() }
	switch {
	case translated.Contains(l.ip):
		return "belongs to this machine's translation of IPv4 to IPv6 (464XLAT), so other machines cannot reach it",
			func(localAddr) bool { return true }
	case isGuestNAT(l):
		return "looks like the NAT address that every guest of VirtualBox or QEMU has, which other machines cannot reach", isElsewhere
	case l.ip.Is4() && l.ip.As4()[0] == 10 && hasPublicSibling(l, locals):
		// Other providers put their real private network on the public interface, so the public address is no replacement.
		return "shares its interface with a public address, and may be an anchor address that only this machine can reach",
			func(o localAddr) bool { return isElsewhere(o) && o.ip.Is4() && o.ip.IsPrivate() }
	}
	return "", nil
}

// isGuestNAT reports whether l is the address that the user-mode NAT of VirtualBox, QEMU or slirp4netns gives to all of its
// guests. The gateway tells it from the same address in an ordinary network, whose gateway ends in 1.
func isGuestNAT(l localAddr) bool {
	if !l.isRouted() {
		return l.ip == netip.AddrFrom4([4]byte{10, 0, 2, 15})
	}
	if !l.ip.Is4() {
		return false
	}
	b := l.ip.As4()
	return b[0] == 10 && b[1] == 0 && (b[3] == 15 || b[3] == 100) && l.gateway == netip.AddrFrom4([4]byte{10, 0, b[2], 2})
}

// hasPublicSibling reports whether l is an IPv4 address whose interface also has a public IPv4 address.
func hasPublicSibling(l localAddr, locals []localAddr) bool {
	return l.ip.Is4() && slices.ContainsFunc(locals, func(o localAddr) bool { return l.sharesDevice(o) && o.ip.Is4() && isPublic(o.ip) })
}

// looksRandom reports whether the IPv6 address ip could be a temporary one. It cannot if its interface identifier is short,
// as a configured one is, or is derived from a MAC address.
func looksRandom(ip netip.Addr) bool {
	b := ip.As16()
	return [4]byte(b[8:12]) != [4]byte{} && (b[11] != 0xff || b[12] != 0xfe)
}

// virtualDevices lists how the names of interfaces begin that belong to VPNs, container networks and hypervisors.
var virtualDevices = []string{
	"tun", "tap", "utun", "wg", "tailscale", "zt", "nebula", "ppp", "ipsec", "vti", "gre",
	"docker", "br-", "podman", "cni", "flannel", "cilium", "vxlan", "weave", "kube-", "nodelocaldns", "lxc", "lxd",
	"virbr", "vboxnet", "vmnet", "vEthernet",
}

// isVirtual reports whether the interface of l is a tunnel, or leads only to the machine's containers or guests.
func (l localAddr) isVirtual() bool {
	return l.isPointToPoint || l.device == "lo" ||
		slices.ContainsFunc(virtualDevices, func(prefix string) bool { return strings.HasPrefix(l.device, prefix) })
}

func (l localAddr) isRouted() bool                { return l.gateway.IsValid() }
func (l localAddr) sharesDevice(o localAddr) bool { return l.device == o.device }

// filter returns a new slice with the addresses for which keep returns true.
func filter(all []localAddr, keep func(localAddr) bool) []localAddr {
	return slices.DeleteFunc(slices.Clone(all), func(l localAddr) bool { return !keep(l) })
}

// narrow is like filter, but keeps all addresses if it would otherwise keep none.
func narrow(all []localAddr, keep func(localAddr) bool) []localAddr {
	if kept := filter(all, keep); len(kept) > 0 {
		return kept
	}
	return slices.Clone(all)
}

// list describes the addresses in the given groups, each once.
func list(groups ...[]localAddr) string {
	var names []string
	for _, l := range slices.Concat(groups...) {
		if !slices.Contains(names, l.String()) {
			names = append(names, l.String())
		}
	}
	return strings.Join(names, ", ")
}
