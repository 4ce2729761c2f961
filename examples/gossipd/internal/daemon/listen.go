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
	"strings"
	"syscall"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// listenFunc listens at an address. It is transport.Listen at a start, and tryListen in a check.
type listenFunc func(address string) (net.Listener, error)

// transport returns the Transport of the node. The caller closes it.
func (d *Daemon) transport(listen listenFunc, security *tls.Config) (*streamtransport.Transport, error) {
	if d.Listen == "" {
		return nil, config.Error{Err: errors.New("no address for other nodes: write --listen HOST:PORT")}
	}
	l, err := listen(d.Listen)
	if err != nil {
		return nil, listenError("--listen", err)
	}
	opts := &streamtransport.Options{Listener: l, TLS: security, MaxFrame: d.MaxFrame()}
	if near, ok := l.(trialListener); ok {
		opts.Dialer = near.dial
	}
	if d.Advertise != "" {
		opts.Advertise = transport.MakeAddr("tcp", d.Advertise)
	}
	t, err := streamtransport.Listen("", opts)
	if err != nil {
		locals, _ := net.InterfaceAddrs()
		if last, ok := d.lastAddress(l.Addr(), locals); ok {
			opts.Advertise = last
			t, err = streamtransport.Listen("", opts)
		}
	}
	if err != nil {
		l.Close()
		text := strings.ReplaceAll(errors.Unwrap(err).Error(), "Advertise is needed", "choose one with --advertise")
		err = errors.New(text + ": correct --listen or --advertise")
		if d.Advertise != "" {
			err = config.Error{Err: err} // otherwise, the machine may get other addresses
		}
		return nil, err
	}
	return t, nil
}

// listenMetrics listens at the address of --metrics.
func (d *Daemon) listenMetrics(listen listenFunc) (net.Listener, error) {
	l, err := listen(d.Metrics)
	if err != nil {
		return nil, listenError("--metrics", err)
	}
	return l, nil
}

// listenError adds to an error what to do about it. flag has the address.
func listenError(flag string, err error) error {
	var address *net.OpError
	var name *net.DNSError
	isFile := errors.As(err, &address) && address.Net == "unix"
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w: give this gossipd another %s, or end the program that uses the address", err, flag)
	case errors.Is(err, syscall.EADDRNOTAVAIL): // it may come
		return fmt.Errorf("%w: this machine does not have the address: correct %s, or write :PORT for all interfaces",
			err, flag)
	case errors.Is(err, fs.ErrPermission) && isFile: // the folder may come, too
		return fmt.Errorf("%w: let the user who runs gossipd write to the folder, or give another %s", err, flag)
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("%w: choose a port above 1023 for %s", err, flag)
	case errors.Is(err, fs.ErrNotExist) && isFile:
		return fmt.Errorf("%w: create the folder, or correct %s", err, flag)
	case errors.As(err, new(*net.AddrError)):
		err = fmt.Errorf("%w: correct %s: write HOST:PORT or :PORT", err, flag)
	case errors.Is(err, syscall.EINVAL),
		errors.As(err, &name) && strings.HasPrefix(name.Name, "tcp/"): // an unknown name of a port
		err = fmt.Errorf("%w: correct %s", err, flag)
	default:
		return fmt.Errorf("%w: correct %s", err, flag)
	}
	return config.Error{Err: err}
}

// chosenFile has the IP address that the node has chosen last, in the folder of --store.
const chosenFile = "chosen-address"

// chooses reports whether the node chooses the address for others among those of its machine.
func (d *Daemon) choosesAddress() bool {
	host, _, err := net.SplitHostPort(d.Listen)
	return err == nil && d.Advertise == "" && (host == "" || net.ParseIP(host).IsUnspecified())
}

// noteChoice logs which address the node has chosen, and remembers it for lastChoice.
func (d *Daemon) recordAddress(chosen transport.Addr, locals []net.Addr, log *slog.Logger) {
	at, err := netip.ParseAddrPort(chosen.String())
	if err != nil {
		return
	}
	host, _, _ := net.SplitHostPort(d.Listen)
	isMeant := d.Advertise != "" || strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
	if at.Addr().IsLoopback() && !isMeant { // the network is down, or /etc/hosts says so of the name, as Debian's does
		log.Warn("other machines cannot dial this node: set --advertise, and start it after the network", "addr", at)
	}
	if !d.choosesAddress() {
		return
	}
	var all []string
	for _, a := range locals {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			all = append(all, p.Addr().String())
		}
	}
	log.Info("gossipd has chosen the address for other nodes: for another one, set --advertise",
		"addr", at, "machine_has", strings.Join(all, ","))
	if d.Store == "" || at.Addr().IsLoopback() { // the network was down
		return
	}
	path := filepath.Join(d.Store, chosenFile)
	if err := os.WriteFile(path, []byte(at.Addr().String()), 0o600); err != nil {
		log.Warn("the next start may choose another address: set --advertise", "err", err)
	}
}

// lastChoice returns the address that the node has chosen last, if locals still have it. A VPN that has come
// up since, for example, leaves no clear choice.
func (d *Daemon) lastAddress(listening net.Addr, locals []net.Addr) (last transport.Addr, ok bool) {
	text, err := os.ReadFile(filepath.Join(d.Store, chosenFile))
	bound, isTCP := listening.(*net.TCPAddr)
	if d.Store == "" || err != nil || !isTCP || !d.choosesAddress() {
		return last, false
	}
	for _, a := range locals {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().String() == string(text) {
			return transport.MakeAddr("tcp", netip.AddrPortFrom(p.Addr(), uint16(bound.Port)).String()), true
		}
	}
	return last, false
}
