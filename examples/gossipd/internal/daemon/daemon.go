// Package daemon implements "gossipd run". It opens the store and the listeners, assembles the node and its HTTP
// server, and handles signals, logging and systemd notification.
package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/server"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/nodeview"
	"github.com/grapevine-go/grapevine/transport"
)

// A Daemon runs one node with the given settings.
type Daemon struct {
	config.Settings
	Version string // the gossipd version to report to clients and other nodes

	log  *slog.Logger                  // for the daemon's own messages; the node logs through its gossip.Config
	node atomic.Pointer[gossip.Gossip] // nil until Run has created the node
	exit exitWatch
}

// nodeID returns the ID of the local node. With --keep-id, it returns 0 until the ID has been loaded from the store.
func (d *Daemon) nodeID() gossip.NodeID {
	if g := d.node.Load(); g != nil {
		return g.GetNodeID()
	}
	if d.KeepID {
		return 0
	}
	return gossip.MakeNodeID(d.Name)
}

// Run runs the node and serves its control API at apiAddr until ctx is canceled or the node stops. It logs to logs.
// Run replaces the process's default logger and, if --dns-server is set, its default DNS resolver.
//
// Run returns in time even if a disk has stalled. It then leaves the store locked, and the process must exit.
func (d *Daemon) Run(ctx context.Context, apiAddr string, logs io.Writer) error {
	return d.boundExit(ctx, func() error { return d.run(ctx, apiAddr, logs) })
}

func (d *Daemon) run(ctx context.Context, apiAddr string, logs io.Writer) (result error) {
	cfg, security, err := d.prepare(logs)
	if err != nil {
		return err
	}
	slog.SetLogLoggerLevel(slog.LevelWarn)
	// net/http writes to the default logger. Route it through ours, so that it cannot block when nothing is reading
	// standard error.
	slog.SetDefault(d.log)
	if l, ok := logs.(*LogWriter); ok {
		l.reportDropped(d.log)
	}
	if d.DNSServer.IsValid() {
		net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, d.DNSServer.String())
		}}
	}
	if d.Store != "" {
		store, err := d.openStore()
		if err != nil {
			return err
		}
		defer func() {
			d.exit.noteStopping(result)
			defer d.exit.begin("closing the store")()
			store.Close() // waits for a call that the node has given up on
		}()
		cfg.Store = watchedStore{store, &d.exit}
	}
	control, err := d.controlEndpoint(apiAddr).open(d.log)
	if err != nil {
		return err
	}
	defer control.Close()
	warnOpen(d.log, control)
	var proxies net.Listener
	if d.ProxyAPI != "" {
		proxies, err = d.proxyEndpoint().open(d.log)
		if err != nil {
			return err
		}
		defer proxies.Close()
		d.warnOpenToProxies(proxies)
	}
	d.ApplyMemoryLimit(d.log)
	t, err := d.transport(transport.Listen, security)
	if err != nil {
		return err
	}
	locals, _ := net.InterfaceAddrs()
	d.recordAddress(t.Addr(), locals, d.log)
	d.warnAboutAddress(t.Addr(), t.CheckAddr(), d.log)
	if security != nil {
		defer config.WatchTLS(security, d.log)()
		d.WarnCertificate(t, d.log)
	}
	switch {
	case d.AllowPlaintext && security != nil:
		d.log.Warn(config.PlaintextWarning, "encryption", d.Encryption())
	case security != nil:
		d.log.Info("links are encrypted with mutual TLS", "encryption", d.Encryption())
	default:
		d.log.Info("links are not encrypted, and anyone who can reach this node can join; "+
			"to prevent that, set --shared-keys or --tls-cert", "encryption", d.Encryption())
	}
	cfg.Transport = t
	history := new(inspect.History)
	cfg.Observer = &gossip.Observer{LinkDown: history.LinkDown}
	g, err := gossip.New(cfg)
	if err != nil {
		return config.Error{Err: errors.Join(err, t.Close())}
	}
	if d.Bootstrap {
		if err := g.Bootstrap(); err != nil {
			return errors.Join(err, t.Close())
		}
	}
	d.node.Store(g)
	srv := &server.Server{
		Node: g, Config: cfg, History: history, TLS: security, Origins: d.Origins(), Version: d.Version, Limits: d.ClientLimits(),
		Encryption: d.Encryption(), Meta: d.Meta, RateLimits: d.RateLimits, Proxies: proxies,
		Presence: d.Presence(), LimitSource: d.LimitSource(),
	}
	// A signal during startup is not an error, so it must not interrupt the read from the store.
	if err := srv.Describe(context.WithoutCancel(ctx), t.Addr().String(), control.Addr().String()); err != nil {
		return errors.Join(err, t.Close())
	}
	srv.Members, err = members.New(g, &members.Options{Forget: server.MemberRetention})
	if err != nil {
		return errors.Join(err, t.Close())
	}
	if d.Metrics != "" {
		l, err := d.listenMetrics(transport.Listen)
		if err != nil {
			return errors.Join(err, t.Close())
		}
		defer srv.ServeMetrics(l)()
	}
	var background sync.WaitGroup
	running, ended := context.WithCancel(ctx)
	background.Go(func() {
		if err := announceReady(running, g); err != nil {
			d.log.Warn("failed to notify systemd that the node is ready", "err", err)
		}
	})
	background.Go(func() { d.FollowMemoryLimit(running, d.log) })
	background.Go(func() { history.Follow(running, srv.Members) })
	background.Go(func() {
		select {
		case <-g.Done():
		case <-running.Done():
		}
		d.exit.noteStopping(nil) // Serve and the deferred calls remove sockets, which may be on a stalled volume
	})
	err = srv.Serve(ctx, control)
	ended()
	background.Wait()
	switch {
	case err == nil:
		// Log the reason, so that operators can tell a clean shutdown from a crash.
		d.log.Info("node stopped", "name", d.Name, "why", cmp.Or(context.Cause(ctx), errLeft))
	case errors.Is(err, gossip.ErrDuplicateNodeID):
		err = fmt.Errorf("%w: give each node a unique --name", err)
	case errors.Is(err, gossip.ErrOtherStore):
		err = config.Error{Err: errors.New(config.WithFlagNames(err))}
	case errors.Is(err, gossip.ErrBarred):
		err = config.Error{Err: fmt.Errorf(
			"%w: to lift the ban, run \"gossipd unbar %s\" on another node, then restart this one", err, d.Name)}
	}
	return err
}

