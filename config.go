package grapevine

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// DefaultPort is the TCP port that a node listens on if [Config.Listen] is empty.
const DefaultPort = 7946

// Config configures a [Node]. Cluster is required. So is Keys or TLS, unless the node listens only on loopback or on a
// Unix socket.
type Config struct {
	// Cluster is the name of the cluster. It is required, and has no default. Nodes with different names refuse
	// each other, which keeps two clusters from merging when an address is reused.
	Cluster string

	// Name identifies the node. The default is the node's advertised address, which is unique even among nodes on
	// one machine.
	//
	// A name must be unique in the cluster, and should stay the same across restarts, because the node's ID is
	// derived from it. See [gossip.Config.Name] for the valid names. A node that has no Name but has a Dir or a
	// Store keeps its ID when its address changes.
	Name string

	// Zone names the availability zone in which the node runs, such as "eu-west-1a". By default the node has no
	// zone. Nodes that have a zone send little traffic to other zones; see [gossip.Config.Zone].
	Zone string

	// DialOnly declares that other nodes cannot connect to this node, for example because it is behind NAT. By
	// default the node accepts connections. See [gossip.Config.DialOnly].
	//
	// A dial-only node needs Seeds or Resolvers. It also needs a Name, because the default name is an address. It
	// ignores Advertise, and listens only on a free loopback port, so Listen only sets the default port of Seeds.
	DialOnly bool

	// Listen is the address to listen on. The default is ":7946". The forms are "host:port", ":port" for all
	// interfaces, and "unix:" followed by a path. Port 0 picks a free port, which [Node.Addr] reports.
	//
	// An address that other machines can reach, including the default, requires Keys, TLS or AllowPlaintext.
	Listen string

	// Advertise is the address that other nodes dial. The default is the listening address. If the node listens on
	// all interfaces, the default is the machine's private address, or its only address. The forms are "host:port",
	// and "host" to use the listening port.
	//
	// Start logs a warning if the default is a guess or a loopback address. If peers cannot dial the address,
	// [gossip.Status.AddressError] says so.
	Advertise string

	// Seeds lists where to find other nodes. By default there are no seeds, and the node waits for other nodes to
	// dial it.
	//
	// A seed is an address, a DNS name, or anything else that [resolver.Parse] accepts. A seed without a port uses
	// the port in Listen, or [DefaultPort] if Listen has no port or port 0. Empty strings and the node's own
	// address are ignored, so all nodes can use the same list.
	//
	// A seed may also be the text form of any address in the network of the node's transport, such as "ws:10.0.0.1:7946".
	// With a transport from package msgtransport, a seed such as "redis:*" means any other node on the broker.
	//
	// [Start] waits until a seed leads to a ready node, or until all seeds are running. Among more than eight seeds of
	// which many do not respond, as in a subnet, a wrong key or cluster ID may only be logged instead of failing
	// Start, because the node that refuses it may belong to another cluster.
	Seeds []string

	// Keys holds secret keys that encrypt and authenticate all traffic. By default the node has no keys; see Listen.
	//
	// Each key must contain at least 16 random bytes, as the output of "openssl rand -base64 32" does. The node uses the
	// first key and accepts all of them; see [transport.Keyring] for key rotation. An empty key or an empty non-nil list
	// is an error, so that an unset environment variable cannot turn encryption off. So is an unexpanded placeholder,
	// such as "${CLUSTER_KEY}". Every byte counts, including a final newline.
	Keys [][]byte

	// TLS encrypts and authenticates all traffic with certificates. By default the node uses no certificates.
	// Create the value with [transport.LoadTLS]. Any other configuration must verify the certificates of clients. TLS
	// cannot be combined with Keys.
	TLS *tls.Config

	// AllowPlaintext lets anyone who can reach the node join the cluster, and read and write all entries. By default a
	// node without Keys or TLS listens only on loopback or a Unix socket, and a node with them never uses a plaintext link.
	//
	// Set it alone on a network that you trust. Together with Keys or TLS, it turns encryption on or off one node at a
	// time, and the node logs a warning. First restart every node with both the credentials and AllowPlaintext. Then
	// restart every node with only one of the two. [gossip.Status.PlaintextLinks] lists the links that are not encrypted yet.
	AllowPlaintext bool

	// Dir is the directory in which the node persists its identity, the addresses of its peers, and the entries
	// (see Persist). Without Dir or Store, the node persists nothing. The directory is created if necessary, and only
	// one node can use it at a time.
	Dir string

	// Persist narrows the entries that survive a restart of the whole cluster to those with the given key prefixes, such as
	// "flag:". If it is empty, a node with Dir or Store persists all entries, including counters, except for events, presence
	// and the reports of rate limiters. The list []string{"-"} selects no entries. Bans are persisted in any case.
	//
	// Persist requires Dir or Store, and a prefix must not be empty. In a prefix, "*" stands for any text. See
	// [gossip.Config.KeepInfos].
	Persist []string

	// Meta is the node's initial metadata, which other nodes read with the Meta method of a [Member]. By default it
	// is empty. It may have any encoding, and at most [gossip.MaxMeta] bytes.
	Meta []byte

	// WaitReady makes [Start] wait for the cluster's data in all cases; see [gossip.Gossip.CheckReady]. By default, Start
	// does not wait for a seed on this machine that refuses the connection, nor for any seed once the node has restored
	// the entries of an earlier run in which it was ready.
	//
	// WaitReady requires Seeds or Resolvers. If no node of the cluster is ready, the nodes wait until every seed is
	// running, or until an operator calls [gossip.Gossip.Bootstrap], so they cannot start one at a time.
	//
	// With WaitReady, until the node is ready, other members see it as draining, and so choose it for no work. A request can still
	// reach it, for example from a member that chose the node just before it restarted. If that member still lists
	// the node as ready, the call fails with calls.ErrDraining. If the member already lists it as draining, the
	// request waits until the node is ready; see [Node.Handle]. For the same reason, the program's other
	// servers, such as one that package grpcresolver lists, should accept requests only after Start
	// has returned.
	WaitReady bool

	// Setup is called before the node runs, and so before other members learn of it. By default nothing is called.
	// Use Setup to register handlers and callbacks. It must not wait for the node, so a write needs
	// [gossip.WriteOptions.NoWait]. If Setup returns an error or panics, Start fails with that error. Whenever Start fails, it
	// stops the node, and with it the watches, rosters and rate limiters that Setup has created. If the context of Start
	// is done while Setup waits for the node, that wait fails a second later.
	Setup func(*Node) error

	// Logger receives the node's log records. By default warnings and errors go to [slog.Default], and other
	// records are dropped. On a Host, the node logs nothing by default. To log nothing elsewhere, use a logger with
	// [slog.DiscardHandler].
	Logger *slog.Logger

	// Transport connects the node to other nodes. The default is TCP, from package streamtransport. Listen,
	// Advertise, Keys, TLS and AllowPlaintext configure the default, and must be unset if Transport is set. Start
	// takes ownership of the Transport, and closes it even if Start fails.
	Transport transport.Transport

	// Resolvers find other nodes, in addition to Seeds. By default the node uses only Seeds.
	Resolvers []resolver.Resolver

	// Clock is the node's source of time. The default is the system clock. With a test's [clock.Manual], Start
	// returns as soon as the node runs, without waiting for it to join; call gossiptest.Advance to wait for that.
	Clock clock.Clock

	// Store holds the node's persistent state, in place of Dir. By default the node uses Dir, if that is set. Store
	// cannot be combined with Dir. The node does not close the Store.
	Store storage.Store

	// Host runs the node on a simulated machine, so that a test can use the production Config with one more field.
	// By default the node runs on the real machine.
	//
	// The host's network replaces Listen, Advertise, Seeds, Keys and TLS, and its clock is the default Clock. Its
	// store replaces Dir. As in production, the node persists nothing unless Dir, Persist or Store is set.
	//
	// A simulation starts its hosts one after another, so Start calls Bootstrap the first time that
	// it runs on the first host. Clusters of clients do not count; see gossiptest.NewCluster. If all hosts are down later,
	// each of them waits for the first three when it restarts. Hosts that a fault has crashed recover automatically.
	// Cluster.Start waits for its host, so give each such call its own Sim.At, or call Bootstrap on one node.
	Host Host

	// Configure changes advanced settings, such as limits and timers. By default those settings have the defaults
	// of [gossip.Config]. Start calls Configure with the configuration that it has derived from the other fields,
	// and applies the default Name afterward. To replace the transport or the store, use the fields Transport and
	// Store instead.
	Configure func(*gossip.Config)
}

