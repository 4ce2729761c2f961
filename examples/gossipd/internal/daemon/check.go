package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
)

// prepare returns the configuration of the node, without Transport and Store, and that of TLS. The error
// names every problem.
func (d *Daemon) prepare(logs io.Writer) (gossip.Config, *tls.Config, error) {
	cfg, err := d.NodeConfig(logs)
	security, tlsErr := d.TLS()
	return cfg, security, errors.Join(err, tlsErr, d.checkOwner())
}

// check prints which node a start would make, or returns all that is wrong. It starts none, sends nothing
// to others, and may run beside the node of the same settings.
func (d *Daemon) Check(apiAddr string, out, logs io.Writer) error {
	var warnings bytes.Buffer
	d.LogLevel = min(d.LogLevel, slog.LevelWarn)
	cfg, security, err := d.prepare(io.MultiWriter(logs, &warnings))
	errs := []error{err, d.tryStore(), d.CheckSeeds(), d.checkPorts(apiAddr)}
	control, err := listenAPI(apiAddr, tryListen)
	if err == nil {
		warnOpen(cfg.Logger, control)
		err = errors.Join(d.shareAPI(control), control.Close())
	}
	errs = append(errs, err)
	if d.Metrics != "" {
		l, err := d.listenMetrics(tryListen)
		if err == nil {
			err = l.Close()
		}
		errs = append(errs, err)
	}
	t, err := d.transport(tryListen, security)
	errs = append(errs, err)
	if err == nil && security != nil {
		errs = append(errs, d.CheckCertificate(t, 10*time.Second))
	}
	if err == nil {
		errs = append(errs, t.Close())
	}
	if err := errors.Join(errs...); err != nil {
		return config.Error{Err: err}
	}
	if err := transport.CheckTLS(security); err != nil {
		cfg.Logger.Warn(config.CertificateWarning, "err", err)
	}
	if d.Store != "" && len(cfg.KeepInfos) == 1 { // that of barred nodes
		cfg.Logger.Warn("a restart of all nodes loses every key: name those to keep with --keep", "store", d.Store)
	}
	verdict := "All is well"
	if warnings.Len() > 0 {
		verdict = "See the warnings"
	}
	_, err = fmt.Fprintf(out, "%s: this would be node %q at %s, in cluster %q.\n",
		verdict, d.Name, t.Addr(), d.Cluster)
	return err
}

// checkPorts returns an error if a start would listen twice at an address.
func (d *Daemon) checkPorts(apiAddr string) error {
	if network, address, _ := api.SplitAddress(apiAddr); network == "tcp" {
		apiAddr = address
	}
	var errs []error
	flags := []string{"--listen", "--api", "--metrics"}
	addresses := []string{d.Listen, apiAddr, d.Metrics}
	for i, a := range addresses {
		for n, b := range addresses[:i] {
			if overlap(a, b) {
				errs = append(errs, fmt.Errorf("%s and %s have the same port: give %[2]s another one", flags[n], flags[i]))
			}
		}
	}
	return errors.Join(errs...)
}

// overlap reports whether one program cannot listen at both addresses.
func overlap(a, b string) bool {
	host, port, err := net.SplitHostPort(a)
	otherHost, otherPort, otherErr := net.SplitHostPort(b)
	if err != nil || otherErr != nil || port != otherPort || port == "0" {
		return false
	}
	isAll := func(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }
	return host == otherHost || isAll(host) || isAll(otherHost)
}

// tryListen listens beside an address, which a running node may use: at another port, or at another file in
// the same folder. It asks no name server. The listener and errors have the address itself.
func tryListen(address string) (net.Listener, error) {
	wanted := transport.MakeAddr("tcp", address)
	near := "127.0.0.1:0" // for a host name
	var bound *net.TCPAddr
	if path, isUnix := strings.CutPrefix(address, "unix:"); isUnix && path != "" {
		wanted, near = transport.MakeAddr("unix", path), address[:len(address)-1]+"~"
	} else {
		host, service, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		port, err := net.LookupPort("tcp", service)
		if err != nil {
			return nil, err
		}
		if _, err := netip.ParseAddr(host); host == "" || err == nil {
			near, bound = net.JoinHostPort(host, "0"), &net.TCPAddr{Port: port}
		}
	}
	l, err := transport.Listen(near)
	if err != nil {
		if failed := new(net.OpError); errors.As(err, &failed) {
			failed.Addr = wanted
		}
		return nil, err
	}
	if bound != nil {
		a := l.Addr().(*net.TCPAddr)
		bound.IP, bound.Zone = a.IP, a.Zone
		return trialListener{l, bound}, nil
	}
	return trialListener{l, wanted}, nil
}

// besideListener is a listener with the address that it stands for.
type trialListener struct {
	net.Listener
	addr net.Addr
}

func (l trialListener) Addr() net.Addr { return l.addr }

// dial connects to the listener, whatever the address says.
func (l trialListener) dial(ctx context.Context, _ transport.Addr) (net.Conn, error) {
	near := l.Listener.Addr()
	return new(net.Dialer).DialContext(ctx, near.Network(), near.String())
}
