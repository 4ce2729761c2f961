package memnet

// This file notices faults that have no effect. Most can be judged only when the test ends, because a fault may precede the
// start of its nodes. A test may use thousands of addresses and faults, so no check that a fault makes may scan either.
// Except for takeWarnings, the functions of this file need Network.mu.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/sim/nethook"
	"github.com/grapevine-go/grapevine/transport"
)

// misses holds what a Network needs to find the faults that have had no effect. Network.mu guards it.
type misses struct {
	// inUse holds the addresses that an endpoint has had or dialed. A cut of an address without an endpoint is no mistake if
	// it is dialed, because the dials then block instead of being refused.
	inUse map[transport.Addr]bool

	mentioned  map[role]map[transport.Addr]bool // the addresses that have been passed in each role
	partitions int                              // the number of calls to Partition
	ghosts     []ghost
	hits       map[callStack]bool // the places that have injected a fault of a real node
	early      []earlyFault
	idleCuts   []cut
	escapes    map[string]nethook.Warning // the first warning of each kind about a node that a fault of an address has missed
}

// A role is a place in the arguments of a method.
type role struct {
	method string
	n      int // the position of the argument or, for Partition, the number of the call
}

// An earlyFault is a call of Crash or Silence for an address that referred to nothing. It does not apply to a node that starts later.
type earlyFault struct {
	method string
	addr   transport.Addr
}

// A cut is a call of Partition or OneWay.
type cut struct {
	method, remedy string
	addrs          []transport.Addr
	isEffective    func() bool // whether the cut blocks a route between two addresses that have been in use
}

func (n *Network) noteMention(r role, addr transport.Addr) {
	if n.mentioned[r] == nil {
		n.mentioned[r] = make(map[transport.Addr]bool)
	}
	n.mentioned[r][addr] = true
	n.noteAmbiguity(r.method, addr)
}

func (n *Network) noteCut(c cut) {
	if !c.isEffective() {
		n.idleCuts = append(n.idleCuts, c)
	}
}

// noteEscape records w unless there is an earlier warning of the same kind, which has the same remedy.
func (n *Network) noteEscape(kind string, w nethook.Warning) {
	n.escapes[kind] = cmp.Or(n.escapes[kind], w)
}

func (n *Network) isKnown(addr transport.Addr) bool { return n.inUse[addr] || n.named[addr] != nil }

// meanings returns the addresses in use that addr refers to, either directly or as an alias.
func (n *Network) meanings(addr transport.Addr) (list []transport.Addr) {
	if n.inUse[addr] {
		list = append(list, addr)
	}
	if n.endpoints[addr] == nil {
		for _, ep := range n.named[addr] {
			list = append(list, ep.addr)
		}
	}
	return list
}

// blocksAnyRoute reports whether a one-way cut with the given key blocks a route between two addresses that have been in use.
func (n *Network) blocksAnyRoute(key route) bool {
	receivers := n.meanings(key.to)
	return slices.ContainsFunc(n.meanings(key.from), func(from transport.Addr) bool {
		return slices.ContainsFunc(receivers, func(to transport.Addr) bool { return from != to })
	})
}

// hasTwoSides reports whether the partition lists some address that has been in use, but has no group that holds all of them.
func (n *Network) hasTwoSides(groups partition) bool {
	members := make(map[int]map[transport.Addr]bool) // by group
	for listed, numbers := range groups {
		for _, addr := range n.meanings(listed) {
			for _, i := range numbers {
				if members[i] == nil {
					members[i] = make(map[transport.Addr]bool)
				}
				members[i][addr] = true
			}
		}
	}
	for _, group := range members {
		if len(group) >= len(n.inUse) {
			return false
		}
	}
	return len(members) > 0
}

// noteRestart records a warning if a node has moved from the endpoint old to the endpoint next, and so is free of a fault
// that still applies to its old address.
func (n *Network) noteRestart(old, next *endpoint) {
	const kind = "restart"
	if _, isNoted := n.escapes[kind]; isNoted || !old.closed {
		return
	}
	escapes := func(before, after route) bool {
		return n.isCut(before) && !n.isCut(after) || n.latencyOf(before) > n.latencyOf(after)
	}
	for peer, ep := range n.open {
		if ep == next {
			continue
		}
		if escapes(route{old.addr, peer}, route{next.addr, peer}) || escapes(route{peer, old.addr}, route{peer, next.addr}) {
			remedy := fmt.Sprintf(`name it in the fault as transport.MakeAddr("mem", %q)`, next.alias)
			if n.endpoints[next.alias] != nil {
				remedy = "let it listen at the same address"
			}
			n.noteEscape(kind, nethook.Warning{Text: fmt.Sprintf("node %q has escaped a fault of the address %s by restarting at %s; "+
				"if the fault should outlast a restart, %s", next.alias, old.addr, next.addr, remedy)})
			return
		}
	}
}

