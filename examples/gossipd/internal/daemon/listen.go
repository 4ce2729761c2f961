package daemon

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/files"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A listenFunc opens a listener. Run uses transport.Listen, and Check uses tryListen.
type listenFunc func(address string) (net.Listener, error)

// transport opens the transport for connections between nodes. The caller must close it.
func (d *Daemon) transport(listen listenFunc, security *tls.Config) (*streamtransport.Transport, error) {
	if d.Listen == "" {
		return nil, config.Error{Err: errors.New("--listen must not be empty: use HOST:PORT")}
	}
	l, err := listen(d.Listen)
	if err != nil {
		return nil, listenError("--listen", err)
	}
	if d.Encryption() == "none" && !d.AllowPlaintext && isExposed(l.Addr()) { // the error must name flags, also in Check
		l.Close()
		return nil, config.Error{Err: fmt.Errorf("anyone who can connect to --listen %s could read and write all keys: "+
			`run "openssl rand -base64 32 > shared.key", copy that file to all nodes, and add --shared-keys shared.key; `+
			"or use --tls-cert; or, if you trust everyone on the network, add --allow-plaintext", d.Listen)}
	}
	opts := &streamtransport.Options{Listener: l, TLS: security, AllowPlaintext: d.AllowPlaintext, MaxFrame: d.MaxFrame()}
	if near, ok := l.(trialListener); ok {
		opts.Dialer = near.dial
	}
	if d.Advertise != "" {
		opts.Advertise = transport.MakeAddr("tcp", d.Advertise)
	}
	locals, _ := net.InterfaceAddrs()
	last, hasLast := d.lastAddress(l.Addr(), locals)
	if hasLast && isWorthKeeping(last, locals) {
		opts.Advertise = last
	}
	t, err := streamtransport.Listen("", opts)
	if err != nil && hasLast {
		opts.Advertise = last
		t, err = streamtransport.Listen("", opts)
	}
	if err != nil {
		l.Close()
		text := strings.ReplaceAll(errors.Unwrap(err).Error(), "Advertise is needed", "choose one with --advertise")
		err = errors.New(text + ": check --listen and --advertise")
		if d.Advertise != "" {
			// An invalid --advertise is a permanent configuration error. Without that flag, the failure may be
			// temporary, because the machine's addresses can change.
			err = config.Error{Err: err}
		}
		return nil, err
	}
	return t, nil
}

// isExposed reports whether other machines may be able to connect to a listener with the given address. Only tryListen
// reports a host name, which it has not resolved.
func isExposed(listening net.Addr) bool {
	host, _, _ := net.SplitHostPort(listening.String())
	ip, _ := netip.ParseAddr(host)
	return listening.Network() != "unix" && !ip.IsLoopback() && !strings.EqualFold(host, "localhost")
}

// listenMetrics opens the listener for --metrics.
func (d *Daemon) listenMetrics(listen listenFunc) (net.Listener, error) {
	l, err := listen(d.Metrics)
	if err != nil {
		return nil, listenError("--metrics", err)
	}
	return l, nil
}

// listenError adds advice to an error from listening on the address given by flag. It returns a [config.Error] only
// if a retry cannot succeed.
func listenError(flag string, err error) error {
	address, ok := errors.AsType[*net.OpError](err)
	name, isDNS := errors.AsType[*net.DNSError](err)
	isFile := ok && address.Net == "unix"
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w: choose another %s address, or stop the program that is using this one", err, flag)
	case errors.Is(err, syscall.EADDRNOTAVAIL): // may be temporary, if the interface is not up yet
		return fmt.Errorf("%w: the address does not belong to this machine: check %s, or use :PORT for all interfaces",
			err, flag)
	case errors.Is(err, fs.ErrPermission) && isFile: // may be temporary, if the directory is not set up yet
		return fmt.Errorf("%w: make the directory writable by the user that runs gossipd, or change %s", err, flag)
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("%w: choose a port above 1023 for %s", err, flag)
	case errors.Is(err, fs.ErrNotExist) && isFile:
		return fmt.Errorf("%w: create the directory, or check %s", err, flag)
	case errors.As(err, new(*net.AddrError)):
		err = fmt.Errorf("%w: check %s: use HOST:PORT or :PORT", err, flag)
	case errors.Is(err, syscall.EINVAL),
		isDNS && strings.HasPrefix(name.Name, "tcp/"): // unknown service name in place of a port number
		err = fmt.Errorf("%w: check %s", err, flag)
	default:
		return fmt.Errorf("%w: check %s", err, flag)
	}
	return config.Error{Err: err}
}

