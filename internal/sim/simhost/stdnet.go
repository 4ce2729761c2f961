package simhost

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"syscall"

	"github.com/grapevine-go/grapevine/transport"
)

// This file holds the methods that package net calls for the goroutines of a run, if it was patched by
// gossiptest/locks -seeded. Their signatures must match the interface seededHost in that patch.

// NetIP returns the IP address of the host.
func (r *Run) NetIP() netip.Addr { return IP(r.host.id) }

// NetLookup resolves the name of a host, such as "n1", or "localhost". It returns the zero Addr for other names.
func (r *Run) NetLookup(name string) (ip netip.Addr) {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	if name == "localhost" {
		return loopback()
	}
	r.w.Locked(func() {
		if host, ok := r.w.hostAt(transport.MakeAddr(Network, name)); ok {
			ip = IP(host)
		}
	})
	return ip
}

// NetName is the inverse of NetLookup. It returns "" for an address that has no name.
func (r *Run) NetName(ip netip.Addr) string {
	if host, ok := HostOfIP(ip); ok && host < r.w.Len() {
		return Name(host)
	}
	if ip.IsLoopback() {
		return "localhost"
	}
	return ""
}

// NetListen opens a TCP listener.
func (r *Run) NetListen(local netip.AddrPort) (net.Listener, error) {
	if err := r.openSocket(local, false); err != nil {
		return nil, err
	}
	l, err := r.ListenAt(local)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// NetDial opens a TCP connection. The local address is checked, but has no other effect.
func (r *Run) NetDial(ctx context.Context, local, remote netip.AddrPort) (net.Conn, error) {
	if err := r.openSocket(local, false); err != nil {
		return nil, err
	}
	t := Target{Port: int(remote.Port()), Strict: true}
	host, ok := HostOfIP(remote.Addr())
	switch ip := orLoopback(remote.Addr()); {
	case t.Port == 0:
		return nil, syscall.ECONNREFUSED
	case ip.IsLoopback():
		host, t.Loopback = r.host.id, ip
	case !ok:
		return nil, syscall.ENETUNREACH
	}
	s, err := r.Stream(ctx, Addr(host), t)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// NetBind opens a UDP socket, which is connected unless remote is zero. The result is a *Socket.
func (r *Run) NetBind(local, remote netip.AddrPort) (any, error) {
	if err := r.openSocket(local, true); err != nil {
		return nil, err
	}
	if remote.IsValid() {
		remote = netip.AddrPortFrom(orLoopback(remote.Addr()), remote.Port())
		ip := r.NetIP()
		if remote.Addr().IsLoopback() {
			ip = remote.Addr()
		} else if _, ok := HostOfIP(remote.Addr()); !ok {
			return nil, syscall.ENETUNREACH
		}
		local = netip.AddrPortFrom(ip, local.Port())
	}
	return r.Bind(local, remote)
}

// openSocket calls Options.OnSocket, and returns an error if the local address belongs to another machine.
func (r *Run) openSocket(local netip.AddrPort, udp bool) error {
	if f := r.w.opts.OnSocket; f != nil {
		f(udp)
	}
	if ip := local.Addr(); !ip.IsLoopback() && !accepts(ip, r.NetIP()) {
		return syscall.EADDRNOTAVAIL
	}
	return nil
}
