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
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/server"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
)

type Daemon struct {
	config.Settings
	Version string
}

// run runs a node and its control API until ctx or the node ends.
func (d *Daemon) Run(ctx context.Context, apiAddr string, logs io.Writer) error {
	cfg, security, err := d.prepare(logs)
	if err != nil {
		return err
	}
	slog.SetLogLoggerLevel(slog.LevelWarn)
	slog.SetDefault(cfg.Logger) // for net/http, which would wait for a reader of standard error
	if l, ok := logs.(*LogWriter); ok {
		l.reportDropped(cfg.Logger)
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
		defer store.Close()
		cfg.Store = store
	}
	control, err := d.listenControl(apiAddr, cfg.Logger)
	if err != nil {
		return err
	}
	defer control.Close()
	warnOpen(cfg.Logger, control)
	t, err := d.transport(transport.Listen, security)
	if err != nil {
		return err
	}
	locals, _ := net.InterfaceAddrs()
	d.recordAddress(t.Addr(), locals, cfg.Logger)
	if security != nil {
		defer config.WatchTLS(security, cfg.Logger)()
		d.WarnCertificate(t, cfg.Logger)
	}
	cfg.Transport = t
	history := new(inspect.History)
	cfg.Observer = &gossip.Observer{LinkDown: history.LinkDown}
	g, err := gossip.New(cfg)
	if err != nil {
		return config.Error{Err: errors.Join(err, t.Close())}
	}
	srv := &server.Server{Node: g, Config: cfg, History: history, TLS: security, Origins: d.Origins(), Version: d.Version}
	if err := srv.Describe(t.Addr().String(), control.Addr().String()); err != nil {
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
	var telling sync.WaitGroup
	running, ended := context.WithCancel(ctx)
	telling.Go(func() {
		if err := notifySystemd(running, g, 30*time.Second); err != nil {
			cfg.Logger.Warn("systemd does not learn that the node is ready", "err", err)
		}
	})
	telling.Go(func() { history.Follow(running, srv.Members) })
	err = srv.Serve(ctx, control)
	ended()
	telling.Wait()
	switch {
	case err == nil:
		// Without this line, a stop looks like a crash.
		cfg.Logger.Info("node stopped", "name", d.Name, "why", cmp.Or(context.Cause(ctx), errLeft))
	case errors.Is(err, gossip.ErrDuplicateNodeID):
		err = fmt.Errorf("%w: give each node a --name of its own", err)
	case errors.Is(err, gossip.ErrOtherStore):
		err = config.Error{Err: errors.New(config.FlagNames.Replace(err.Error()))}
	case errors.Is(err, gossip.ErrBarred):
		err = config.Error{Err: fmt.Errorf(
			"%w: to let it in again, write gossipd unbar %s on another node, then start this one", err, d.Name)}
	}
	return err
}

// tellSystemd waits until g has caught up, but no longer than patience, and says that the service is ready.
// systemd then goes on with a rolling restart. It passes the address of a socket for datagrams; elsewhere,
// tellSystemd does nothing. ctx ends with the node.
func notifySystemd(ctx context.Context, g *gossip.Gossip, patience time.Duration) error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if g.WaitCaughtUp(waiting) != nil && waiting.Err() == nil || ctx.Err() != nil {
		return nil // the node has ended, and says why
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write([]byte("READY=1"))
	return err
}

// These say in the log why a node has stopped.
var (
	ErrHangup = errors.New("SIGHUP")
	errSignal = errors.New("SIGTERM or SIGINT")
	errLeft   = errors.New("gossipd leave")
)

// sameSignal is the time in which a second signal counts as the first one: timeout of coreutils, for example,
// sends two.
const signalDebounce = 100 * time.Millisecond

// untilSignal returns a context that ends with the first signal. A second SIGTERM or SIGINT ends the program
// at once. A second SIGHUP does not: shells send several as their terminal closes.
func SignalContext() context.Context {
	ctx, end := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // by nohup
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