// chosenFile is the name of the file in the --store directory that records the IP address the node last chose to
// advertise.
const chosenFile = "chosen-address"

// choosesAddress reports whether the node has to pick one of the machine's addresses to advertise, because it
// listens on all interfaces and --advertise is not set.
func (d *Daemon) choosesAddress() bool {
	host, _, err := net.SplitHostPort(d.Listen)
	return err == nil && d.Advertise == "" && (host == "" || net.ParseIP(host).IsUnspecified())
}

// warnAboutAddress logs what may be wrong with the address that the node advertises. The argument doubt is the result of
// the transport's CheckAddr.
func (d *Daemon) warnAboutAddress(addr transport.Addr, doubt error, log *slog.Logger) {
	at, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return
	}
	host, _, _ := net.SplitHostPort(d.Listen)
	isIntended := d.Advertise != "" || strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
	switch {
	// A node ends up with a loopback address by accident if the network is down, or if /etc/hosts maps the host
	// name to a loopback address, as it does on Debian.
	case at.Addr().IsLoopback() && !isIntended:
		log.Warn("other machines cannot reach this node on a loopback address; "+
			"set --advertise, or start it after the network is up", "addr", at)
	case doubt != nil:
		log.Warn("the advertised address is a guess; set --advertise", "addr", at, "err", doubt)
	}
}

var (
	translated = netip.MustParsePrefix("192.0.0.0/29")  // for 464XLAT and DS-Lite; RFC 7335
	carrierNAT = netip.MustParsePrefix("100.64.0.0/10") // RFC 6598
)

// isPublic reports whether ip may be reachable from the internet.
func isPublic(ip netip.Addr) bool {
	ip = ip.Unmap()
	return ip.IsGlobalUnicast() && !ip.IsPrivate() && !translated.Contains(ip) && !carrierNAT.Contains(ip)
}

// isWorthKeeping reports whether the node should advertise last, its previous choice, even if the transport would now
// choose another of the addresses in locals. Certificates and firewall rules may name the previous one. The node does
// choose again if last is a private IPv4 address, which may be one that only this machine can reach, or if last is an
// IPv6 address and IPv4 has become available.
func isWorthKeeping(last transport.Addr, locals []net.Addr) bool {
	at, _ := netip.ParseAddrPort(last.String())
	if at.Addr().Is4() {
		return isPublic(at.Addr())
	}
	return !slices.ContainsFunc(locals, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && p.Addr().Is4() && p.Addr().IsGlobalUnicast() && !translated.Contains(p.Addr())
	})
}

// recordAddress logs the address that the node advertises and saves it for lastAddress, provided that the node
// picked the address itself. The argument locals lists the machine's addresses.
func (d *Daemon) recordAddress(chosen transport.Addr, locals []net.Addr, log *slog.Logger) {
	at, err := netip.ParseAddrPort(chosen.String())
	if err != nil || !d.choosesAddress() {
		return
	}
	var all []string
	for _, a := range locals {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			all = append(all, p.Addr().String())
		}
	}
	log.Info("chose an address to advertise; set --advertise to override",
		"addr", at, "machine_has", strings.Join(all, ","))
	if d.Store == "" || at.Addr().IsLoopback() { // do not save a loopback address, which only means that the network was down
		return
	}
	defer d.exit.begin("writing the file " + chosenFile)()
	path := filepath.Join(d.Store, chosenFile)
	if err := os.WriteFile(path, []byte(at.Addr().String()), 0o600); err != nil {
		log.Warn("failed to save the advertised address, so it may change on restart; set --advertise", "err", err)
	}
}

// lastAddress returns the address that the node chose to advertise on a previous run, if that address is still in
// locals, the list of the machine's addresses. The node falls back on it when there are several candidates to
// choose from, for example because a VPN interface has been added.
func (d *Daemon) lastAddress(listening net.Addr, locals []net.Addr) (last transport.Addr, ok bool) {
	bound, isTCP := listening.(*net.TCPAddr)
	if d.Store == "" || !isTCP || !d.choosesAddress() {
		return last, false
	}
	defer d.exit.begin("reading the file " + chosenFile)()
	text, err := files.Read(filepath.Join(d.Store, chosenFile), maxStoreHeader)
	if err != nil {
		return last, false
	}
	for _, a := range locals {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().String() == string(text) {
			return transport.MakeAddr("tcp", netip.AddrPortFrom(p.Addr(), uint16(bound.Port)).String()), true
		}
	}
	return last, false
}
