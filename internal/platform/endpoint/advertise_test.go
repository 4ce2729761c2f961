package endpoint_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/system"
)

// TestChooseAddr checks which address is advertised for a wildcard listener, on machines with various network
// interfaces.
func TestChooseAddr(t *testing.T) {
	const (
		lo, lan, internet, nat = "lo 127.0.0.1, lo ::1, ", "eth0 10.0.0.1", "eth0 203.0.113.1", "eth0 10.0.2.2"
		public, random         = "eth0 203.0.113.5, ", "eth0 2001:db8::8d3a:11ff:42:7"
	)
	for _, tt := range []struct{ name, route, addrs, want, doubt, err string }{
		{name: "a host", route: lan, addrs: lo + "eth0 10.0.0.5, eth0 fd00::5, eth0 fe80::5, eth0 2001:db8::5", want: "10.0.0.5"},
		{name: "a host with a tunnel", route: lan, addrs: lo + "tun0 10.8.0.1, eth0 10.0.0.5", want: "10.0.0.5"},
		{name: "a host on the internet", route: internet, addrs: lo + public, want: "203.0.113.5"},
		{name: "its routes are unknown", addrs: lo + public + "eth1 10.0.0.5", want: "10.0.0.5"},
		{name: "no network", addrs: lo + "eth0 169.254.3.4", want: "127.0.0.1", doubt: "loopback"},
		{name: "no network, IPv6 only", addrs: "lo ::1", want: "::1", doubt: "loopback"},
		{name: "two networks", addrs: lo + "eth0 10.0.0.5, eth1 192.168.1.5", err: "several addresses: 10.0.0.5 (eth0), 192.168.1.5 (eth1)"},
		{name: "two addresses", route: lan, addrs: lo + "eth0 10.0.0.5, eth0 10.0.0.6", err: "several addresses: 10.0.0.5 (eth0), 10.0.0.6 (eth0)"},
		{name: "nothing", err: "no address"},

		{name: "public and private", route: internet, addrs: lo + public + "eth1 10.114.0.2, flannel.1 10.244.0.0", want: "10.114.0.2"},
		{name: "public and two private", route: internet, addrs: public + "eth1 10.1.0.2, eth2 10.2.0.2", err: "several addresses"},
		{name: "public and a tunnel", route: internet, addrs: "tun0 10.8.0.1, " + public, err: "several addresses: 10.8.0.1 (tun0), 203.0.113.5 (eth0)"},
		{name: "public and a renamed tunnel", route: internet, addrs: public + "office 10.8.0.1 point-to-point", err: "several addresses"},

		{name: "anchor", route: internet, addrs: lo + public + "eth0 10.19.0.5, eth1 10.114.0.3", want: "10.114.0.3", doubt: "10.19.0.5 (eth0) shares"},
		{name: "anchor and two private", route: internet, addrs: public + "eth0 10.19.0.5, eth1 10.1.0.3, eth2 10.2.0.3", want: "10.1.0.3", doubt: "10.2.0.3"},
		{name: "anchor, routes unknown", addrs: public + "eth0 10.19.0.5, eth1 10.114.0.3", want: "10.114.0.3", doubt: "anchor"},
		{name: "anchor and a tunnel", route: internet, addrs: public + "eth0 10.19.0.5, wg0 10.8.0.1", want: "10.19.0.5", doubt: "anchor"},
		{name: "private network on the public card", route: internet, addrs: public + "eth0 192.168.130.5, eth1 10.0.0.3", want: "192.168.130.5", doubt: "shares"},

		{name: "VirtualBox", route: nat, addrs: lo + "eth0 10.0.2.15, eth1 192.168.56.11", want: "192.168.56.11", doubt: "VirtualBox"},
		{name: "VirtualBox, bridged", route: nat, addrs: "eth0 10.0.2.15, eth1 203.0.113.5", want: "203.0.113.5", doubt: "VirtualBox"},
		{name: "VirtualBox, second adapter", route: "eth1 10.0.3.2", addrs: "eth0 192.168.56.11, eth1 10.0.3.15", want: "192.168.56.11", doubt: "VirtualBox"},
		{name: "VirtualBox, routes unknown", addrs: "eth0 10.0.2.15, eth1 192.168.56.11", want: "192.168.56.11", doubt: "VirtualBox"},
		{name: "VirtualBox, only NAT", route: nat, addrs: lo + "eth0 10.0.2.15, eth0 fd00::15, docker0 172.17.0.1", want: "10.0.2.15", doubt: "VirtualBox"},
		{name: "the same address in a real network", route: "eth0 10.0.2.1", addrs: "eth0 10.0.2.15, eth1 10.0.9.4", want: "10.0.2.15"},

		{name: "IPv6 only", addrs: lo + "eth0 fe80::5, eth0 2001:db8::5", want: "2001:db8::5"},
		{name: "temporary address", addrs: lo + "eth0 2001:db8::1111:0:0:1 temporary, " + random, want: "2001:db8::8d3a:11ff:42:7"},
		{name: "only a temporary address", addrs: random + " temporary", want: "2001:db8::8d3a:11ff:42:7", doubt: "temporary"},
		{name: "unmarked temporary address", addrs: random + ", eth0 2001:db8::6", want: "2001:db8::6", doubt: "permanent"},
		{name: "unmarked, beside EUI-64", addrs: random + ", eth0 2001:db8::f000:27ff:fe00:1", want: "2001:db8::f000:27ff:fe00:1", doubt: "permanent"},
		{name: "two IPv6 networks", addrs: "eth0 2001:db8::5, eth1 2001:db8:1::5", err: "several addresses"},
		{name: "464XLAT", route: "clat 0.0.0.0", addrs: lo + "eth0 2001:db8::7, clat 192.0.0.1", want: "2001:db8::7"},
		{name: "464XLAT on the same card", addrs: "eth0 192.0.0.2, eth0 2001:db8::7, " + random, want: "2001:db8::7", doubt: "464XLAT"},
		{name: "464XLAT, IPv4 listener", route: "clat 0.0.0.0", addrs: "lo 127.0.0.1, clat 192.0.0.1", want: "192.0.0.1", doubt: "464XLAT"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, doubt, err := endpoint.ChooseAddr(tt.route, tt.addrs)
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) || !strings.Contains(err.Error(), "Advertise is needed") {
					t.Errorf("got %v, %v, want an error with %q that asks for Advertise", got, err, tt.err)
				}
				return
			}
			if err != nil || got.String() != tt.want || !strings.Contains(doubt, tt.doubt) || tt.doubt == "" && doubt != "" {
				t.Errorf("got %v, %q, %v, want %s and the doubt %q", got, doubt, err, tt.want, tt.doubt)
			}
		})
	}
}

