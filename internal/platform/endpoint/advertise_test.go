package endpoint_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
)

// TestChooseAddr checks which address is advertised for a wildcard listener, on machines with various network
// interfaces.
func TestChooseAddr(t *testing.T) {
	lo, lo6 := [2]string{"127.0.0.1", "lo"}, [2]string{"::1", "lo"}
	private, public := [2]string{"10.0.0.5", "eth0"}, [2]string{"203.0.113.5", "eth0"}
	tunnel := [2]string{"10.8.0.1", "tun0"}
	for _, tt := range []struct {
		name    string
		gateway string
		locals  [][2]string
		want    string
		err     string
	}{
		{name: "a host", gateway: "eth0", locals: [][2]string{lo, lo6, private, {"fd00::5", "eth0"}, {"fe80::5", "eth0"}}, want: "10.0.0.5"},
		{name: "a host with a tunnel", gateway: "eth0", locals: [][2]string{lo, tunnel, private}, want: "10.0.0.5"},
		{name: "a host on the internet", gateway: "eth0", locals: [][2]string{lo, public}, want: "203.0.113.5"},
		{name: "its routes are unknown", locals: [][2]string{lo, public, {"10.0.0.5", "eth1"}}, want: "10.0.0.5"},
		{name: "IPv6 only", gateway: "eth0", locals: [][2]string{lo, {"fe80::5", "eth0"}, {"2001:db8::5", "eth0"}}, want: "2001:db8::5"},
		{name: "no network", locals: [][2]string{lo, lo6, {"169.254.3.4", "eth0"}}, want: "127.0.0.1"},
		{name: "no network, IPv6 only", locals: [][2]string{lo6}, want: "::1"},
		{name: "two networks", locals: [][2]string{lo, private, {"192.168.1.5", "eth1"}}, err: "several addresses: 10.0.0.5 (eth0), 192.168.1.5 (eth1)"},
		{name: "two addresses", gateway: "eth0", locals: [][2]string{lo, private, {"10.0.0.6", "eth0"}}, err: "several addresses: 10.0.0.5 (eth0), 10.0.0.6 (eth0)"},
		{name: "on the internet, with a tunnel", gateway: "eth0", locals: [][2]string{lo, tunnel, public}, err: "several addresses: 10.8.0.1 (tun0), 203.0.113.5 (eth0)"},
		{name: "nothing", err: "no address"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, err := endpoint.ChooseAddr(tt.gateway, tt.locals...)
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) || !strings.Contains(err.Error(), "Advertise is needed") {
					t.Errorf("got %v, %v, want an error with %q that asks for Advertise", got, err, tt.err)
				}
				return
			}
			if err != nil || got.String() != tt.want {
				t.Errorf("got %v, %v, want %s", got, err, tt.want)
			}
		})
	}
}

// TestAdvertisedSocket checks that a relative socket path is advertised as an absolute path, so that peers in other
// working directories can dial it.
func TestAdvertisedSocket(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for name, want := range map[string]string{"s": filepath.Join(dir, "s"), "/run/s": "/run/s", "@s": "@s"} {
		if a, err := endpoint.Advertised(&net.UnixAddr{Net: "unix", Name: name}); err != nil || a.String() != want {
			t.Errorf("%s: got %s, %v, want %s", name, a, err, want)
		}
	}
}

// TestDefaultDevice checks the parsing of the Linux routing table, in which the route with the lowest metric wins.
func TestDefaultDevice(t *testing.T) {
	const head = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
	for _, tt := range []struct{ routes, want string }{
		{"", ""},
		{head, ""},
		{head + "docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n", ""},
		{head + "tun0\t00000000\t00000000\t0001\t0\t0\t0\t00000080\t0\t0\t0\n" +
			"wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0\n" +
			"eth0\t00000000\t0100000A\t0003\t0\t0\t100\t00000000\t0\t0\t0\n", "eth0"},
	} {
		if got := endpoint.DefaultDevice([]byte(tt.routes)); got != tt.want {
			t.Errorf("%q: got %q, want %q", tt.routes, got, tt.want)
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
		for _, text := range strings.Fields(tt.addrs) {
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
