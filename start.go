package grapevine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/nodeview"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// Start starts a node, and returns once the node has joined the cluster and received its entries and members, or
// has found that no other node is reachable. A node whose seeds did not answer logs a warning and keeps trying them.
// With [Config.WaitReady], Start instead waits until the node is ready. The caller must call [Node.Shutdown] or
// [Node.Close].
//
// The context limits only the start, and canceling it later does not stop the node. Give it a deadline if the start
// must not wait indefinitely for a slow peer or disk. Start does not modify cfg.
//
// If Start returns an error, it has released everything that it acquired. The error wraps:
//
//   - [gossip.ErrConfig] if a field of cfg is invalid;
//   - the cause if the address or the directory cannot be used, such as [filestore.ErrInUse];
//   - [transport.ErrUnauthorized] or [gossip.ErrOtherCluster] if the seeds refuse the node, although in a long list
//     a refusal may only be logged (see [Config.Seeds]);
//   - [gossip.ErrLimit] if the cluster has reached [gossip.Limits.Origins] of this node or of its seeds;
//   - context.Cause(ctx) if ctx is done first, and then also [gossip.ErrNotReady] with Config.WaitReady;
//   - the error of Config.Setup;
//   - any error of [gossip.Gossip.Run], such as [gossip.ErrDuplicateNodeID].
func Start(ctx context.Context, cfg Config) (*Node, error) {
	if h, ok := cfg.Host.(startingHost); ok {
		return h.StartNode(ctx, cfg)
	}
	n := &Node{seedOptions: cfg.seedOptions(), simulated: cfg.Host != nil, transport: cfg.Transport,
		closed: make(chan struct{})}
	if err := n.start(ctx, &cfg); err != nil {
		closeErr := n.Close()
		if closeErr != nil && errors.Is(err, gossip.ErrStopped) {
			err, closeErr = closeErr, nil // the node stopped by itself, and Close has returned the reason
		}
		return nil, fmt.Errorf("grapevine: start: %w%s", errors.Join(err, closeErr), hint(err))
	}
	return n, nil
}

// hint names the field to check for an error that comes from a lower layer, or returns "".
func hint(err error) string {
	switch {
	case endpoint.IsMismatch(err):
		return " (check Config.Keys and Config.TLS); to turn encryption on or off node by node, see Config.AllowPlaintext"
	case errors.Is(err, transport.ErrUnauthorized):
		return " (check Config.Keys and Config.TLS)"
	case errors.Is(err, gossip.ErrOtherCluster):
		return " (check Config.Cluster and Config.Seeds)"
	case errors.Is(err, gossip.ErrDuplicateNodeID):
		return " (each node needs its own Config.Name, which defaults to the address in Config.Advertise)"
	case errors.Is(err, gossip.ErrOtherStore):
		return " (Config.Dir or Config.Store was used with another Name or Cluster)"
	}
	return ""
}

// start records each resource in n as soon as it has acquired it, so that Close can clean up after any error.
func (n *Node) start(ctx context.Context, c *Config) error {
	if contexts.Err(ctx) != nil {
		return context.Cause(ctx)
	}
	cfg, err := n.open(c)
	if err != nil {
		return err
	}
	if c.Configure != nil {
		c.Configure(&cfg)
	}
	setIdentity(&cfg, n.transport.Addr())
	c.warnAboutAddress(cfg.Logger, cfg.Name, n.transport)
	if n.Gossip, err = gossip.New(cfg); err != nil {
		return err
	}
	// Set the descriptor before the node runs, so that no peer ever sees the member without its metadata.
	if err := n.SetNodeDescriptor(&gossip.NodeDescriptor{Meta: c.Meta}); err != nil {
		return err
	}
	if n.view, err = members.New(n.Gossip, nil); err != nil {
		return err
	}
	nodeview.Set(n.Gossip, n.view)
	background := context.WithoutCancel(ctx)
	if n.stopView, err = n.view.Start(background); err != nil {
		return err
	}
	if c.WaitReady && n.isFirst {
		if err := n.Bootstrap(); err != nil {
			return err
		}
	}
	if c.Setup != nil {
		if err := c.Setup(n); err != nil {
			return fmt.Errorf("Config.Setup: %w", err)
		}
	}
	// Gossip.Start would wait for a slow store without regard to ctx, so call Run directly.
	running, cancel := context.WithCancel(background)
	result := make(chan error, 1)
	go func() { result <- n.Gossip.Run(running) }()
	n.stopGossip = func() error {
		cancel()
		return <-result
	}
	// Wait for the node to run, so that its status does not depend on how goroutines are scheduled.
	err = n.Sync(ctx)
	if _, isManual := plugin.As[clock.Manual](n.Clock()); isManual {
		return err // joining relies on timers, and the test that must fire them is waiting for Start
	}
	joined := false
	if err == nil {
		joined, err = n.waitJoined(ctx)
	}
	if c.WaitReady && (err == nil || contexts.Err(ctx) != nil) {
		return n.WaitReady(ctx) // also explains why the time ran out
	}
	if why := n.CheckReady(); err == nil && !joined && why != nil && n.Status().Partitioned && cfg.Logger != nil {
		cfg.Logger.Warn("node started alone, because it could not join its seeds",
			nodelog.SelfKey, uint64(n.GetNodeID()), "err", why, nodelog.SelfNameKey, cfg.Name)
	}
	return err
}