// noteAmbiguity records a warning if a fault refers to the endpoint at addr, but may have been meant for another one that is open.
// That endpoint has addr as its Name, or its node has moved from addr.
func (n *Network) noteAmbiguity(method string, addr transport.Addr) {
	at := n.endpoints[addr]
	if at == nil {
		return
	}
	openWith := func(alias transport.Addr) *endpoint {
		if i := slices.IndexFunc(n.named[alias], func(ep *endpoint) bool { return !ep.closed }); i >= 0 {
			return n.named[alias][i]
		}
		return nil
	}
	if ep := openWith(addr); ep != nil && (at.closed || at.alias != addr) {
		// If the endpoint at addr is open, the test has quite possibly asked its node for that address.
		n.noteEscape("name", nethook.Warning{OnlyOnFailure: !at.closed, Text: fmt.Sprintf(
			"Network.%s has taken %q for an address, and not for the Name of the node at %s; "+
				"if the fault is meant for that node, give the nodes names that are not addresses", method, addr, ep.addr)})
	} else if ep := openWith(at.alias); ep != nil && at.closed {
		n.noteEscape("move", nethook.Warning{Text: fmt.Sprintf("Network.%s has missed node %q, which has moved from %s to %s; "+
			"if the fault is meant for the node and not for its old address, pass its Name", method, ep.alias, addr, ep.addr)})
	}
}

// takeWarnings implements [nethook.Network.TakeWarnings].
func (n *Network) takeWarnings(test string) (list []nethook.Warning) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if text := n.ghostFault(test); text != "" {
		list = append(list, nethook.Warning{Text: text, Fails: true})
	} else if text := n.idleFault(); text != "" {
		list = append(list, nethook.Warning{Text: text})
	}
	if i := slices.IndexFunc(n.early, func(f earlyFault) bool { return n.isKnown(f.addr) }); i >= 0 {
		list = append(list, nethook.Warning{Text: fmt.Sprintf("Network.%s did nothing, because no node had the address or Name %q yet; "+
			"if the fault is meant for the node that started later, start the node first", n.early[i].method, n.early[i].addr)})
	}
	for _, kind := range slices.Sorted(maps.Keys(n.escapes)) {
		list = append(list, n.escapes[kind])
	}
	n.ghosts, n.early, n.idleCuts = nil, nil, nil
	clear(n.hits)
	clear(n.mentioned)
	clear(n.escapes)
	return list
}

// idleFault describes a fault that has not reached the nodes, or returns "". It gives only the first reason that it finds,
// because each reason can explain those that follow.
func (n *Network) idleFault() string {
	roles := slices.SortedFunc(maps.Keys(n.mentioned), func(a, b role) int { return cmp.Or(cmp.Compare(a.method, b.method), a.n-b.n) })
	if len(roles) > 0 && n.stats.Dials == 0 && nethook.Of(n).OtherTransports.Load() > 1 {
		return fmt.Sprintf("Network.%s affected no link, because the nodes use transports of their own, and none has dialed on the network; "+
			"to inject faults into those transports, pass them to gossiptest.Wrap", roles[0].method)
	}
	used := n.usedEndpoints()
	for _, r := range roles {
		if text := n.unknownAddress(r, used); text != "" {
			return text
		}
	}
	isUnknown := func(addr transport.Addr) bool { return !n.isKnown(addr) }
	i := slices.IndexFunc(n.idleCuts, func(c cut) bool { return !c.isEffective() && !slices.ContainsFunc(c.addrs, isUnknown) })
	if i < 0 {
		return ""
	}
	remedy := n.idleCuts[i].remedy
	if len(n.endpoints) == 1 {
		remedy = "start the other nodes on the same Network, which has had only one"
	}
	return fmt.Sprintf("Network.%s separated no nodes; if it should, %s", n.idleCuts[i].method, remedy)
}

// unknownAddress describes an address that was passed in role r, and is probably misspelled. It returns "" if all the given
// endpoints have been passed in that role too, as by a helper that describes more nodes than one test starts.
func (n *Network) unknownAddress(r role, endpoints []*endpoint) string {
	var unknown []string
	for addr := range n.mentioned[r] {
		if !n.isKnown(addr) {
			unknown = append(unknown, addr.String())
		}
	}
	if len(unknown) == 0 {
		return ""
	}
	others := n.unmentioned(r, endpoints)
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf("Network.%s was called for %q, but no node has had that address or Name; if it is misspelled, use one of %s",
		r.method, slices.Min(unknown), abridge(others))
}

func (n *Network) usedEndpoints() []*endpoint {
	return slices.DeleteFunc(slices.Collect(maps.Values(n.endpoints)), func(ep *endpoint) bool { return !ep.isUsed })
}

// unmentioned returns the quoted addresses and Names of the given endpoints that have not been passed in role r.
func (n *Network) unmentioned(r role, endpoints []*endpoint) (names []string) {
	mentioned := n.mentioned[r]
	for _, ep := range endpoints {
		if alias := n.aliasOf(ep.addr); !mentioned[ep.addr] && !mentioned[alias] {
			names = append(names, fmt.Sprintf("%q", ep.addr), fmt.Sprintf("%q", alias))
		}
	}
	return names
}

// abridge lists the first few distinct names, in order.
func abridge(names []string) string {
	const shown = 10
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > shown {
		names = append(names[:shown], "...")
	}
	return strings.Join(names, ", ")
}