// A Host is a simulated machine. The type *gossiptest.Host implements it for a simulation, and gossiptest.NetworkHost
// returns one for an ordinary test.
type Host interface {
	// Config returns the configuration of a node on the machine, including its transport, resolvers and clock. The
	// store that replaces [Config.Dir] is that of the configuration, or else the result of the Host's method Store, if it has one.
	Config() gossip.Config
}

// A startingHost is a Host to which Start delegates, so that gossiptest can wait for a node and clean it up although
// the code under test calls Start. Its method StartNode calls Start again with another Host.
type startingHost interface {
	StartNode(ctx context.Context, cfg Config) (*Node, error)
}

// isFirstHost reports whether h, which may be nil, is the first machine of a simulation, and has never run before.
// Clusters that run no node do not count, which only hostClock can tell.
func isFirstHost(h Host, hostClock clock.Clock) bool {
	numbered, ok := h.(interface {
		Index() int
		Run() int
	})
	if !ok || numbered.Run() != 1 {
		return false
	}
	registry, ok := hostClock.(simhook.Registry)
	return numbered.Index() == 0 || ok && numbered.Index() == registry.FirstNodeHost()
}

// check returns an error that lists every invalid field, before Start opens anything. It does not check Seeds or
// the addresses, which Config.seeds and the transport do.
func (c *Config) check() error {
	var bad []error
	addIf := func(failed bool, format string, args ...any) {
		if failed {
			bad = append(bad, fmt.Errorf(format, args...))
		}
	}
	addIf(strings.TrimSpace(c.Cluster) == "", "Config.Cluster is required")
	if c.Name != "" {
		err := gossip.CheckName(c.Name)
		addIf(err != nil, "Config.Name: %w", err)
	}
	if c.Zone != "" {
		err := gossip.CheckName(c.Zone)
		addIf(err != nil, "Config.Zone: %w", err)
	}
	addIf(c.DialOnly && c.Name == "", "Config.DialOnly requires Name, because the node has no address to be named after")
	addIf(c.DialOnly && len(c.Seeds)+len(c.Resolvers) == 0 && c.Host == nil && c.Configure == nil,
		"Config.DialOnly requires Seeds or Resolvers, because no other node can dial this one")
	isSeed := func(s string) bool { return strings.TrimSpace(s) != "" }
	hasSeeds := slices.ContainsFunc(c.Seeds, isSeed) || len(c.Resolvers) > 0
	addIf(c.WaitReady && !hasSeeds && c.Host == nil && c.Configure == nil,
		"Config.WaitReady requires Seeds or Resolvers; a node that runs alone can list its own address")
	if c.Keys != nil {
		_, err := transport.NewKeyring(c.Keys...)
		addIf(err != nil, "Config.Keys: %w", err)
	}
	addIf(c.Keys != nil && c.TLS != nil, "Config.Keys and Config.TLS are mutually exclusive")
	addIf(c.Transport != nil && (c.Listen != "" || c.Advertise != "" || c.Keys != nil || c.TLS != nil),
		"Config.Transport cannot be combined with Listen, Advertise, Keys or TLS: configure the Transport instead")
	addIf(c.AllowPlaintext && c.Transport != nil,
		"Config.Transport cannot be combined with AllowPlaintext: set that option of the Transport instead")
	addIf(c.Dir != "" && c.Store != nil, "Config.Dir and Config.Store are mutually exclusive")
	addIf(len(c.Persist) > 0 && c.Dir == "" && c.Store == nil && c.Host == nil, "Config.Persist requires Dir or Store")
	addIf(slices.Contains(c.Persist, ""), "Config.Persist contains an empty prefix")
	addIf(len(c.Meta) > gossip.MaxMeta, "Config.Meta has %d bytes, but the limit is %d", len(c.Meta), gossip.MaxMeta)
	addIf(slices.ContainsFunc(c.Resolvers, func(r resolver.Resolver) bool { return r == nil }),
		"Config.Resolvers contains nil")
	return errors.Join(bad...)
}

