package config

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// settingError is the error of a "gossipd run" that fails until somebody changes a setting, or lets the node
// in again. What may pass by itself, such as a disk that is mounted late, is none: systemd tries again.
type Error struct{ Err error }

func (e Error) Error() string { return e.Err.Error() }

func (e Error) Unwrap() error { return e.Err }

// settings are the flags of "gossipd run", which a config file may set too.
type Settings struct {
	flagErrs  []error // what is wrong with the flags
	file      string  // the config file
	fileErr   error   // what is wrong with it
	CheckOnly bool

	Cluster, Name     string
	Listen, Advertise string
	seeds             list
	DNSServer         netip.AddrPort
	Store             string
	keep              list
	KeepID            bool
	maxKeys           Count
	maxValue          size
	tombstoneTTL      time.Duration
	maxTombstones     Count
	cert, key, ca     string
	sharedKeys        string
	serverName        string
	tlsNames          list
	APIGroup          string
	Metrics           string
	trustedOrigins    list
	LogLevel          slog.Level
	logFormat         string
}

// config returns the configuration of the node, without Transport and Store. The error names every
// problem.
func (s *Settings) NodeConfig(logs io.Writer) (gossip.Config, error) {
	errs := append(s.flagErrs, s.fileErr)
	bad := func(is bool, problem string) {
		if is {
			errs = append(errs, errors.New(problem))
		}
	}
	bad(s.Cluster == "" && s.fileErr == nil, "no cluster: choose a name and give it to all nodes with --cluster")
	bad(s.Name == "", "no name: give this node one of its own with --name")
	bad(s.serverName != "" && s.ca == "", "--tls-server-name needs TLS: give --tls-cert, --tls-key and --tls-ca")
	bad(len(s.keep) > 0 && s.Store == "", "--keep needs a folder: give one with --store")
	bad(s.KeepID && s.Store == "", "--keep-id needs a folder: give one with --store")
	bad(s.maxValue > api.MaxValue, "--max-value is over 64MiB: write less, and split large values")
	if _, _, err := net.SplitHostPort(s.Advertise); s.Advertise != "" && err != nil {
		errs = append(errs, fmt.Errorf("--advertise: %w: write HOST:PORT", err))
	}
	for _, origin := range s.Origins() {
		if err := http.NewCrossOriginProtection().AddTrustedOrigin(origin); err != nil {
			errs = append(errs, fmt.Errorf("--trusted-origins: %w: write https://HOST", err))
		}
	}
	bad(len(s.tlsNames) > 0 && s.KeepID, "--tls-names has the name of a node say its ID: remove --keep-id")
	bad(len(s.tlsNames) > 0 && s.ca == "", "--tls-names needs TLS: give --tls-cert, --tls-key and --tls-ca")
	seeds, err := s.resolvers()
	errs = append(errs, err)

	opts := &slog.HandlerOptions{Level: s.LogLevel}
	var h slog.Handler = slog.NewTextHandler(logs, opts)
	if format := strings.ToLower(s.logFormat); format == "json" {
		h = slog.NewJSONHandler(logs, opts)
	} else if format != "text" {
		errs = append(errs, fmt.Errorf("--log-format is %q: choose text or json", s.logFormat))
	}
	cfg := gossip.Config{
		ClusterID: s.Cluster, Name: s.Name, Resolvers: seeds, Logger: slog.New(h), Limits: s.limits(),
		Timers: gossip.Timers{TombstoneTTL: s.tombstoneTTL},
	}
	if len(s.tlsNames) > 0 {
		cfg.Admission = gossip.Admission{Names: s.tlsNames, NodeID: gossip.MakeNodeID}
	}
	errs = append(errs, checkConfig(cfg))
	if cfg.KeepInfos, cfg.KeepNodeID = s.prefixes(), s.KeepID; s.Store != "" {
		// Nobody gets in again because all nodes were restarted.
		cfg.KeepInfos = append(cfg.KeepInfos, gossip.KeyBarredPrefix+":")
	}
	if err := errors.Join(errs...); err != nil {
		return cfg, Error{Err: err}
	}
	s.warn(cfg.Logger)
	return cfg, nil
}

// prefixes returns those of --keep. People also write patterns, such as config:* and, for all keys, *.
func (s *Settings) prefixes() (all []string) {
	for _, prefix := range s.keep {
		all = append(all, strings.TrimRight(prefix, "*"))
	}
	return all
}

