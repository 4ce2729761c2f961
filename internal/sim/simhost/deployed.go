package simhost

// This file gives hosts the TCP addresses and DNS names of a gossiptest.Deployment. Such a host is called deployed.

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/platform/lookup"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/transport"
)

// A directory holds the addresses and names of the deployed hosts. World.mu guards it.
type directory struct {
	hosts map[netip.AddrPort]int
	names map[string][]netip.Addr

	// staleNames is what names was when the active faults of kind ResolverStale began. It is nil if names has not changed since.
	staleNames map[string][]netip.Addr
}

// Deploy gives a TCP address to a host that has never run. It panics if another host has the address.
func (h *Host) Deploy(addr netip.AddrPort) {
	w := h.w
	w.Locked(func() {
		if other, ok := w.directory.hosts[addr]; ok {
			panic(fmt.Sprintf("gossiptest: the address %v belongs to %s, a machine of another Deployment", addr, Name(other)))
		}
		if w.directory.hosts == nil {
			w.directory.hosts = make(map[netip.AddrPort]int)
		}
		w.directory.hosts[addr], h.tcp = h.id, transport.MakeAddr("tcp", addr.String())
		h.group.isDeployed.Store(true)
	})
}

// IsDeployed reports whether Deploy has been called.
func (h *Host) IsDeployed() bool { return !h.tcp.IsZero() }

// IsDeployed reports whether the host of the run is deployed.
func (r *Run) IsDeployed() bool { return r.host.IsDeployed() }

// Addr returns the address of the host's transport.
func (h *Host) Addr() transport.Addr {
	if h.IsDeployed() {
		return h.tcp
	}
	return Addr(h.id)
}

// TurnOff keeps the end of a fault from ending the host's silence, until the next call of EndSilence or Start.
func (h *Host) TurnOff() { h.w.Locked(func() { h.isOff = true }) }

// EndSilence makes a host that is down refuse dials.
func (h *Host) EndSilence() {
	h.w.Locked(func() {
		h.isOff = false
		h.w.net.EndSilence(h.id)
	})
}

// Reject breaks the links of a deployed host, and refuses the dials from and to it until end is called, which must happen once.
func (h *Host) Reject() (end func()) {
	w := h.w
	w.Locked(func() {
		h.rejections++
		for other := range w.hosts {
			w.net.Break(h.id, other)
		}
	})
	return func() { w.Locked(func() { h.rejections-- }) }
}

// refusesLink reports whether a host that is up and in reach refuses a link. The caller must hold w.mu.
func (w *World) refusesLink(from, to *Host) bool {
	return to.IsDeployed() && to.run.endpoint.closed || to.rejections > 0 || from.rejections > 0
}

// deployedAt returns the deployed host that has the address a. The caller must hold w.mu.
func (w *World) deployedAt(a transport.Addr) (host int, ok bool) {
	if addr, err := netip.ParseAddrPort(a.String()); err == nil && a.Network() == "tcp" {
		host, ok = w.directory.hosts[addr]
	}
	return host, ok
}

// dialNobody handles the dial k, of an address without a host, and reports whether it has. Only the links of deployed hosts can
// tell such an address from that of a machine that is off. The caller must hold World.mu.
func (r *Run) dialNobody(k *call, to transport.Addr) bool {
	addr, err := netip.ParseAddrPort(to.String())
	if err != nil || to.Network() != "tcp" || !r.IsDeployed() {
		return false
	}
	r.endpoint.dialsMade++
	r.endpoint.dials[r.endpoint.dialsMade] = k
	r.w.net.DialNobody(r.host.id, r.endpoint.dialsMade, addr.Addr().IsLoopback() || r.host.rejections > 0)
	return true
}

// resolveTarget replaces a DNS name in the address that a deployed host dials with the first IP address of that name.
func (r *Run) resolveTarget(ctx context.Context, to transport.Addr) (transport.Addr, error) {
	if !r.IsDeployed() || to.Network() != "tcp" {
		return to, nil
	}
	name, port, err := net.SplitHostPort(to.String())
	if _, notIP := netip.ParseAddr(name); err != nil || notIP == nil {
		return to, nil
	}
	ips, err := r.lookUp(ctx, lookup.ASCII(name))
	if err != nil {
		return to, err
	}
	return transport.MakeAddr("tcp", net.JoinHostPort(ips[0].String(), port)), nil
}

// SetName sets the addresses of a DNS name. A name without addresses does not exist.
func (w *World) SetName(name string, ips []netip.Addr) {
	w.Locked(func() {
		d := &w.directory
		if d.names == nil {
			d.names = make(map[string][]netip.Addr)
		}
		if d.staleNames == nil && w.faults.Has(fault.ResolverStale, -1) {
			d.staleNames = maps.Clone(d.names)
		}
		d.names[canonical(lookup.ASCII(name))] = ips
	})
}

// canonical returns the spelling that all spellings of a DNS name have in common.
func canonical(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// DNS implements simhook.Machine.
func (c Clock) DNS() lookup.DNS {
	if !c.r.IsDeployed() {
		return nil
	}
	return c.r.lookUp
}

// DNS implements simhook.Machine.
func (t Transport) DNS() lookup.DNS { return t.r.Clock().DNS() }

// lookUp returns the addresses of a DNS name under the host's resolver faults. It returns at least one address, or an error.
func (r *Run) lookUp(ctx context.Context, name string) ([]netip.Addr, error) {
	if IsLocalhost(name) {
		return []netip.Addr{loopback()}, nil
	}
	w, host := r.w, r.host.id
	var ips []netip.Addr
	err := r.request(ctx, "look up "+name, simnet.Resolved, fault.ResolverSlow, func(*call) { r.host.used.Resolver = true }, func() error {
		names := w.directory.names
		if w.directory.staleNames != nil && w.faults.Has(fault.ResolverStale, host) {
			names = w.directory.staleNames
		}
		ips = slices.Clone(names[canonical(name)])
		switch {
		case w.faults.Has(fault.ResolverError, host):
			return &net.DNSError{Err: errResolver.Error(), Name: name, IsTemporary: true}
		case len(ips) == 0, w.faults.Has(fault.ResolverEmpty, host), w.faults.Has(fault.ResolverFlap, host):
			return &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return ips, nil
}
