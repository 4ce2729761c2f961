package main

// netChanges connect package net to the simulated network inside a seeded bubble.
//
// Programs need the concrete types, such as *net.TCPConn, so the patches work below them: a netFD can hold a
// simulated socket in place of a descriptor. Every socket is created by the function socket, which fails in a
// seeded bubble, so an operation that the patches do not simulate cannot reach the real network.
var netChanges = map[string]change{
	"net/ipsock_posix.go": {edits: []edit{
		after("mode string, ctrlCtxFn func(context.Context, string, string, syscall.RawConn) error) (fd *netFD, err error) {",
			" if isSeeded() { return seededOpen(ctx, net, laddr, raddr, sotype) };"),
	}},
	"net/sock_posix.go": {edits: []edit{
		before("s, err := sysSocket(family, sotype, proto)", "if isSeeded() { return nil, errNotSimulated }; "),
	}},
	"net/fd_posix.go": {
		edits: []edit{
			{"import (", `import ("context"; "errors"; "io"; "net/netip";`},
			after("pfd poll.FD", "; sim *seededSocket"),
			redirect("Close() error", "seededError(\"close\", fd.sim.Close())"),
			redirect("shutdown(how int) error", "fd.sim.shutdown(how)"),
			redirect("Read(p []byte) (n int, err error)", "fd.sim.Read(p)"),
			redirect("Write(p []byte) (nn int, err error)", "fd.sim.Write(p)"),
			redirect("SetDeadline(t time.Time) error", "fd.sim.setDeadline(t, true, true)"),
			redirect("SetReadDeadline(t time.Time) error", "fd.sim.setDeadline(t, true, false)"),
			redirect("SetWriteDeadline(t time.Time) error", "fd.sim.setDeadline(t, false, true)"),
		},
		add: socketCode + lookupCode,
	},
	"net/tcpsock_posix.go": {edits: []edit{
		after("func (c *TCPConn) readFrom(r io.Reader) (int64, error) {", " if isSimulated(c) || isSimulated(r) { return genericReadFrom(c, r) };"),
		after("func (c *TCPConn) writeTo(w io.Writer) (int64, error) {", " if isSimulated(c) { return genericWriteTo(c, w) };"),
		after("func (ln *TCPListener) accept() (*TCPConn, error) {", " if ln.fd.sim != nil { return ln.fd.seededAccept() };"),
	}},
	"net/udpsock_posix.go": {edits: []edit{
		redirectUDP("readFrom(b []byte, addr *UDPAddr) (int, *UDPAddr, error)", "readFromUDP(b)"),
		redirectUDP("readFromAddrPort(b []byte) (n int, addr netip.AddrPort, err error)", "readFrom(b)"),
		redirectUDP("readMsg(b, oob []byte) (n, oobn, flags int, addr netip.AddrPort, err error)", "readMsg(b)"),
		redirectUDP("writeTo(b []byte, addr *UDPAddr) (int, error)", "writeTo(b, seededAddrPort(addr))"),
		redirectUDP("writeToAddrPort(b []byte, addr netip.AddrPort) (int, error)", "writeTo(b, addr)"),
		redirectUDP("writeMsg(b, oob []byte, addr *UDPAddr) (n, oobn int, err error)", "writeMsg(b, seededAddrPort(addr))"),
		redirectUDP("writeMsgAddrPort(b, oob []byte, addr netip.AddrPort) (n, oobn int, err error)", "writeMsg(b, addr)"),
	}},

	// Socket options other than SO_LINGER have no effect on a simulated socket, and setting them succeeds.
	"net/net.go": {edits: []edit{
		ignoreError("setReadBuffer(c.fd, bytes)"),
		ignoreError("setWriteBuffer(c.fd, bytes)"),
		after("w.(buffersWriter); ok", " && !isSimulated(w)"),
	}},
	"net/tcpsock.go": {edits: []edit{
		{"err := setLinger(c.fd, sec)", "err := seededSetLinger(c.fd, sec)"},
		ignoreError("setKeepAlive(c.fd, keepalive)"),
		ignoreError("setKeepAliveIdle(c.fd, d)"),
		ignoreError("setNoDelay(c.fd, noDelay)"),
	}},
	"net/tcpsock_unix.go": {edits: []edit{
		before("if err := setKeepAlive(c.fd, config.Enable)", "if c.fd.sim != nil { return nil }; "),
	}},

	// Recent versions of gRPC read from a *net.TCPConn by calling syscall.Read in syscall.RawConn.Read.
	"net/rawconn.go": {edits: []edit{before("err := c.fd.pfd.RawRead(f)", "if c.fd.sim != nil { return c.fd.sim.rawRead(f) }; ")}},
	"syscall/syscall_unix.go": {edits: []edit{after("func Read(fd int, p []byte) (n int, err error) {",
		" if fd == -2 { if r, ok := runtime.SeededOwner().(interface{ SeededRead([]byte) (int, error) }); ok { return r.SeededRead(p) } };")}},

	// Lookups must bypass the resolver's goroutines and caches, which all runs share, and the C library.
	"net/lookup.go": {edits: []edit{
		before("return r.lookupHost(ctx, host)", "if r.simulates(host) { return seededLookupHost(host) }; "),
		before("trace, _ := ctx.Value(nettrace.TraceKey{}).(*nettrace.Trace)", "if r.simulates(host) { return seededLookupIP(network, host) }; "),
		before("port, err = r.lookupPort(ctx, network, service)", "if isSeeded() { r = &Resolver{PreferGo: true} }; "),
		{"r.lookupCNAME(ctx, host)", "r.records().lookupCNAME(ctx, host)"},
		{"r.lookupSRV(ctx,", "r.records().lookupSRV(ctx,"},
		{"r.lookupMX(ctx,", "r.records().lookupMX(ctx,"},
		{"r.lookupNS(ctx,", "r.records().lookupNS(ctx,"},
		{"return r.lookupTXT(ctx,", "return r.records().lookupTXT(ctx,"},
		{"DefaultResolver.lookupTXT(", "DefaultResolver.records().lookupTXT("},
		{"r.lookupAddr(ctx,", "r.records().lookupAddr(ctx,"},
	}},

	// Libraries list the interfaces to find the address that they advertise.
	"net/interface.go": {edits: []edit{
		{"interfaceAddrTable(ifi)", "seededInterfaceAddrs(ifi)"},
		{"interfaceAddrTable(nil)", "seededInterfaceAddrs(nil)"},
		{"interfaceTable(index)", "seededInterfaces(index)"},
		after("func Interfaces() ([]Interface, error) {", " if isSeeded() { return seededInterfaces(0) };"),
		after("func InterfaceByName(name string) (*Interface, error) {", " if isSeeded() { return seededInterfaceByName(name) };"),
	}},

	// Each simulated process gets its own copy of DefaultTransport, as a real one has. If hosts share another Transport,
	// an HTTP/1 socket cannot tell, because a goroutine of the host that dialed writes all requests.
	"net/http/transport.go": {
		edits: []edit{
			{"import (", `import ("runtime";`},
			// A copy lacks the schemes that were added with RegisterProtocol.
			after("func (t *Transport) roundTrip(req *Request) (_ *Response, err error) {",
				` if u := req.URL; u != nil && (u.Scheme == "http" || u.Scheme == "https") { t = t.seededCopy() };`),
			after("func (t *Transport) CloseIdleConnections() {", " t = t.seededCopy();"),
			after("func (t *Transport) CancelRequest(req *Request) {", " t = t.seededCopy();"),
			after("type persistConn struct {", " seededOwner any;"),
			before("go pconn.readLoop()", "pconn.seededOwner = runtime.SeededOwner(); "),
			after("func (pc *persistConn) roundTrip(req *transportRequest) (resp *Response, err error) {",
				" if h, ok := pc.seededOwner.(seededHost); ok { h.NetUse() };"),
		},
		add: `
type seededHost interface {
	NetUse()
	NetTransport(clone func() any) any
}

func (t *Transport) seededCopy() *Transport {
	if h, ok := runtime.SeededOwner().(seededHost); ok && DefaultTransport == RoundTripper(t) {
		return h.NetTransport(func() any { return t.Clone() }).(*Transport)
	}
	return t
}
`,
	},
}

