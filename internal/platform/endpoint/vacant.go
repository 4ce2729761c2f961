package endpoint

import (
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/platform/system"
)

// IsVacant reports whether err, the error of a dial of the given address, shows that nothing listens there. A timeout does not,
// because a network fault looks the same.
func IsVacant(network, address string, err error) bool {
	if errors.Is(err, system.ECONNREFUSED) || network == "unix" && errors.Is(err, fs.ErrNotExist) {
		return true
	}
	// The name localhost resolves to ::1 even on a machine without IPv6, where the dial fails in one of several ways.
	failed, ok := errors.AsType[*net.OpError](err)
	return strings.HasPrefix(address, "[::1]:") && ok && failed.Op == "dial" && system.HasErrno(err) &&
		!failed.Timeout() && !failed.Temporary()
}

// IsLocalOnly reports whether only this machine can reach the given address. That includes the in-memory network of package
// gossiptest.
func IsLocalOnly(network, address string) bool {
	if network == "unix" || network == "mem" {
		return true
	}
	host, _, err := net.SplitHostPort(address)
	return err == nil && (strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback())
}

// IsOnThisMachine reports whether the given address certainly belongs to this machine. It may ask the operating system for the
// addresses of the network interfaces.
func IsOnThisMachine(network, address string) bool {
	if IsLocalOnly(network, address) {
		return true
	}
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return false
	}
	own, _ := net.InterfaceAddrs() // after an error, the address counts as another machine's, which is safe
	return at.Addr().IsUnspecified() || slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, ok := a.(*net.IPNet)
		return ok && prefix.IP.Equal(at.Addr().AsSlice())
	})
}