// announceReady waits until g is ready, during which the node logs what it is waiting for. It then tells systemd, if the
// process runs under it, so that "systemctl restart" waits for the node, which a rolling restart depends on.
//
// The caller must cancel ctx when the node stops.
func announceReady(ctx context.Context, g *gossip.Gossip) error {
	if nodeview.WaitReadyDespiteRefusals(ctx, g) != nil || ctx.Err() != nil {
		return nil // the node has stopped, and Run reports the cause
	}
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write([]byte("READY=1"))
	return err
}

// These errors are logged as the reason for a clean shutdown. ErrHangup is the cause of a [SignalContext] that was
// canceled by SIGHUP.
var (
	ErrHangup = errors.New("SIGHUP")
	errSignal = errors.New("SIGTERM or SIGINT")
	errLeft   = errors.New("gossipd leave")
)

// signalDebounce is the period during which repeated signals count as one. For example, the timeout command of GNU
// coreutils sends its signal twice.
const signalDebounce = 100 * time.Millisecond

// SignalContext returns a context that is canceled by the first SIGTERM, SIGINT or SIGHUP. A second SIGTERM or
// SIGINT kills the process immediately. A second SIGHUP does not, because shells send several when their terminal
// closes.
func SignalContext() context.Context {
	ctx, end := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // keep ignoring SIGHUP under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	go func() {
		for s := range signals {
			if s == syscall.SIGHUP {
				end(ErrHangup)
				continue
			}
			end(errSignal)
			time.Sleep(signalDebounce)
			signal.Reset(os.Interrupt, syscall.SIGTERM)
		}
	}()
	return ctx
}