// redirect returns an edit that makes a method of netFD return result if the socket is simulated.
func redirect(signature, result string) edit {
	return after("func (fd *netFD) "+signature+" {", " if fd.sim != nil { return "+result+" };")
}

// redirectUDP returns an edit that makes a method of UDPConn call a method of its simulated socket, if it has one.
func redirectUDP(signature, call string) edit {
	return after("func (c *UDPConn) "+signature+" {", " if c.fd.sim != nil { return c.fd.sim."+call+" };")
}

// ignoreError returns an edit that ignores the error of a call if the socket is simulated.
func ignoreError(call string) edit { return after(call+"; err != nil", " && c.fd.sim == nil") }

// socketCode is appended to package net. The type *simhost.Run implements seededHost.
const socketCode = `
type seededHost interface {
	NetIP() netip.Addr
	NetLookup(name string) netip.Addr
	NetName(ip netip.Addr) string
	NetListen(local netip.AddrPort) (Listener, error)
	NetDial(ctx context.Context, local, remote netip.AddrPort) (Conn, error)
	NetBind(local, remote netip.AddrPort) (any, error)
	NetUse()
}

type seededStream interface {
	Conn
	CloseRead() error
	CloseWrite() error
	SetLinger(sec int) error
}

type seededListener interface {
	Listener
	SetDeadline(time.Time) error
}

type seededDatagrams interface {
	io.Closer
	LocalAddr() Addr
	ReadFromUDPAddrPort([]byte) (int, netip.AddrPort, error)
	WriteToUDPAddrPort([]byte, netip.AddrPort) (int, error)
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// A seededSocket is a simulated socket. Exactly one of stream, listener and datagrams is set.
type seededSocket struct {
	io.Closer
	host      seededHost // opened the socket
	stream    seededStream
	listener  seededListener
	datagrams seededDatagrams
	peer      netip.AddrPort // of a connected UDP socket
}

var (
	errNotSimulated = errors.New("gossiptest simulates only TCP and unicast UDP sockets")
	errNoHost       = errors.New("this goroutine of a gossiptest run belongs to no host: make the call in the application or in Cluster.Ask")
)

func isSeeded() bool { return runtime.Seeded() != nil }

func seededCurrentHost() (seededHost, error) {
	if h, ok := runtime.SeededOwner().(seededHost); ok {
		return h, nil
	}
	return nil, errNoHost
}

func (c *conn) simulated() bool { return c.ok() && c.fd.sim != nil }

func isSimulated(v any) bool {
	if r, ok := v.(*io.LimitedReader); ok {
		v = r.R
	}
	c, ok := v.(interface{ simulated() bool })
	return ok && c.simulated()
}

// seededError converts an error of the simulator to what a system call would give. The caller adds an OpError.
func seededError(call string, err error) error {
	if op, ok := err.(*OpError); ok {
		err = op.Err
	}
	return wrapSyscallError(call, mapErr(err))
}

// seededAddrPort converts a TCP or UDP address. A missing IP address becomes 0.0.0.0, and nil the zero AddrPort.
func seededAddrPort(a Addr) netip.AddrPort {
	var p netip.AddrPort
	switch a := a.(type) {
	case *TCPAddr:
		if a == nil {
			return p
		}
		p = a.AddrPort()
	case *UDPAddr:
		if a == nil {
			return p
		}
		p = a.AddrPort()
	default:
		return p
	}
	if !p.Addr().IsValid() {
		return netip.AddrPortFrom(netip.IPv4Unspecified(), p.Port())
	}
	return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
}

func seededFD(net string, s *seededSocket, laddr, raddr Addr) *netFD {
	fd := &netFD{sim: s, net: net, family: syscall.AF_INET, isConnected: raddr != nil, laddr: laddr, raddr: raddr}
	fd.pfd.Sysfd-- // an invalid descriptor, so that no system call can reach a real file
	return fd
}

func seededStreamFD(h seededHost, net string, c Conn) *netFD {
	return seededFD(net, &seededSocket{host: h, Closer: c, stream: c.(seededStream)}, c.LocalAddr(), c.RemoteAddr())
}

func seededOpen(ctx context.Context, net string, laddr, raddr sockaddr, sotype int) (*netFD, error) {
	h, err := seededCurrentHost()
	if err != nil {
		return nil, err
	}
	local, remote := seededAddrPort(laddr), seededAddrPort(raddr)
	switch {
	case local.Addr().IsMulticast() || sotype != syscall.SOCK_STREAM && sotype != syscall.SOCK_DGRAM:
		return nil, errNotSimulated
	case sotype == syscall.SOCK_DGRAM:
		v, err := h.NetBind(local, remote)
		if err != nil {
			return nil, seededError("bind", err)
		}
		d := v.(seededDatagrams)
		return seededFD(net, &seededSocket{host: h, Closer: d, datagrams: d, peer: remote}, d.LocalAddr(), raddr), nil
	case remote.IsValid():
		c, err := h.NetDial(ctx, local, remote)
		if err != nil {
			return nil, seededError("connect", err)
		}
		return seededStreamFD(h, net, c), nil
	}
	l, err := h.NetListen(local)
	if err != nil {
		return nil, seededError("bind", err)
	}
	return seededFD(net, &seededSocket{host: h, Closer: l, listener: l.(seededListener)}, l.Addr(), nil), nil
}

func (fd *netFD) seededAccept() (*TCPConn, error) {
	fd.sim.host.NetUse()
	c, err := fd.sim.listener.Accept()
	if err != nil {
		return nil, seededError("accept", err)
	}
	return &TCPConn{conn{seededStreamFD(fd.sim.host, fd.net, c)}}, nil
}

func seededSetLinger(fd *netFD, sec int) error {
	if fd.sim == nil {
		return setLinger(fd, sec)
	}
	return seededError("setsockopt", fd.sim.stream.SetLinger(sec))
}

func (s *seededSocket) shutdown(how int) error {
	if how == syscall.SHUT_RD {
		return seededError("shutdown", s.stream.CloseRead())
	}
	return seededError("shutdown", s.stream.CloseWrite())
}

func (s *seededSocket) setDeadline(t time.Time, read, write bool) (err error) {
	if s.listener != nil {
		return seededError("", s.listener.SetDeadline(t))
	}
	c := s.Closer.(interface {
		SetReadDeadline(time.Time) error
		SetWriteDeadline(time.Time) error
	})
	if read {
		err = c.SetReadDeadline(t)
	}
	if write && err == nil {
		err = c.SetWriteDeadline(t)
	}
	return seededError("", err)
}

func (s *seededSocket) Read(p []byte) (n int, err error) {
	if s.stream == nil {
		n, _, err = s.readFrom(p)
		return n, err
	}
	s.host.NetUse()
	n, err = s.stream.Read(p)
	return n, seededError("read", err)
}

func (s *seededSocket) Write(p []byte) (n int, err error) {
	s.host.NetUse()
	switch {
	case s.stream != nil:
		n, err = s.stream.Write(p)
	case s.peer.IsValid():
		n, err = s.datagrams.WriteToUDPAddrPort(p, s.peer)
	default:
		err = errMissingAddress
	}
	return n, seededError("write", err)
}

// rawRead calls f with the descriptor -2, for which the patched syscall.Read calls SeededRead on the goroutine's
// owner. That read blocks, so f never needs a second call.
func (s *seededSocket) rawRead(f func(uintptr) bool) error {
	s.host.NetUse()
	defer runtime.SeededSetOwner(runtime.SeededOwner())
	runtime.SeededSetOwner(s)
	if !f(^uintptr(1)) {
		return errors.New("gossiptest simulates only syscall.Read on a raw connection")
	}
	return nil
}

func (s *seededSocket) SeededRead(p []byte) (int, error) {
	n, err := s.Read(p)
	if err == io.EOF {
		err = nil
	}
	return n, err
}

func (s *seededSocket) readFrom(p []byte) (int, netip.AddrPort, error) {
	s.host.NetUse()
	n, from, err := s.datagrams.ReadFromUDPAddrPort(p)
	return n, from, seededError("recvfrom", err)
}

func (s *seededSocket) readFromUDP(p []byte) (int, *UDPAddr, error) {
	n, from, err := s.readFrom(p)
	if err != nil {
		return 0, nil, err
	}
	return n, UDPAddrFromAddrPort(from), nil
}

func (s *seededSocket) readMsg(p []byte) (n, oobn, flags int, from netip.AddrPort, err error) {
	n, from, err = s.readFrom(p)
	return n, 0, 0, from, err
}

func (s *seededSocket) writeTo(p []byte, to netip.AddrPort) (int, error) {
	s.host.NetUse()
	switch {
	case s.peer.IsValid():
		return 0, ErrWriteToConnected
	case !to.IsValid():
		return 0, errMissingAddress
	}
	n, err := s.datagrams.WriteToUDPAddrPort(p, to)
	return n, seededError("sendto", err)
}

func (s *seededSocket) writeMsg(p []byte, to netip.AddrPort) (n, oobn int, err error) {
	if to.IsValid() {
		n, err = s.writeTo(p, to)
	} else {
		n, err = s.Write(p)
	}
	return n, 0, err
}
`

