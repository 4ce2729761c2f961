package endpoint

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// A localAddr is one of the machine's addresses.
type localAddr struct {
	ip             netip.Addr
	device         string     // the name of the network interface
	gateway        netip.Addr // valid only if the default route uses this interface; 0.0.0.0 if that route has no gateway
	isTransient    bool       // whether it is an IPv6 address that will soon stop working
	isPointToPoint bool       // whether the interface has a single peer, as most tunnels do
}

func (l localAddr) String() string { return l.ip.String() + " (" + l.device + ")" }

// localAddrs returns the addresses of all interfaces that are up and running. It omits container bridges, which
// other machines cannot reach, and virtual IP addresses, which may move to another machine.
func localAddrs() ([]localAddr, error) {
	devices, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	// These files exist only on Linux.
	routes, _ := os.ReadFile("/proc/net/route")
	table, _ := os.ReadFile("/proc/net/if_inet6")
	const interfaces = "/sys/class/net"
	routed, gateway := defaultRoute(routes)
	transient := transientAddrs(table)
	var locals []localAddr
	for _, d := range devices {
		isConnected := d.Flags&net.FlagUp != 0 && d.Flags&net.FlagRunning != 0
		if !isConnected || d.Name != routed && isInnerBridge(interfaces, d.Name) {
			continue
		}
		addrs, err := d.Addrs()
		if err != nil {
			return nil, err
		}
		for _, ip := range withoutVirtual(addrs) {
			l := localAddr{ip: ip, device: d.Name, isTransient: slices.Contains(transient, ip),
				isPointToPoint: d.Flags&net.FlagPointToPoint != 0}
			if d.Name == routed {
				l.gateway = gateway
			}
			locals = append(locals, l)
		}
	}
	return locals, nil
}

// isInnerBridge reports whether the named interface is a bridge that connects only containers or virtual machines,
// such as docker0. The argument dir is the sysfs directory that describes the network interfaces.
func isInnerBridge(dir, name string) bool {
	if _, err := os.Stat(filepath.Join(dir, name, "bridge")); err != nil {
		return false
	}
	cards, _ := filepath.Glob(filepath.Join(dir, name, "lower_*", "device"))
	// A bridge also reaches the outside if it has a port that is stacked on another interface, as a VLAN is.
	stacked, _ := filepath.Glob(filepath.Join(dir, name, "lower_*", "lower_*"))
	return len(cards)+len(stacked) == 0
}

// withoutVirtual takes the addresses of one interface, in the order that the operating system lists them, and
// returns their IPs. It omits any IPv4 address in the same subnet as an earlier one, because that is typically a
// virtual IP that a tool such as keepalived moves between machines.
func withoutVirtual(addrs []net.Addr) (ips []netip.Addr) {
	var networks []netip.Prefix
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		hasIt := func(network netip.Prefix) bool { return network.Contains(p.Addr()) }
		if err != nil || slices.ContainsFunc(networks, hasIt) {
			continue
		}
		if p.Addr().Is4() {
			networks = append(networks, p.Masked())
		}
		ips = append(ips, p.Addr().Unmap())
	}
	return ips
}

// defaultRoute parses the contents of /proc/net/route and returns the interface and the gateway of the default route
// with the lowest metric. The interface is "" if there is no default route.
func defaultRoute(routes []byte) (device string, gateway netip.Addr) {
	least := 0
	for line := range bytes.Lines(routes) {
		f := strings.Fields(string(line)) // the columns are Iface, Destination, Gateway, Flags, RefCnt, Use, Metric, Mask, ...
		if len(f) < 8 || f[1] != "00000000" || f[7] != "00000000" {
			continue
		}
		if metric, err := strconv.Atoi(f[6]); err == nil && (device == "" || metric < least) {
			var ip [4]byte
			n, _ := strconv.ParseUint(f[2], 16, 32) // a malformed gateway counts as none
			binary.NativeEndian.PutUint32(ip[:], uint32(n))
			device, gateway, least = f[0], netip.AddrFrom4(ip), metric
		}
	}
	return device, gateway
}

// transientAddrs parses the contents of /proc/net/if_inet6 and returns the addresses that are temporary (RFC 8981), are
// deprecated, or have turned out to be duplicates.
func transientAddrs(table []byte) (ips []netip.Addr) {
	const temporary, duplicate, deprecated = 0x01, 0x08, 0x20
	for line := range bytes.Lines(table) {
		f := strings.Fields(string(line)) // the columns are address, index, prefix length, scope, flags and interface
		if len(f) < 6 {
			continue
		}
		raw, _ := hex.DecodeString(f[0])
		ip, ok := netip.AddrFromSlice(raw)
		if flags, err := strconv.ParseUint(f[4], 16, 32); ok && err == nil && flags&(temporary|duplicate|deprecated) != 0 {
			ips = append(ips, ip)
		}
	}
	return ips
}
