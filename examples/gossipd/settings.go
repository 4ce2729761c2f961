package main

import (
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

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
)

// settings are the flags of "gossipd run", which a config file may set too.
type settings struct {
	flagErrs  []error // what is wrong with the flags
	file      string  // the config file
	fileErr   error   // what is wrong with it
	onlyCheck bool

	cluster, name     string
	listen, advertise string
	seeds             list
	dnsServer         netip.AddrPort
	store             string
	keep              list
	keepID            bool
	maxKeys           count
	maxValue          size
	tombstoneTTL      time.Duration
	maxTombstones     count
	cert, key, ca     string
	sharedKeys        string
	serverName        string
	tlsNames          list
	apiGroup          string
	metrics           string
	trustedOrigins    list
	logLevel          slog.Level
	logFormat         string
}

// config returns the configuration of the node, without Transport and Store. The error names every
// problem.
func (s *settings) config(logs io.Writer) (gossip.Config, error) {
	errs := append(s.flagErrs, s.fileErr)
	bad := func(is bool, problem string) {
		if is {
			errs = append(errs, errors.New(problem))
		}
	}
	bad(s.cluster == "" && s.fileErr == nil, "no cluster: choose a name and give it to all nodes with --cluster")
	bad(s.name == "", "no name: give this node one of its own with --name")
	bad(s.serverName != "" && s.ca == "", "--tls-server-name needs TLS: give --tls-cert, --tls-key and --tls-ca")
	bad(len(s.keep) > 0 && s.store == "", "--keep needs a folder: give one with --store")
	bad(s.keepID && s.store == "", "--keep-id needs a folder: give one with --store")
	bad(s.maxValue > maxValue, "--max-value is over 64MiB: write less, and split large values")
	if _, _, err := net.SplitHostPort(s.advertise); s.advertise != "" && err != nil {
		errs = append(errs, fmt.Errorf("--advertise: %w: write HOST:PORT", err))
	}
	for _, origin := range s.origins() {
		if err := http.NewCrossOriginProtection().AddTrustedOrigin(origin); err != nil {
			errs = append(errs, fmt.Errorf("--trusted-origins: %w: write https://HOST", err))
		}
	}
	bad(len(s.tlsNames) > 0 && s.keepID, "--tls-names has the name of a node say its ID: remove --keep-id")
	bad(len(s.tlsNames) > 0 && s.ca == "", "--tls-names needs TLS: give --tls-cert, --tls-key and --tls-ca")
	seeds, err := s.resolvers()
	errs = append(errs, err)

	opts := &slog.HandlerOptions{Level: s.logLevel}
	var h slog.Handler = slog.NewTextHandler(logs, opts)
	if format := strings.ToLower(s.logFormat); format == "json" {
		h = slog.NewJSONHandler(logs, opts)
	} else if format != "text" {
		errs = append(errs, fmt.Errorf("--log-format is %q: choose text or json", s.logFormat))
	}
	cfg := gossip.Config{
		ClusterID: s.cluster, Name: s.name, Resolvers: seeds, Logger: slog.New(h), Limits: s.limits(),
		Timers: gossip.Timers{TombstoneTTL: s.tombstoneTTL},
	}
	if len(s.tlsNames) > 0 {
		cfg.Admission = gossip.Admission{Names: s.tlsNames, NodeID: gossip.MakeNodeID}
	}
	errs = append(errs, checkConfig(cfg))
	if cfg.KeepInfos, cfg.KeepNodeID = s.prefixes(), s.keepID; s.store != "" {
		// Nobody gets in again because all nodes were restarted.
		cfg.KeepInfos = append(cfg.KeepInfos, gossip.KeyBarredPrefix+":")
	}
	if err := errors.Join(errs...); err != nil {
		return cfg, settingError{err}
	}
	s.warn(cfg.Logger)
	return cfg, nil
}

// prefixes returns those of --keep. People also write patterns, such as config:* and, for all keys, *.
func (s *settings) prefixes() (all []string) {
	for _, prefix := range s.keep {
		all = append(all, strings.TrimRight(prefix, "*"))
	}
	return all
}

// warn logs settings that work, but are hardly meant.
func (s *settings) warn(log *slog.Logger) {
	for what, name := range map[string]string{"cluster": s.cluster, "name": s.name} {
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
	own, err := netip.ParseAddrPort(s.listen)
	isElsewhere := func(seed string) bool {
		a, err := netip.ParseAddrPort(seed)
		return err == nil && !a.Addr().IsLoopback()
	}
	isLocal := err == nil && own.Addr().IsLoopback() && s.advertise == ""
	if isLocal && slices.ContainsFunc(s.seeds, isElsewhere) {
		log.Warn("other machines cannot dial this node: write --listen :PORT", "listen", s.listen)
	}
}

// checkConfig returns what gossip.New says about a configuration that has no Transport yet.
func checkConfig(cfg gossip.Config) error {
	cfg.Transport = unopened{}
	if _, err := gossip.New(cfg); err != nil {
		return errors.New(flagNames.Replace(err.Error()))
	}
	return nil
}

// unopened takes the place of a Transport that nobody uses.
type unopened struct{ transport.Transport }

func (unopened) Addr() transport.Addr { return transport.MakeAddr("tcp", "127.0.0.1:1") }

// origins returns the addresses of --trusted-origins as browsers send them. They show them with a slash at
// the end.
func (s *settings) origins() []string {
	origins := slices.Clone(s.trustedOrigins)
	for i := range origins {
		origins[i] = strings.ToLower(strings.TrimSuffix(origins[i], "/"))
	}
	return origins
}

// flagNames has an error of package gossip name the flags of gossipd, in place of fields of gossip.Config.
var flagNames = strings.NewReplacer(
	gossip.ErrConfig.Error()+": ", "", "ClusterID", "--cluster", "ID or name", "--name", "KeepNodeID", "--keep-id",
	"Admission.Names", "--tls-names", "Limits.Infos", "--max-keys", "Name ", "--name ",
	"Timers.TombstoneTTL", "--tombstone-ttl", "Limits.Tombstones", "--max-tombstones",
)