// lookupCode is appended to package net. It simulates names and interfaces.
const lookupCode = `
// simulates reports whether the simulator answers a lookup of name. A Resolver with a Dial function can ask a
// simulated DNS server about the names that the simulator does not know.
func (r *Resolver) simulates(name string) bool {
	if !isSeeded() {
		return false
	}
	h, err := seededCurrentHost()
	return r == nil || r.Dial == nil || err == nil && h.NetLookup(name).IsValid()
}

func seededLookupIP(network, name string) ([]IPAddr, error) {
	h, err := seededCurrentHost()
	if err != nil {
		return nil, newDNSError(err, name, "")
	}
	ip := h.NetLookup(name)
	if !ip.IsValid() || ipVersion(network) == '6' {
		return nil, seededNotFound(name)
	}
	return []IPAddr{{IP: IP(ip.AsSlice()).To16()}}, nil
}

func seededLookupHost(name string) ([]string, error) {
	ips, err := seededLookupIP("ip", name)
	if err != nil {
		return nil, err
	}
	return []string{ips[0].String()}, nil
}

func seededNotFound(name string) error { return newDNSError(errNoSuchHost, name, "") }

type seededRecordSource interface {
	lookupCNAME(ctx context.Context, name string) (string, error)
	lookupSRV(ctx context.Context, service, proto, name string) (string, []*SRV, error)
	lookupMX(ctx context.Context, name string) ([]*MX, error)
	lookupNS(ctx context.Context, name string) ([]*NS, error)
	lookupTXT(ctx context.Context, name string) ([]string, error)
	lookupAddr(ctx context.Context, addr string) ([]string, error)
}

func (r *Resolver) records() seededRecordSource {
	if r.simulates("") {
		return seededRecords{}
	}
	return r
}

type seededRecords struct{}

func (seededRecords) lookupCNAME(_ context.Context, name string) (string, error) {
	if _, err := seededLookupHost(name); err != nil {
		return "", err
	}
	if name[len(name)-1] != '.' {
		name += "."
	}
	return name, nil
}

func (seededRecords) lookupSRV(_ context.Context, _, _, name string) (string, []*SRV, error) {
	return "", nil, seededNotFound(name)
}

func (seededRecords) lookupMX(_ context.Context, name string) ([]*MX, error) {
	return nil, seededNotFound(name)
}

func (seededRecords) lookupNS(_ context.Context, name string) ([]*NS, error) {
	return nil, seededNotFound(name)
}

func (seededRecords) lookupTXT(_ context.Context, name string) ([]string, error) {
	return nil, seededNotFound(name)
}

func (seededRecords) lookupAddr(_ context.Context, addr string) ([]string, error) {
	h, err := seededCurrentHost()
	if err != nil {
		return nil, newDNSError(err, addr, "")
	}
	ip, _ := netip.ParseAddr(addr)
	if name := h.NetName(ip); name != "" {
		return []string{name}, nil
	}
	return nil, seededNotFound(addr)
}

func seededInterfaces(index int) ([]Interface, error) {
	if !isSeeded() {
		return interfaceTable(index)
	}
	return []Interface{
		{Index: 1, MTU: 65536, Name: "lo", Flags: FlagUp | FlagRunning | FlagLoopback},
		{Index: 2, MTU: 1500, Name: "eth0", Flags: FlagUp | FlagRunning},
	}, nil
}

func seededInterfaceByName(name string) (*Interface, error) {
	all, _ := seededInterfaces(0)
	for i := range all {
		if all[i].Name == name {
			return &all[i], nil
		}
	}
	return nil, &OpError{Op: "route", Net: "ip+net", Err: errNoSuchInterface}
}

func seededInterfaceAddrs(ifi *Interface) (addrs []Addr, err error) {
	if !isSeeded() {
		return interfaceAddrTable(ifi)
	}
	h, err := seededCurrentHost()
	if err != nil {
		return nil, err
	}
	if ifi == nil || ifi.Index == 1 {
		addrs = append(addrs, &IPNet{IP: IPv4(127, 0, 0, 1), Mask: CIDRMask(8, 32)})
	}
	if ifi == nil || ifi.Index == 2 {
		addrs = append(addrs, &IPNet{IP: IP(h.NetIP().AsSlice()).To16(), Mask: CIDRMask(16, 32)})
	}
	return addrs, nil
}
`