// warn logs settings that work, but are hardly meant.
func (s *Settings) warn(log *slog.Logger) {
	for what, name := range map[string]string{"cluster": s.Cluster, "name": s.Name} {
		if strings.Trim(name, ".,;:'\"` \t\r\n") != name {
			log.Warn("a name begins or ends with a punctuation mark or a space: if that is a slip, "+
				"correct it, and that of the cluster on all nodes at once", what, name)
		}
	}
	for _, prefix := range s.keep {
		if strings.ContainsAny(prefix, " ;") {
			log.Warn("a prefix of --keep has a space or a semicolon: if these are two, write a comma between",
				"prefix", prefix)
		}
	}
	own, err := netip.ParseAddrPort(s.Listen)
	isElsewhere := func(seed string) bool {
		a, err := netip.ParseAddrPort(seed)
		return err == nil && !a.Addr().IsLoopback()
	}
	isLocal := err == nil && own.Addr().IsLoopback() && s.Advertise == ""
	if isLocal && slices.ContainsFunc(s.seeds, isElsewhere) {
		log.Warn("other machines cannot dial this node: write --listen :PORT", "listen", s.Listen)
	}
}

// checkConfig returns what gossip.New says about a configuration that has no Transport yet.
func checkConfig(cfg gossip.Config) error {
	cfg.Transport = stubTransport{}
	if _, err := gossip.New(cfg); err != nil {
		return errors.New(FlagNames.Replace(err.Error()))
	}
	return nil
}

// unopened takes the place of a Transport that nobody uses.
type stubTransport struct{ transport.Transport }

func (stubTransport) Addr() transport.Addr { return transport.MakeAddr("tcp", "127.0.0.1:1") }

// origins returns the addresses of --trusted-origins as browsers send them. They show them with a slash at
// the end.
func (s *Settings) Origins() []string {
	origins := slices.Clone(s.trustedOrigins)
	for i := range origins {
		origins[i] = strings.ToLower(strings.TrimSuffix(origins[i], "/"))
	}
	return origins
}

// flagNames has an error of package gossip name the flags of gossipd, in place of fields of gossip.Config.
var FlagNames = strings.NewReplacer(
	gossip.ErrConfig.Error()+": ", "", "ClusterID", "--cluster", "ID or name", "--name", "KeepNodeID", "--keep-id",
	"Admission.Names", "--tls-names", "Limits.Infos", "--max-keys", "Name ", "--name ",
	"Timers.TombstoneTTL", "--tombstone-ttl", "Limits.Tombstones", "--max-tombstones",
)

// limits returns those of the node, with frames and queues that hold its largest info.
func (s *Settings) limits() gossip.Limits {
	l := gossip.Limits{Infos: int(s.maxKeys), Value: int(s.maxValue), Tombstones: int(s.maxTombstones)}
	if l.Infos > 0 {
		l.Origins = max(1<<16, l.Infos) // the default, unless each key may be that of another start
	}
	if frame := l.Value + frameOverhead; frame > 2<<20 {
		l.Frame, l.CommandBytes = frame, max(64<<20, 4*frame)
	}
	return l
}

// frameRest is the room in a frame beside the value of an info: for the key, and for what each frame has.
const frameOverhead = 16 << 10

// maxFrame returns the largest frame that the transport carries.
func (s *Settings) MaxFrame() int {
	return max(streamtransport.DefaultMaxFrame, int(s.maxValue)+frameOverhead)
}

// resolvers returns a resolver for each of --seeds. The error names every wrong one.
func (s *Settings) resolvers() (all []resolver.Resolver, err error) {
	var errs []error
	for _, text := range s.seeds {
		r, err := resolver.Parse(text)
		if err != nil {
			errs = append(errs, fmt.Errorf("%w: correct --seeds, with a comma between two", err))
			continue
		}
		if s.DNSServer.IsValid() {
			r = customDNSResolver{r, s.DNSServer.String()}
		}
		all = append(all, r)
	}
	return all, errors.Join(errs...)
}

// atServer corrects the errors of a Resolver: they name the server of --dns-server, in place of the system's.
type customDNSResolver struct {
	resolver.Resolver
	server string
}

func (r customDNSResolver) Resolve(ctx context.Context) ([]transport.Addr, error) {
	addrs, err := r.Resolver.Resolve(ctx)
	if failed := new(net.DNSError); errors.As(err, &failed) && failed.Server != "" {
		err = rewordedError{err, strings.ReplaceAll(err.Error(), failed.Server, r.server)}
	}
	return addrs, err
}

// corrected is an error with another text.
type rewordedError struct {
	error
	text string
}

func (c rewordedError) Error() string { return c.text }

func (c rewordedError) Unwrap() error { return c.error }

// checkSeeds returns the errors in the files of --seeds. It asks no name server.
func (s *Settings) CheckSeeds() error {
	offline := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("a check asks no name server")
	}}
	var errs []error
	for _, text := range s.seeds {
		path, isFile := strings.CutPrefix(text, "file=")
		if !isFile || path == "" {
			continue
		}
		_, err := resolver.File(path, &resolver.Options{Resolver: offline}).Resolve(context.Background())
		if err != nil && !errors.As(err, new(*net.DNSError)) {
			errs = append(errs, fmt.Errorf("%w: correct this file of --seeds: one HOST:PORT a line", err))
		}
	}
	return errors.Join(errs...)
}