// TestTransientAddrs checks the parsing of the Linux table of IPv6 addresses.
func TestTransientAddrs(t *testing.T) {
	const table = "20010db8000000000000000000000001 02 40 00 80     eth0\n" + // permanent
		"20010db8000000000000000000000002 02 40 00 01     eth0\n" + // temporary
		"20010db8000000000000000000000003 02 40 00 00     eth0\n" + // autoconfigured
		"20010db8000000000000000000000004 02 40 00 20     eth0\n" + // deprecated
		"2001 02 40 00 01 eth0\nmalformed\n"
	if got, want := fmt.Sprint(endpoint.TransientAddrs([]byte(table))), "[2001:db8::2 2001:db8::4]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestAdvertisedSocket checks that a relative socket path is advertised as an absolute path, so that peers in other
// working directories can dial it.
func TestAdvertisedSocket(t *testing.T) {
	dir, absolute := t.TempDir(), filepath.Join(t.TempDir(), "s")
	t.Chdir(dir)
	for name, want := range map[string]string{"s": filepath.Join(dir, "s"), absolute: absolute, "@s": "@s"} {
		if a, err := endpoint.Advertised(&net.UnixAddr{Net: "unix", Name: name}); err != nil || a.Addr.String() != want {
			t.Errorf("%s: got %s, %v, want %s", name, a.Addr, err, want)
		}
	}
}

// TestDefaultRoute checks the parsing of the Linux routing table, in which the route with the lowest metric wins.
func TestDefaultRoute(t *testing.T) {
	const head = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
	gateway := fmt.Sprintf("%08X", binary.NativeEndian.Uint32([]byte{10, 0, 2, 2}))
	for _, tt := range []struct{ routes, want string }{
		{"", ""},
		{head, ""},
		{head + "docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n", ""},
		{head + "tun0\t00000000\t00000000\t0001\t0\t0\t0\t00000080\t0\t0\t0\n" +
			"wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0\n" +
			"eth0\t00000000\t" + gateway + "\t0003\t0\t0\t100\t00000000\t0\t0\t0\n", "eth0"},
	} {
		if got, via := endpoint.DefaultRoute([]byte(tt.routes)); got != tt.want || got != "" && via.String() != "10.0.2.2" {
			t.Errorf("%q: got %q via %v, want %q via 10.0.2.2", tt.routes, got, via, tt.want)
		}
	}
}

// TestIsInnerBridge checks bridge detection against a fake /sys/class/net directory.
func TestIsInnerBridge(t *testing.T) {
	dir := t.TempDir()
	for _, made := range []string{
		"eth0/device", "docker0/bridge", "docker0/lower_veth1", "virbr0/bridge",
		"br0/bridge", "br0/lower_vnet1", "br0/lower_eth0/device", // bridges virtual machines onto the host's network
		"br1/bridge", "br1/lower_eth0.7/lower_eth0",
	} {
		if err := os.MkdirAll(filepath.Join(dir, made), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]bool{
		"eth0": false, "docker0": true, "virbr0": true, "br0": false, "br1": false, "missing": false,
	} {
		if got := endpoint.IsInnerBridge(dir, name); got != want {
			t.Errorf("%s: got %t, want %t", name, got, want)
		}
	}
}

// TestWithoutVirtual checks that virtual IP addresses, which move between machines, are not advertised.
func TestWithoutVirtual(t *testing.T) {
	for _, tt := range []struct{ addrs, want string }{
		{"10.0.0.5/24 10.0.0.100/32", "[10.0.0.5]"},
		{"10.0.0.5/24 10.0.0.100/24 2001:db8::5/64", "[10.0.0.5 2001:db8::5]"},
		{"10.0.0.5/24 10.0.1.5/24", "[10.0.0.5 10.0.1.5]"},
		{"10.0.0.5/32", "[10.0.0.5]"},
		{"2001:db8::7/64 2001:db8::5/64", "[2001:db8::7 2001:db8::5]"}, // Linux lists the newest address first
	} {
		var addrs []net.Addr
		for text := range strings.FieldsSeq(tt.addrs) {
			ip, network, err := net.ParseCIDR(text)
			if err != nil {
				t.Fatal(err)
			}
			addrs = append(addrs, &net.IPNet{IP: ip, Mask: network.Mask})
		}
		if got := fmt.Sprint(endpoint.WithoutVirtual(addrs)); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.addrs, got, tt.want)
		}
	}
}

// TestIsTemporary checks the classification of Accept errors from Linux and Windows.
func TestIsTemporary(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want bool
	}{
		{syscall.EMFILE, true}, {syscall.ECONNABORTED, true}, {net.ErrClosed, false},
		{syscall.EINVAL, false}, {syscall.ENOTSOCK, false},
		{syscall.Errno(10054), true}, {syscall.Errno(10022), false}, {syscall.Errno(10038), false},
	} {
		err := &net.OpError{Op: "accept", Err: tt.err}
		if got := endpoint.IsTemporary(err); got != tt.want {
			t.Errorf("IsTemporary(%v) = %t, want %t", err, got, tt.want)
		}
	}
}

func TestIsDisconnect(t *testing.T) {
	for err, want := range map[error]bool{
		io.EOF: true, io.ErrClosedPipe: true, net.ErrClosed: true, system.ECONNRESET: true, system.EPIPE: true, os.ErrDeadlineExceeded: false,
	} {
		if got := endpoint.IsDisconnect(&net.OpError{Op: "write", Err: err}); got != want {
			t.Errorf("IsDisconnect(%v) = %t, want %t", err, got, want)
		}
	}
}
