package memnet

// This file finds the endpoints that the addresses in a fault refer to. Except for RecordName, its functions need Network.mu.

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/transport"
)

// RecordName makes the name of the endpoint's node an alias of its address.
func (ep *endpoint) RecordName(name simhook.NodeName) {
	n := ep.network
	n.mu.Lock()
	defer n.mu.Unlock()
	alias := address(string(name))
	if name == "" || alias == ep.alias {
		return
	}
	if others := slices.DeleteFunc(n.named[ep.alias], func(other *endpoint) bool { return other == ep }); len(others) > 0 {
		n.named[ep.alias] = others
	} else {
		delete(n.named, ep.alias)
	}
	ep.alias, ep.isUsed = alias, true
	earlier := n.named[alias]
	if len(earlier) > 0 {
		n.noteRestart(earlier[len(earlier)-1], ep)
	}
	n.named[alias] = append(slices.DeleteFunc(earlier, isClosed), ep)
	n.release() // the alias may put the endpoint on the same side of a partition as a peer that is dialing it
}

func isClosed(ep *endpoint) bool { return ep.closed }

// aliasOf returns the other address by which a fault may refer to the endpoint at addr, or addr itself if it has no alias.
// An alias that is also the address of an endpoint refers only to that endpoint.
func (n *Network) aliasOf(addr transport.Addr) transport.Addr {
	if ep := n.endpoints[addr]; ep != nil && !ep.alias.IsZero() && n.endpoints[ep.alias] == nil {
		return ep.alias
	}
	return addr
}

// spellings returns the routes under which a fault may have recorded route p.
func (n *Network) spellings(p route) [4]route {
	from, to := n.aliasOf(p.from), n.aliasOf(p.to)
	return [...]route{p, {from, p.to}, {p.from, to}, {from, to}}
}

// groupsOf returns the groups that list addr or its alias.
func (n *Network) groupsOf(groups partition, addr transport.Addr) []int {
	alias := n.aliasOf(addr)
	switch {
	case alias == addr || groups[alias] == nil:
		return groups[addr]
	case groups[addr] == nil:
		return groups[alias]
	}
	return slices.Concat(groups[addr], groups[alias])
}

// target returns the address under which a method records a lasting fault at addr. It replaces the network name,
// because no packet has another one. An alias is resolved only when a packet is sent, so that the fault follows a restarted node.
func (n *Network) target(r role, addr transport.Addr) transport.Addr {
	addr = address(addr.String())
	n.noteMention(r, addr)
	return addr
}

// targetRoute is like target, for a method that takes the two ends of a route.
func (n *Network) targetRoute(method string, from, to transport.Addr) route {
	sender, receiver := role{method, 0}, role{method, 1}
	p := route{n.target(sender, from), n.target(receiver, to)}
	n.noteFault([]transport.Addr{p.from, p.to}, sender, receiver)
	return p
}

// victims returns the endpoints that the named method strikes immediately. Several open endpoints can have the same alias,
// as in a test of duplicate names. If none is open, the alias refers to the last one that was.
func (n *Network) victims(method string, addr transport.Addr) []*endpoint {
	addr = address(addr.String())
	n.noteMention(role{method, 0}, addr)
	n.noteFault([]transport.Addr{addr}, role{method, 0})
	if ep := n.endpoints[addr]; ep != nil {
		return []*endpoint{ep}
	}
	all := n.named[addr]
	if len(all) == 0 {
		n.early = append(n.early, earlyFault{method, addr})
		return nil
	}
	if open := slices.DeleteFunc(slices.Clone(all), isClosed); len(open) > 0 {
		return open
	}
	return all[len(all)-1:]
}
