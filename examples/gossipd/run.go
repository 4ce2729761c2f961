package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
)

func runCommand(api *string) *cobra.Command {
	var s settings
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run a node until SIGTERM or SIGINT",
		Long: `Run a node until SIGTERM or SIGINT. It then hands its last writes to the others. These list it as "left",
and as alive once it runs again, so the signal does for a restart and for a goodbye. A second one ends it at
once. SIGHUP does the same with exit status 129: systemd then starts it again, with its new settings.

A config file has the same settings as the flags: "cluster: demo" for --cluster demo. Flags win. Relative
paths count from the folder in which gossipd starts.

--seeds takes these, with commas between them. Give all nodes the same ones:
  10.0.0.1:7946              a node
  db.example:7946            all addresses of a DNS name
  srv=_gossip._tcp.example   the hosts and ports of SRV records
  file=/etc/gossipd.seeds    a file with one of the first two in each line
  lb=lb.example:7946         a TCP load balancer in front of the nodes
  http-lb=lb.example/peers   an HTTP server that names nodes`,
		Example: `  gossipd run --cluster demo --name a
  gossipd run --cluster demo --name b --listen 127.0.0.1:7947 --seeds 127.0.0.1:7946 --api unix:b.sock`,
		Args: func(_ *cobra.Command, more []string) error {
			if len(more) > 0 {
				return settingError{fmt.Errorf("write gossipd run [flags], without %q: commas separate the values of a flag", more[0])}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if s.file != "" {
				s.fileErr = readConfig(s.file, cmd.Flags())
			}
			if s.onlyCheck {
				return s.check(*api, cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // the node goes on without the reader of its log
			err := s.run(cmd.Context(), *api, cmd.ErrOrStderr())
			if errors.As(err, new(*net.AddrError)) { // no address, whatever the network is like
				err = settingError{err}
			}
			return err
		},
	}
	s.addFlags(cmd)
	return cmd
}

// run runs a node and its control API until ctx or the node ends.
func (s *settings) run(ctx context.Context, api string, logs io.Writer) error {
	cfg, security, err := s.prepare(logs)
	if err != nil {
		return err
	}
	slog.SetLogLoggerLevel(slog.LevelWarn)
	slog.SetDefault(cfg.Logger) // for net/http, which would wait for a reader of standard error
	if l, ok := logs.(*logWriter); ok {
		l.reportDropped(cfg.Logger)
	}
	if s.dnsServer.IsValid() {
		net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, s.dnsServer.String())
		}}
	}
	if s.store != "" {
		store, err := s.openStore()
		if err != nil {
			return err
		}
		defer store.Close()
		cfg.Store = store
	}
	control, err := s.listenControl(api, cfg.Logger)
	if err != nil {
		return err
	}
	defer control.Close()
	warnOpen(cfg.Logger, control)
	t, err := s.transport(transport.Listen, security)
	if err != nil {
		return err
	}
	locals, _ := net.InterfaceAddrs()
	s.noteChoice(t.Addr(), locals, cfg.Logger)
	if security != nil {
		defer watchTLS(security, cfg.Logger)()
		s.warnCertificate(t, cfg.Logger)
	}
	cfg.Transport = t
	history := new(inspect.History)
	cfg.Observer = &gossip.Observer{LinkDown: history.LinkDown}
	g, err := gossip.New(cfg)
	if err != nil {
		return settingError{errors.Join(err, t.Close())}
	}
	if err := s.describe(g, t.Addr().String(), control.Addr().String()); err != nil {
		return errors.Join(err, t.Close())
	}
	view, err := members.New(g, &members.Options{Forget: listLeft})
	if err != nil {
		return errors.Join(err, t.Close())
	}
	if s.metrics != "" {
		l, err := s.listenMetrics(transport.Listen)
		if err != nil {
			return errors.Join(err, t.Close())
		}
		defer serveMetrics(l, g, view, security)()
	}
	var telling sync.WaitGroup
	running, ended := context.WithCancel(ctx)
	telling.Go(func() {
		if err := tellSystemd(running, g, 30*time.Second); err != nil {
			cfg.Logger.Warn("systemd does not learn that the node is ready", "err", err)
		}
	})
	telling.Go(func() { history.Follow(running, view) })
	err = serve(ctx, g, view, control, handler(g, view, security, cfg, s.origins(), history))
	ended()
	telling.Wait()
	switch {
	case err == nil:
		// Without this line, a stop looks like a crash.
		cfg.Logger.Info("node stopped", "name", s.name, "why", cmp.Or(context.Cause(ctx), errLeft))
	case errors.Is(err, gossip.ErrDuplicateNodeID):
		err = fmt.Errorf("%w: give each node a --name of its own", err)
	case errors.Is(err, gossip.ErrOtherStore):
		err = settingError{errors.New(flagNames.Replace(err.Error()))}
	case errors.Is(err, gossip.ErrBarred):
		err = settingError{fmt.Errorf(
			"%w: to let it in again, write gossipd unbar %s on another node, then start this one", err, s.name)}
	}
	return err
}

// listLeft is how long nodes that have left stay on the list of members.
const listLeft = time.Hour

// maxLeave is how long a node that stops waits until others know. If one of them hangs, the rest does know.
const maxLeave = 2 * time.Second

// serve runs the node g and its control API until ctx or g ends. The API answers once g has read the infos on
// its disk. At the end, serve stops the API before g leaves, so that each write that was accepted reaches
// other nodes.
func serve(
	ctx context.Context, g *gossip.Gossip, view *members.View, control net.Listener, api http.Handler,
) error {
	ctx, cancel := context.WithCancel(ctx)
	stop := g.Start(context.WithoutCancel(ctx))
	server := &http.Server{
		Handler:           api,
		BaseContext:       func(net.Listener) context.Context { return ctx }, // ends watches
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       5 * time.Minute,
	}
	var wg sync.WaitGroup
	var apiErr, viewErr error
	wg.Go(func() {
		defer cancel()
		if g.WaitRestored(ctx) != nil {
			return // stop says why
		}
		if err := server.Serve(control); !errors.Is(err, http.ErrServerClosed) {
			apiErr = fmt.Errorf("control API: %w", err)
		}
	})
	wg.Go(func() {
		defer cancel()
		viewErr = followMembers(context.WithoutCancel(ctx), view)
	})
	<-ctx.Done()

	last, done := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer done()
	if server.Shutdown(last) != nil { // somebody does not read what they asked for
		server.Close()
	}
	last, done = context.WithTimeout(context.WithoutCancel(ctx), maxLeave)
	defer done()
	_, _ = g.Leave(last) // if nobody confirms it, g logs that as it stops
	err := stop()
	wg.Wait()
	return cmp.Or(err, apiErr, viewErr)
}

// followMembers keeps view current until its node ends, which may be before followMembers begins.
func followMembers(ctx context.Context, view *members.View) error {
	if err := view.Run(ctx); !errors.Is(err, gossip.ErrStopped) {
		return err
	}
	return nil
}
