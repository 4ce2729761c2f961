package simhost

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/transport"
)

// This file holds the methods that packages net and net/http call for the goroutines of a run, if they were patched by
// gossiptest/locks -seeded. Their signatures must match the interfaces named seededHost in those patches.

// NetIP returns the IP address of the host.
func (r *Run) NetIP() netip.Addr { return IP(r.host.id) }

// NetLookup resolves the name of a host, such as "n1", or "localhost". It returns the zero Addr for other names.
func (r *Run) NetLookup(name string) (ip netip.Addr) {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	if IsLocalhost(name) {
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

// NetUse is called before each use of a socket that r has opened. It warns if the caller belongs to another host,
// because the traffic then escapes the faults of the caller's host.
func (r *Run) NetUse() {
	user, ok := seeded.Owner().(*Run)
	if !ok || user.host == r.host || r.w.opts.OnWarning == nil {
		return
	}
	r.w.opts.OnWarning("hosts shared a connection", fmt.Sprintf(
		"%s used a socket that %s opened, so the faults of %[1]s did not apply; give each host its own client or http.Transport",
		Name(user.host.id), Name(r.host.id)))
}

// NetTransport returns the run's copy of http.DefaultTransport, which it creates with clone on first use.
func (r *Run) NetTransport(clone func() any) any {
	if r.httpTransport.Load() == nil {
		r.httpTransport.CompareAndSwap(nil, clone())
	}
	return r.httpTransport.Load()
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