// storePoll is how often waitJoined checks whether the node's first write to its store has finished.
const storePoll = 5 * time.Millisecond

// waitJoined waits until the node has joined or is alone. It returns an error if the node's own configuration or
// disk keeps it from joining, because the node would otherwise run as a cluster of one indefinitely.
func (n *Node) waitJoined(ctx context.Context) (joined bool, err error) {
	for {
		// A node cannot link until it has persisted its incarnation, so until then, WaitJoined finds it alone even
		// if its seeds are running.
		canLink := n.Status().Incarnation != 0
		if joined, err := n.WaitJoined(ctx); joined || err != nil {
			return joined, err
		}
		s := n.Status()
		switch {
		case canLink:
			return false, tlsMismatch(s.Attempts)
		case s.Incarnation != 0:
			continue
		case s.StoreError != nil && !n.simulated: // a simulated host has no supervisor to try again, so keep waiting
			return false, fmt.Errorf("write to Config.Dir or Config.Store: %w", s.StoreError)
		}
		select {
		case <-time.After(storePoll):
		case <-ctx.Done():
			return false, errors.Join(context.Cause(ctx), s.StoreError)
		}
	}
}

// tlsMismatch returns an error if an attempt to link failed because only one of the two nodes uses TLS. Like
// WaitJoined, it ignores the seeds that may belong to another cluster.
func tlsMismatch(attempts []gossip.Attempt) error {
	for _, a := range attempts {
		if endpoint.IsMismatch(a.Err) && !errors.Is(a.Err, seeds.ErrStranger) {
			return fmt.Errorf("link to %v: %w: %w", a.Addr, transport.ErrUnauthorized, a.Err)
		}
	}
	return nil
}

// open validates c, opens the directory and the listener, and returns the configuration of the gossip node.
func (n *Node) open(c *Config) (cfg gossip.Config, err error) {
	resolvers, err := c.seeds()
	if err := errors.Join(c.check(), err); err != nil {
		return cfg, fmt.Errorf("%w: %w", gossip.ErrConfig, err)
	}
	if c.Host != nil {
		cfg = c.Host.Config()
		n.isFirst = isFirstHost(c.Host, cfg.Clock)
		if c.Dir == "" && len(c.Persist) == 0 {
			cfg.Store = nil
		}
		if c.Name != "" {
			cfg.NodeID = 0 // derive the ID from the name, as in production
		}
	} else {
		cfg.Resolvers, cfg.Logger = resolvers, slog.New(warningsOnly{slog.Default().Handler()})
		if c.Dir != "" {
			if n.store, err = openDir(c.Dir); err != nil {
				return cfg, fmt.Errorf("Config.Dir: %w", err)
			}
			cfg.Store = n.store
		}
		if c.Transport == nil {
			if cfg.Transport, err = listen(c); err != nil {
				return cfg, err
			}
		}
	}
	cfg.ClusterID, cfg.Name, cfg.KeepInfos, cfg.DrainUntilReady = c.Cluster, c.Name, c.Persist, c.WaitReady
	cfg.Resolvers = append(cfg.Resolvers, c.Resolvers...)
	override(&cfg.Zone, c.Zone)
	override(&cfg.DialOnly, c.DialOnly)
	override(&cfg.Transport, c.Transport)
	override(&cfg.Clock, c.Clock)
	override(&cfg.Store, c.Store)
	override(&cfg.Logger, c.Logger)
	n.transport = cfg.Transport
	return cfg, nil
}

