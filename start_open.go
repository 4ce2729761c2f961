package grapevine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/system"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// open validates c, opens the directory and the listener, and returns the configuration of the gossip node.
func (n *Node) open(ctx context.Context, c *Config) (cfg gossip.Config, err error) {
	if c.Transport != nil {
		var addr transport.Addr
		switch err := n.acquire(ctx, "Transport.Addr", func() error { addr = c.Transport.Addr(); return nil }, nil); {
		case callout.IsMistake(err):
			return cfg, fmt.Errorf("%w: %w", gossip.ErrConfig, err)
		case err != nil:
			return cfg, err
		case addr.IsZero():
			return cfg, fmt.Errorf("%w: Transport address is empty, but Transport.Addr must not return the zero Addr", gossip.ErrConfig)
		}
		n.addr = addr
	}
	n.seedOptions = c.seedOptions(n.addr)
	resolvers, err := c.seeds(&n.seedOptions)
	if err := errors.Join(c.check(), err); err != nil {
		return cfg, fmt.Errorf("%w: %w", gossip.ErrConfig, err)
	}
	if c.Host != nil {
		cfg = c.Host.Config()
		n.isFirst = isFirstHost(c.Host, cfg.Clock)
		n.machine = simhook.MachineOf(cfg.Clock, cfg.Transport)
		cfg.Store = c.hostStore(cfg.Store)
		if _, isSimulated := cfg.Clock.(simhook.Registry); isSimulated && c.Dir != "" && cfg.Store == nil {
			return cfg, fmt.Errorf("%w: Config.Host has no store to replace Dir; a wrapper of a *gossiptest.Host must embed it, "+
				"or set the Store of the configuration that it returns", gossip.ErrConfig)
		}
		if c.Name != "" {
			cfg.NodeID = 0 // derive the ID from the name, as in production
		}
	} else {
		cfg.Resolvers, cfg.Logger = resolvers, slog.New(warningsOnly{slog.Default().Handler()})
		if c.Dir != "" {
			if err := n.openDir(ctx, c.Dir); err != nil {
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
	if c.Transport == nil {
		n.transport, n.addr = cfg.Transport, cfg.Transport.Addr()
	}
	return cfg, nil
}

// hostStore returns the store that replaces Dir on c.Host, or nil if the node has no Dir in production. Persist implies a Dir
// or a Store. The argument is the Store in the host's configuration, which may be nil.
func (c *Config) hostStore(configured storage.Store) storage.Store {
	if c.Dir == "" && len(c.Persist) == 0 {
		return nil
	}
	if h, ok := c.Host.(interface{ Store() storage.Store }); ok && configured == nil {
		return h.Store()
	}
	return configured
}

// override sets *field to value unless value is the zero value.
func override[T comparable](field *T, value T) {
	var unset T
	if value != unset {
		*field = value
	}
}

// openDir sets n.store. If ctx is done first, it leaves a goroutine that closes the store once the volume responds.
func (n *Node) openDir(ctx context.Context, dir string) error {
	var store *filestore.Store
	err := n.acquire(ctx, "filestore.Open", func() (err error) {
		if err = os.MkdirAll(dir, 0o700); err == nil {
			store, err = filestore.Open(dir)
		}
		return err
	}, func() { store.Close() })
	if err == nil {
		n.store = store
	}
	return err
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
	_, port, _ := net.SplitHostPort(c.listenAddress())
	otherwise := fmt.Sprintf("\n\tor set Config.Listen to %q if all nodes run on this machine, as in a test"+
		"\n\tor set Config.AllowPlaintext if you trust everyone on the network", net.JoinHostPort("127.0.0.1", cmp.Or(port, "0")))
	switch { // the transport's advice names its own options, so replace it
	case errors.Is(err, endpoint.ErrNoTLS):
		return nil, fmt.Errorf("%w: listen on %q: %w\n\t%s\n\tthen pass it in the Config: %s%s", gossip.ErrConfig, c.listenAddress(),
			endpoint.ErrNoTLS, endpoint.MakeKey, `Keys: [][]byte{[]byte(os.Getenv("CLUSTER_KEY"))}`, otherwise)
	case errors.Is(err, endpoint.ErrAnyClient):
		return nil, fmt.Errorf("%w: listen on %q: %w\n\tcreate Config.TLS with transport.LoadTLS, or set its ClientCAs, and its ClientAuth to "+
			"tls.RequireAndVerifyClientCert%s", gossip.ErrConfig, c.listenAddress(), endpoint.ErrAnyClient, otherwise)
	case errors.Is(err, system.EADDRINUSE):
		return nil, fmt.Errorf("Config.Listen: %w; give each node on this machine its own address, such as \"127.0.0.1:7947\", "+
			"or stop the program that is using this one", err)
	case err != nil && !strings.Contains(c.listenAddress(), ":"):
		return nil, fmt.Errorf(`Config.Listen: %w; write "host:port", or ":port" for all interfaces`, err)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", strings.Join(fields, " or "), err)
	}
	return t, nil
}

// warnAboutAddress logs what may be wrong with the address of t, if t is the default transport. The node with the given
// name may not have its ID yet.
func (c *Config) warnAboutAddress(log *slog.Logger, name string, t transport.Transport) {
	stream, ok := t.(*streamtransport.Transport)
	if !ok || c.Transport != nil || c.DialOnly {
		return
	}
	at, err := netip.ParseAddrPort(t.Addr().String())
	if err != nil {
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