// listenAddress returns Listen or its default. A node that only dials out gets a loopback address, which every
// machine has and which needs no choice among network interfaces.
func (c *Config) listenAddress() string {
	if c.DialOnly {
		return "127.0.0.1:0"
	}
	return cmp.Or(c.Listen, ":"+strconv.Itoa(DefaultPort))
}

// seeds returns a resolver for each seed that is not blank.
func (c *Config) seeds(opts *resolver.Options) ([]resolver.Resolver, error) {
	var specs []string
	for _, s := range c.Seeds {
		if s = strings.TrimSpace(s); s != "" {
			specs = append(specs, s)
		}
	}
	all, err := resolver.ParseAll(specs, opts)
	if err != nil {
		return nil, fmt.Errorf("Config.Seeds: %w", err)
	}
	return all, nil
}

// seedOptions returns the options with which the address of a seed is parsed. The argument is the address of c.Transport.
func (c *Config) seedOptions(custom transport.Addr) resolver.Options {
	opts := resolver.Options{Port: DefaultPort, Own: transport.MakeAddr("tcp", c.listenAddress())}
	if c.Transport != nil {
		opts.Own = custom
	}
	_, text, _ := net.SplitHostPort(c.Listen)
	if port, err := strconv.ParseUint(text, 10, 16); err == nil && port != 0 {
		opts.Port = int(port)
	}
	return opts
}
