package limiters

import (
	"net/netip"
	"slices"
	"strings"
)

// forwardedClient returns the client's address in a value of X-Forwarded-For. That is the last element, which the nearest
// proxy has added, and which is therefore the only one that a client cannot forge.
//
// Caddy 2.6 cannot skip the addresses of several load balancers itself. A proxy may therefore end the list with their ranges,
// as in "198.51.100.7, 10.0.0.1, 10.0.0.2, except 10.0.0.0/8 fd00::/8". The client is then the last address outside the ranges,
// as with nginx's real_ip_recursive. The ranges have no header of their own, because proxies pass their clients' headers on.
//
// A malformed last element is returned as it is.
func forwardedClient(list string) string {
	list, client := cutLast(list)
	text, hasRanges := strings.CutPrefix(client, "except ")
	if !hasRanges {
		return client
	}
	balancers, ok := parseRanges(text)
	if !ok {
		return client
	}

	for list != "" {
		var hop string
		list, hop = cutLast(list)
		addr := parseHop(hop)
		if !addr.IsValid() {
			break // the balancer is the client, as in a health check
		}
		client = hop
		if !slices.ContainsFunc(balancers, func(p netip.Prefix) bool { return p.Contains(addr) }) {
			break
		}
	}
	return client
}

// cutLast splits a comma-separated list before its last element.
func cutLast(list string) (rest, last string) {
	comma := strings.LastIndexByte(list, ',')
	return list[:max(comma, 0)], strings.TrimSpace(list[comma+1:])
}

// parseRanges parses CIDR ranges and single addresses that are separated by spaces.
func parseRanges(text string) (ranges []netip.Prefix, ok bool) {
	for field := range strings.FieldsSeq(text) {
		p, err := netip.ParsePrefix(field)
		if err != nil {
			addr := parseHop(field)
			p = netip.PrefixFrom(addr, addr.BitLen())
		}
		if !p.IsValid() {
			return nil, false
		}
		ranges = append(ranges, p)
	}
	return ranges, true
}

// parseHop parses an IP address with an optional port. It returns the zero Addr if the text is malformed.
func parseHop(text string) netip.Addr {
	addr, err := netip.ParseAddr(strings.Trim(text, "[]"))
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text)
		addr = withPort.Addr()
	}
	return addr.Unmap().WithZone("")
}
