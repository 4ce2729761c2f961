package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
)

// prepare validates the settings and sets d.log. It returns the node's configuration, in which Transport and Store
// are not yet set, and the TLS configuration. The returned error lists every problem found.
func (d *Daemon) prepare(logs io.Writer) (gossip.Config, *tls.Config, error) {
	cfg, err := d.NodeConfig(logs)
	d.log = slog.New(selfHandler{cfg.Logger.Handler(), d.nodeID, d.Name})
	if err == nil {
		d.Warn(d.log)
		end := d.exit.begin("measuring its volume")
		d.warnSmallVolume(cfg, volumeSize(d.Store))
		end()
	}
	security, tlsErr := d.TLS(d.log)
	return cfg, security, errors.Join(err, tlsErr, d.checkOwner(), d.checkFileSizes(cfg))
}

// Check implements "gossipd run --check". It returns an error that lists every problem with the settings, or prints
// the name, address and cluster that the node would have, and whether its links would be encrypted. It does not
// start a node or contact other nodes, and is safe to call while a node with the same settings is running.
//
// Check does not stop when ctx is done, but from then on it has as much time to finish as [Daemon.Run].
func (d *Daemon) Check(ctx context.Context, apiAddr string, out, logs io.Writer) error {
	return d.boundExit(ctx, func() error { return d.check(apiAddr, out, logs) })
}

func (d *Daemon) check(apiAddr string, out, logs io.Writer) error {
	var warnings bytes.Buffer
	d.LogLevel = min(d.LogLevel, slog.LevelWarn)
	cfg, security, err := d.prepare(io.MultiWriter(logs, &warnings))
	errs := []error{err, d.tryStore(), d.CheckSeeds(), d.checkPorts(apiAddr), d.checkProxyAPI(apiAddr)}
	control, err := d.controlEndpoint(apiAddr).listen(tryListen)
	if err == nil {
		warnOpen(d.log, control)
		err = errors.Join(d.controlEndpoint(apiAddr).share(control), control.Close())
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
	d.warnAboutAddress(t.Addr(), t.CheckAddr(), d.log)
	if err := transport.CheckTLS(security); err != nil {
		d.log.Warn(config.CertificateWarning, "err", err)
	}
	if d.DialOnly && len(cfg.Resolvers) == 0 {
		d.log.Warn("a --dial-only node cannot join without --seeds")
	}
	if d.AllowPlaintext && security != nil {
		d.log.Warn(config.PlaintextWarning, "encryption", d.Encryption())
	}
	verdict := "Configuration OK"
	if warnings.Len() > 0 {
		verdict = "Configuration has warnings"
	}
	links := "Links are not encrypted: anyone who can reach this node can join, and read and write all keys."
	if d.AllowPlaintext && security != nil {
		links = "Links may be in plaintext, or use " + d.Encryption() +
			": anyone who can reach this node can join, and read and write all keys."
	} else if security != nil {
		links = "Links are encrypted with mutual TLS, using " + d.Encryption() + "."
	}
	where := "at " + t.Addr().String()
	if d.DialOnly {
		where = "as dial-only"
	}
	if cfg.Zone != "" {
		where += fmt.Sprintf(" in zone %q", cfg.Zone)
	}
	_, err = fmt.Fprintf(out, "%s: would start node %q %s in cluster %q.\n%s\n%s", verdict, d.Name, where, d.Cluster, links, d.describeLimiters())
	return err
}

// describeLimiters returns a line for each rate limiter, which shows how its rate was understood.
func (d *Daemon) describeLimiters() string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(d.RateLimits.Rates)) {
		rate := d.RateLimits.Rates[name]
		fmt.Fprintf(&text, "Limiter %s admits %d in %v for each tenant.\n", name, rate.Limit, rate.Period)
	}
	return text.String()
}

// checkPorts returns an error if two of --listen, --api, --metrics and --proxy-api use the same port.
func (d *Daemon) checkPorts(apiAddr string) error {
	if network, address, _ := api.SplitAddress(apiAddr); network == "tcp" {
		apiAddr = address
	}
	proxyAddr := ""
	if network, address, _ := api.SplitAddress(d.ProxyAPI); network == "tcp" {
		proxyAddr = address
	}
	var errs []error
	flags := []string{"--listen", "--api", "--metrics", "--proxy-api"}
	addresses := []string{d.Listen, apiAddr, d.Metrics, proxyAddr}
	for i, a := range addresses {
		for n, b := range addresses[:i] {
			if overlap(a, b) {
				errs = append(errs, fmt.Errorf("%s and %s use the same port: choose another one for %[2]s", flags[n], flags[i]))
			}
		}
	}
	return errors.Join(errs...)
}

// overlap reports whether listening on both TCP addresses would fail because they share a port.
func overlap(a, b string) bool {
	host, port, err := net.SplitHostPort(a)
	otherHost, otherPort, otherErr := net.SplitHostPort(b)
	if err != nil || otherErr != nil || port != otherPort || port == "0" {
		return false
	}
	isAll := func(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }
	return host == otherHost || isAll(host) || isAll(otherHost)
}

// tryListen tests whether address is usable without binding to it, because a running node may hold it. It listens
// on another port of the same interface, or on another socket file in the same directory, and does not resolve host
// names. The returned listener and errors report the requested address.
func tryListen(address string) (net.Listener, error) {
	wanted := transport.MakeAddr("tcp", address)
	near := "127.0.0.1:0" // used if the address has a host name instead of an IP address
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
		if failed, ok := errors.AsType[*net.OpError](err); ok {
			tried := failed.Error()
			failed.Addr = wanted
			err = rewordedError{err, strings.Replace(err.Error(), tried, failed.Error(), 1)}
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

// A rewordedError gives an error another text. It is needed because fmt.Errorf keeps the text that a wrapped error had
// at the time of the call.
type rewordedError struct {
	err  error
	text string
}

func (e rewordedError) Error() string { return e.text }
func (e rewordedError) Unwrap() error { return e.err }

// A trialListener listens on a substitute address but reports the address that was requested.
type trialListener struct {
	net.Listener
	addr net.Addr
}

func (l trialListener) Addr() net.Addr { return l.addr }

// dial connects to the listener's real address, ignoring the address argument.
func (l trialListener) dial(ctx context.Context, _ transport.Addr) (net.Conn, error) {
	near := l.Listener.Addr()
	return new(net.Dialer).DialContext(ctx, near.Network(), near.String())
}
