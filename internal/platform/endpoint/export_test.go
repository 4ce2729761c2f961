package endpoint

import "net/netip"

// For tests that need no particular machine.
var (
	DefaultDevice  = defaultDevice
	IsInnerBridge  = isInnerBridge
	WithoutVirtual = withoutVirtual
)

// ChooseAddr is chooseAddr for addresses with the interfaces that have them; gateway is that of the default route.
func ChooseAddr(gateway string, locals ...[2]string) (netip.Addr, error) {
	var all []localAddr
	for _, l := range locals {
		all = append(all, localAddr{ip: netip.MustParseAddr(l[0]), device: l[1], defaultRoute: l[1] == gateway})
	}
	return chooseAddr(all)
}
