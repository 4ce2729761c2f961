// Package endpoint contains the code that the socket-based transports share: listening and dialing, choosing the
// address to advertise, preparing TLS configurations, extracting peer names from certificates, and classifying
// errors.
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
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/transport"
)

// CheckAdvertised returns an error if peers cannot dial the given address, because its host is a wildcard or its
// port is impossible. It checks only TCP addresses; other networks are up to the transport's Dialer. It accepts an
// address without a port, because Listen or a custom Dialer may supply one.
func CheckAdvertised(a transport.Addr) error {
	if !strings.HasPrefix(a.Network(), "tcp") {
		return nil
	}
	host, port, err := net.SplitHostPort(a.String())
	hasPort := err == nil
	if !hasPort {
		host = withoutBrackets(a.String())
	}
	ip, err := netip.ParseAddr(host)
	if host == "" || err == nil && ip.Unmap().IsUnspecified() {
		return fmt.Errorf("peers cannot dial %s, the wildcard address: advertise a specific address of this machine", a)
	}
	if n, err := strconv.ParseUint(port, 10, 16); hasPort && (err != nil || n == 0) && !isName(port) {
		return fmt.Errorf("peers cannot dial %s: advertise the port that the node listens on, from 1 to 65535", a)
	}
	return nil
}

// withPort returns a, with the port of the listening address added if a is a TCP address that has only a host.
func withPort(a transport.Addr, listening net.Addr) (transport.Addr, error) {
	if !strings.HasPrefix(a.Network(), "tcp") {
		return a, nil
	}
	host, _, err := net.SplitHostPort(a.String())
	hasPort := err == nil
	if !hasPort {
		host = withoutBrackets(a.String())
	}
	if _, err := netip.ParseAddr(host); err != nil && !isName(host) {
		return a, fmt.Errorf("peers cannot dial %q: advertise a host name or an IP address, with an optional port", a)
	}
	if hasPort {
		return a, nil
	}
	bound, port, err := net.SplitHostPort(listening.String())
	if err != nil || !strings.HasPrefix(listening.Network(), "tcp") {
		return a, fmt.Errorf("peers cannot dial %s: advertise a port, because the listener has none", a)
	}
	// Any other address may be translated to the listener's on the way, but a loopback address is not.
	if ip, own := net.ParseIP(host), net.ParseIP(bound); ip.IsLoopback() && own != nil && !own.IsUnspecified() && !own.Equal(ip) {
		return a, fmt.Errorf("peers cannot dial %s, because the node listens only on %s", a, bound)
	}
	return transport.MakeAddr(a.Network(), net.JoinHostPort(host, port)).WithServerName(a.ServerName()), nil
}

// withoutBrackets removes the brackets around an IPv6 address.
func withoutBrackets(host string) string {
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		return host[1 : len(host)-1]
	}
	return host
}

// isName reports whether s could be the name of a host or a service, as opposed to a number, a URL or a list.
func isName(s string) bool {
	isForeign := func(r rune) bool {
		return r < utf8.RuneSelf && !unicode.IsLetter(r) && !strings.ContainsRune("0123456789-._", r)
	}
	return strings.ContainsFunc(s, unicode.IsLetter) && !strings.ContainsFunc(s, isForeign)
}

// Advertised returns the address that peers should dial to reach a listener at the given address. For a wildcard
// address, it picks one of the machine's IP addresses.
func Advertised(listening net.Addr) (transport.Addr, error) {
	if socket, ok := listening.(*net.UnixAddr); ok && !strings.HasPrefix(socket.Name, "@") {
		// Advertise an absolute path, because peers may have a different working directory.
		if path, err := filepath.Abs(socket.Name); err == nil {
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
	device       string // the name of the network interface
	defaultRoute bool   // whether the default route uses this interface
}

// chooseAddr picks the local address that other machines are most likely to reach, and returns an error if the
// choice is ambiguous. It prefers IPv4 to IPv6, and a private address on the default route's interface to any
// other. It uses a loopback address only if there is no alternative.
//
// If the default route's interface has only a public address, chooseAddr does not fall back to a private address on
// another interface, because that interface may be a tunnel.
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

// localAddrs returns the addresses of all interfaces that are up and running. It omits container bridges, which
// other machines cannot reach, and virtual IP addresses, which may move to another machine.
func localAddrs() ([]localAddr, error) {
	devices, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	routes, _ := os.ReadFile("/proc/net/route") // exists only on Linux
	gateway := defaultDevice(routes)
	const interfaces = "/sys/class/net" // exists only on Linux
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

// defaultDevice parses the contents of /proc/net/route and returns the interface of the default route with the
// lowest metric, or "" if there is no default route.
func defaultDevice(routes []byte) (device string) {
	least := 0
	for line := range bytes.Lines(routes) {
		f := strings.Fields(string(line)) // the columns are Iface, Destination, Gateway, Flags, RefCnt, Use, Metric, Mask, ...
		if len(f) < 8 || f[1] != "00000000" || f[7] != "00000000" {
			continue
		}
		if metric, err := strconv.Atoi(f[6]); err == nil && (device == "" || metric < least) {
			device, least = f[0], metric
		}
	}
	return device
}
