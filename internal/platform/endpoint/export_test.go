package endpoint

import "net/netip"

// These exports let tests run independently of the machine's real network interfaces.
var (
	DefaultDevice  = defaultDevice
	IsInnerBridge  = isInnerBridge
	WithoutVirtual = withoutVirtual
)

// ChooseAddr calls chooseAddr with pairs of IP address and interface name. The argument gateway names the interface
// of the default route.
func ChooseAddr(gateway string, locals ...[2]string) (netip.Addr, error) {
	var all []localAddr
	for _, l := range locals {
		all = append(all, localAddr{ip: netip.MustParseAddr(l[0]), device: l[1], defaultRoute: l[1] == gateway})
	}
	return chooseAddr(all)
}