// override sets *field to value unless value is the zero value.
func override[T comparable](field *T, value T) {
	var unset T
	if value != unset {
		*field = value
	}
}

func openDir(dir string) (*filestore.Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return filestore.Open(dir)
}

// listen returns the default transport.
func listen(c *Config) (transport.Transport, error) {
	opts := streamtransport.Options{TLS: c.TLS, AllowPlaintext: c.AllowPlaintext}
	fields := []string{"Config.Listen"} // the fields that the transport may reject
	if c.Advertise != "" && !c.DialOnly {
		opts.Advertise = transport.MakeAddr("tcp", c.Advertise)
		if path, ok := strings.CutPrefix(c.Advertise, "unix:"); ok {
			opts.Advertise = transport.MakeAddr("unix", path)
		}
		fields = append(fields, "Config.Advertise")
	}
	if c.TLS != nil {
		fields = append(fields, "Config.TLS")
	}
	if c.Keys != nil {
		keys, err := transport.NewKeyring(c.Keys...)
		if err != nil {
			return nil, fmt.Errorf("Config.Keys: %w", err)
		}
		opts.TLS = keys.TLS()
	}
	t, err := streamtransport.Listen(c.listenAddress(), &opts)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(fields, " or "), err)
	}
	return t, nil
}

// warnAboutAddress logs what may be wrong with the address of t, if t is the default transport. The node with the given
// name may not have its ID yet.
func (c *Config) warnAboutAddress(log *slog.Logger, name string, t transport.Transport) {
	stream, ok := t.(*streamtransport.Transport)
	at, err := netip.ParseAddrPort(t.Addr().String())
	if !ok || err != nil || log == nil || c.Transport != nil || c.DialOnly {
		return
	}
	host, _, _ := net.SplitHostPort(c.Listen)
	isLocalOnPurpose := c.Advertise != "" || strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
	switch doubt := stream.CheckAddr(); {
	case at.Addr().IsLoopback() && !isLocalOnPurpose: // the network is down, or /etc/hosts maps the host name to loopback
		log.Warn("other machines cannot reach this node on a loopback address; "+
			"set Config.Advertise, or start it after the network is up", "addr", at, nodelog.SelfNameKey, name)
	case doubt != nil:
		log.Warn("the advertised address is a guess; set Config.Advertise", "addr", at, "err", doubt, nodelog.SelfNameKey, name)
	}
	if endpoint.IsPublic(at.Addr()) && c.Keys == nil && c.TLS == nil {
		log.Warn("node advertises a public address without encryption, so anyone can join, read and write; "+
			"set Config.Keys or Config.TLS", "addr", at, nodelog.SelfNameKey, name)
	}
}

// setIdentity gives a node without a name one that is based on its address. The host name would not do, because
// nodes on one machine share it. Nor would a random ID, because every crash would leave a failed member behind.
func setIdentity(cfg *gossip.Config, addr transport.Addr) {
	if cfg.Name != "" {
		return
	}
	if gossip.CheckName(addr.String()) == nil {
		cfg.Name = addr.String()
	}
	switch {
	case cfg.NodeID != 0:
	case cfg.Store != nil:
		cfg.KeepNodeID = true // the store belongs to one ID, and the address may differ at the next start
	default:
		cfg.NodeID = gossip.MakeNodeID(addr.String())
	}
}

// warningsOnly is a slog.Handler that drops records below level Warn. It is the default because a node reports
// problems such as unreachable seeds only in its log, while its routine records would be noise in a program that
// did not ask for them.
type warningsOnly struct{ slog.Handler }

func (h warningsOnly) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && h.Handler.Enabled(ctx, level)
}

func (h warningsOnly) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warningsOnly{h.Handler.WithAttrs(attrs)}
}

func (h warningsOnly) WithGroup(name string) slog.Handler {
	return warningsOnly{h.Handler.WithGroup(name)}
}
