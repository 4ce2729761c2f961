package memnet

// This file notices faults that have no effect. Most can be judged only when the test ends, because a fault may precede the
// start of its nodes. Except for takeWarnings, its functions need Network.mu.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/sim/nethook"
	"github.com/grapevine-go/grapevine/transport"
)

// misses holds the faults of a Network that have had no effect so far. Network.mu guards it.
type misses struct {
	// inUse holds the addresses that an endpoint has had or dialed. A cut of an address without an endpoint is no mistake if
	// it is dialed, because the dials then block instead of being refused.
	inUse map[transport.Addr]bool

	unknown  []miss
	idleCuts []cut
	hasCut   bool     // whether any cut has separated two addresses
	escapes  []string // the warnings about nodes that a fault of an address has missed
}

// A miss is an address that referred to nothing when it was passed to a method.
type miss struct {
	method      string
	addr        transport.Addr
	isImmediate bool // the fault does not apply to a node that starts later
}

// A cut is a call of Partition or OneWay.
type cut struct {
	method, remedy string
	blocks         func(route) bool
}

func (n *Network) noteMiss(m miss) {
	if !slices.Contains(n.unknown, m) {
		n.unknown = append(n.unknown, m)
	}
}

func (n *Network) isKnown(addr transport.Addr) bool {
	return n.inUse[addr] || slices.ContainsFunc(n.named, func(ep *endpoint) bool { return ep.alias == addr })
}

func (n *Network) noteCut(c cut) {
	if n.isEffective(c) {
		n.hasCut = true
	} else {
		n.idleCuts = append(n.idleCuts, c)
	}
}

// isEffective reports whether c blocks a route between two addresses that have been in use.
func (n *Network) isEffective(c cut) bool {
	for from := range n.inUse {
		for to := range n.inUse {
			if from != to && c.blocks(route{from, to}) {
				return true
			}
		}
	}
	return false
}

// noteRestart records a warning if a node has moved from the endpoint old to the endpoint next, and so is free of a fault
// that still applies to its old address.
func (n *Network) noteRestart(old, next *endpoint) {
	if !old.closed {
		return
	}
	escapes := func(before, after route) bool {
		return n.isCut(before) && !n.isCut(after) || n.latencyOf(before) > n.latencyOf(after)
	}
	for peer, ep := range n.endpoints {
		if ep.closed || ep == next {
			continue
		}
		if escapes(route{old.addr, peer}, route{next.addr, peer}) || escapes(route{peer, old.addr}, route{peer, next.addr}) {
			remedy := fmt.Sprintf(`name it in the fault as transport.MakeAddr("mem", %q)`, next.alias)
			if n.endpoints[next.alias] != nil {
				remedy = "let it listen at the same address"
			}
			n.escapes = append(n.escapes, fmt.Sprintf("node %q has escaped a fault of the address %s by restarting at %s; "+
				"for the fault to outlast a restart, %s", next.alias, old.addr, next.addr, remedy))
			return
		}
	}
}

// noteAmbiguity records a warning if a fault refers to the endpoint at addr, but may have been meant for an open one. That
// endpoint has addr as its Name, or its node has moved from addr.
func (n *Network) noteAmbiguity(method string, addr transport.Addr) {
	at := n.endpoints[addr]
	if at == nil {
		return
	}
	for _, ep := range n.named {
		var text string
		switch {
		case ep.closed || ep == at:
			continue
		case ep.alias == addr && (at.closed || at.alias != addr):
			text = fmt.Sprintf("Network.%s has taken %q for an address, and so has missed the node with that Name at %s; "+
				"give the nodes names that are not addresses", method, addr, ep.addr)
		case at.closed && ep.alias == at.alias:
			text = fmt.Sprintf("Network.%s has missed node %q, which has moved from %s to %s; name it in the fault by its Name",
				method, ep.alias, addr, ep.addr)
		default:
			continue
		}
		if !slices.Contains(n.escapes, text) {
			n.escapes = append(n.escapes, text)
		}
	}
}

// takeWarnings implements [nethook.Network.TakeWarnings].
func (n *Network) takeWarnings() (list []nethook.Warning) {
	n.mu.Lock()
	defer n.mu.Unlock()
	add := func(isAdvisory bool, format string, args ...any) {
		list = append(list, nethook.Warning{Text: fmt.Sprintf(format, args...), IsAdvisory: isAdvisory})
	}

	hasUnknown := false
	for _, m := range n.unknown {
		switch {
		case !n.isKnown(m.addr):
			hasUnknown = true
			add(false, "Network.%s was called for %q, but no node has had that address or Name; use one of %s", m.method, m.addr, n.targets())
		case m.isImmediate:
			add(true, "Network.%s did nothing, because no node had the address or Name %q yet; start the node first", m.method, m.addr)
		}
	}

	// An unknown address explains an idle cut. A test that draws its cuts at random may draw an idle one among the others.
	if i := slices.IndexFunc(n.idleCuts, func(c cut) bool { return !n.isEffective(c) }); i >= 0 && !hasUnknown {
		c := n.idleCuts[i]
		add(n.hasCut || slices.ContainsFunc(n.idleCuts, n.isEffective), "Network.%s separated no nodes; %s", c.method, c.remedy)
	}

	for _, text := range n.escapes {
		add(true, "%s", text) // the test may model a pod that is rescheduled to a healthy machine
	}
	n.unknown, n.idleCuts, n.escapes = nil, nil, nil
	return list
}

// targets lists the first few addresses and names that a fault can refer to.
func (n *Network) targets() string {
	const shown = 10
	var all []string
	for addr := range n.endpoints {
		all = append(all, fmt.Sprintf("%q", addr), fmt.Sprintf("%q", n.aliasOf(addr)))
	}
	slices.Sort(all)
	if all = slices.Compact(all); len(all) > shown {
		all = append(all[:shown], "...")
	}
	return strings.Join(all, ", ")
}
