package endpoint

import (
	"net/netip"
	"strings"
)

// These exports let tests run independently of the machine's real network interfaces.
var (
	DefaultRoute   = defaultRoute
	TransientAddrs = transientAddrs
	IsInnerBridge  = isInnerBridge
	WithoutVirtual = withoutVirtual
)

// ChooseAddr calls chooseAddr for a machine whose default route is "INTERFACE GATEWAY" or "". Its addresses are separated
// by commas. Each is "INTERFACE IP", optionally followed by "temporary" or "point-to-point".
func ChooseAddr(route, addrs string) (ip netip.Addr, doubt string, err error) {
	var all []localAddr
	for text := range strings.SplitSeq(addrs, ",") {
		f := strings.Fields(text)
		if len(f) == 0 {
			continue
		}
		l := localAddr{device: f[0], ip: netip.MustParseAddr(f[1]),
			isTransient: f[len(f)-1] == "temporary", isPointToPoint: f[len(f)-1] == "point-to-point"}
		if gateway, ok := strings.CutPrefix(route, l.device+" "); ok {
			l.gateway = netip.MustParseAddr(gateway)
		}
		all = append(all, l)
	}
	return chooseAddr(all)
}
