// Package endpoint has what transports over sockets have in common: how they listen, which address
// of a listener peers can dial, whom a certificate names, and which errors of a listener pass.
package endpoint

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/transport"
)

// CheckAdvertised returns what is wrong with an address that peers are to dial. It knows TCP only: what
// addresses of other networks mean is up to the Dialer.
func CheckAdvertised(a transport.Addr) error {
	if !strings.HasPrefix(a.Network(), "tcp") {
		return nil
	}
	host, port, err := net.SplitHostPort(a.String())
	if err != nil {
		return nil // a Dialer may complete it
	}
	ip, err := netip.ParseAddr(host)
	if host == "" || err == nil && ip.Unmap().IsUnspecified() {
		return fmt.Errorf("peers cannot dial %s, the wildcard address: advertise a specific address of this machine", a)
	}
	if n, err := strconv.Atoi(port); port == "" || err == nil && n == 0 {
		return fmt.Errorf("peers cannot dial %s: advertise the port that the node listens on", a)
	}
	return nil
}

// Advertised returns what peers dial to reach a listener at an address.
func Advertised(listening net.Addr) (transport.Addr, error) {
	if socket, ok := listening.(*net.UnixAddr); ok && !strings.HasPrefix(socket.Name, "@") {
		if path, err := filepath.Abs(socket.Name); err == nil { // peers may run in other folders
			return transport.MakeAddr("unix", path), nil
		}
	}
	bound, ok := listening.(*net.TCPAddr)
	if !ok || !bound.IP.IsUnspecified() {
		return transport.MakeAddr(listening.Network(), listening.String()), nil
	}
	locals, err := localAddrs()
	if err != nil {
		return transport.Addr{}, fmt.Errorf("peers cannot dial %s: Advertise is needed: %w", bound, err)
	}
	if bound.IP.To4() != nil {
		locals = slices.DeleteFunc(locals, func(l localAddr) bool { return !l.ip.Is4() })
	}
	ip, err := chooseAddr(locals)
	if err != nil {
		return transport.Addr{}, fmt.Errorf("peers cannot dial %s: %w", bound, err)
	}
	return transport.MakeAddr(bound.Network(), net.JoinHostPort(ip.String(), strconv.Itoa(bound.Port))), nil
}

type localAddr struct {
	ip           netip.Addr
	device       string // interface that has it
	defaultRoute bool   // whether that leads to other networks
}

// chooseAddr returns the one address among locals that other machines are likely to reach: IPv4 rather than
// IPv6, and the private one on the interface of the default route. Tunnels have private addresses, too, which
// is why a public default route decides nothing. Without any other address, it is that of the loopback
// interface.
func chooseAddr(locals []localAddr) (netip.Addr, error) {
	keep := func(all []localAddr, f func(localAddr) bool) (kept []localAddr) {
		for _, l := range all {
			if f(l) {
				kept = append(kept, l)
			}
		}
		return kept
	}
	is4 := func(l localAddr) bool { return l.ip.Is4() }
	all := keep(locals, func(l localAddr) bool { return l.ip.IsGlobalUnicast() })
	if len(all) == 0 {
		all = keep(locals, func(l localAddr) bool { return l.ip.IsLoopback() })
	}
	if v4 := keep(all, is4); len(v4) > 0 {
		all = v4
	}
	routed := slices.ContainsFunc(all, func(l localAddr) bool { return l.defaultRoute })
	best := keep(all, func(l localAddr) bool { return l.ip.IsPrivate() && l.defaultRoute == routed })
	if len(best) == 0 {
		best = all
	}
	switch len(best) {
	case 0:
		return netip.Addr{}, errors.New("this machine has no address: Advertise is needed")
	case 1:
		return best[0].ip, nil
	}
	var names []string
	for _, l := range all {
		names = append(names, fmt.Sprintf("%s (%s)", l.ip, l.device))
	}
	return netip.Addr{}, fmt.Errorf("this machine has several addresses: %s; Advertise is needed", strings.Join(names, ", "))
}

// localAddrs returns the addresses of the interfaces that are up and connected. It leaves out what
// other machines cannot dial, or not for long: the bridges of containers, and virtual addresses.
func localAddrs() ([]localAddr, error) {
	devices, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	routes, _ := os.ReadFile("/proc/net/route") // Linux only
	gateway := defaultDevice(routes)
	const interfaces = "/sys/class/net" // likewise
	var locals []localAddr
	for _, d := range devices {
		isConnected := d.Flags&net.FlagUp != 0 && d.Flags&net.FlagRunning != 0
		if !isConnected || d.Name != gateway && isInnerBridge(interfaces, d.Name) {
			continue
		}
		addrs, err := d.Addrs()
		if err != nil {
			return nil, err
		}
		for _, ip := range withoutVirtual(addrs) {
			locals = append(locals, localAddr{ip, d.Name, d.Name == gateway})
		}
	}
	return locals, nil
}

// isInnerBridge reports whether an interface is a bridge that only connects containers or virtual machines,
// such as that of Docker. dir is the folder in which Linux describes its interfaces.
func isInnerBridge(dir, name string) bool {
	if _, err := os.Stat(filepath.Join(dir, name, "bridge")); err != nil {
		return false
	}
	cards, _ := filepath.Glob(filepath.Join(dir, name, "lower_*", "device"))
	stacked, _ := filepath.Glob(filepath.Join(dir, name, "lower_*", "lower_*")) // such as a VLAN
	return len(cards)+len(stacked) == 0
}

// withoutVirtual returns the IP addresses of one interface, whose addrs are in the order of the system. It
// leaves out an IPv4 address in the network of an earlier one: tools such as keepalived move it between
// machines.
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

// defaultDevice returns the interface of the default route that Linux prefers, in its table of routes. It is
// "" if there is none.
func defaultDevice(routes []byte) (device string) {
	least := 0
	for line := range bytes.Lines(routes) {
		f := strings.Fields(string(line)) // Iface Destination Gateway Flags RefCnt Use Metric Mask …
		if len(f) < 8 || f[1] != "00000000" || f[7] != "00000000" {
			continue
		}
		if metric, err := strconv.Atoi(f[6]); err == nil && (device == "" || metric < least) {
			device, least = f[0], metric
		}
	}
	return device
}
