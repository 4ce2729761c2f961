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
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// DefaultPort is the TCP port that a node listens on if [Config.Listen] is empty.
const DefaultPort = 7946

// Config configures a [Node]. Only Cluster is required.
type Config struct {
	// Cluster is the name of the cluster. Nodes with different names refuse each other, which keeps two clusters
	// from merging when an address is reused.
	Cluster string

	// Name identifies the node. It must be unique in the cluster, and should stay the same across restarts. See
	// [gossip.Config.Name] for the valid names.
	//
	// If Name is empty, the node is named after its advertised address, which is unique even among nodes on one
	// machine. If it has a Dir or a Store, such a node keeps its ID when its address changes.
	Name string

	// Zone optionally names the availability zone in which the node runs, such as "eu-west-1a". Nodes that have a
	// zone send little traffic to other zones; see [gossip.Config.Zone].
	Zone string

	// DialOnly declares that other nodes cannot connect to this node, for example because it is behind NAT; see
	// [gossip.Config.DialOnly]. Such a node needs Seeds, and a Name because the default name is an address. It ignores
	// Advertise and listens only on a free loopback port, so Listen has no effect other than on the default port of Seeds.
	DialOnly bool

	// Listen is the address to listen on: "host:port", ":port" for all interfaces, or "unix:" followed by a path.
	// Port 0 picks a free port, which [Node.Addr] reports. The default is ":7946".
	Listen string

	// Advertise is the address that other nodes dial, as "host:port", or as "host" to use the listening port. The
	// default is the listening address or, if the node listens on all interfaces, the machine's private address,
	// or its only one. Start logs a warning if that choice is a guess or a loopback address, and if the address is public
	// and neither Keys nor TLS is set. If peers cannot dial the address, see [gossip.Status.AddressError].
	Advertise string

	// Seeds lists where to find other nodes: addresses, DNS names, or anything else that [resolver.Parse] accepts.
	// A seed without a port uses the port in Listen, or [DefaultPort] if that is 0. Empty strings and the node's
	// own address are ignored, so all nodes can use the same list. A node without seeds waits for others to dial it.
	//
	// A seed may also be the text form of any address in the network of the node's transport, such as "ws:10.0.0.1:7946".
	Seeds []string

	// Keys holds secret keys that encrypt and authenticate all traffic. Each must consist of at least 16 random
	// bytes. The node uses the first key and accepts all of them; see [transport.Keyring] for key rotation.
	//
	// If Keys and TLS are both nil, anyone who can reach the node can read and write entries. An empty key or an
	// empty non-nil list is an error, so that an unset environment variable cannot turn encryption off.
	Keys [][]byte

	// TLS secures all traffic with certificates instead of Keys. Create it with [transport.LoadTLS].
	TLS *tls.Config

	// AllowPlaintext lets a node with Keys or TLS also link to nodes that have neither, so that encryption can be turned
	// on or off one node at a time. Restart every node with the credentials and AllowPlaintext, and then every node
	// without AllowPlaintext or, to turn encryption off, with neither. [gossip.Status.PlaintextLinks] lists the links
	// that are not encrypted yet.
	//
	// While any node has this setting, anyone who can reach that node can join the cluster, so the node logs a warning.
	// Without it, a node with Keys or TLS never dials or accepts a plaintext link.
	AllowPlaintext bool

	// Dir is the directory in which the node persists its identity, the addresses of its peers, and the entries
	// selected by Persist. It is created if necessary, and only one node can use it at a time. If Dir is empty,
	// the node persists nothing.
	Dir string

	// Persist lists the key prefixes, such as "flag:", whose entries survive a restart of the whole cluster. It
	// requires Dir or Store. A prefix must not be empty. See [gossip.Config.KeepInfos].
	Persist []string

	// Meta is the node's initial metadata, which other nodes read with the Meta method of a [Member]. It may have
	// any encoding, and at most [gossip.MaxMeta] bytes.
	Meta []byte

	// WaitReady makes [Start] wait until the node holds the cluster's data, or fail, instead of returning a node that
	// is alone or incomplete; see [gossip.Gossip.CheckReady]. Set it in production, so that a rolling update cannot
	// replace the nodes that have the data with empty ones. WaitReady requires Seeds or Resolvers.
	//
	// Until the node is ready, other members see it as draining, and so choose it for no work. If a member still takes
	// it for ready after a quick restart, its calls fail with calls.ErrDraining. The node does handle the calls of a member
	// that sees it as draining, and that member may have chosen it just before the restart. A handler should therefore
	// begin with [gossip.Gossip.WaitReady]. For the same reason, let other servers, such as one that package grpcresolver
	// lists, accept requests only after Start has returned.
	//
	// If no node is ready, the nodes wait for all seeds, which can take an operator. A service that can rebuild its data
	// avoids that by calling [gossip.Gossip.Bootstrap] in Setup.
	WaitReady bool

	// Setup, if not nil, is called before the node runs and other members learn of it. Use it to register handlers
	// and callbacks. It must not wait for the node, so a write needs [gossip.WriteOptions.NoWait]. If Setup returns an
	// error, Start fails with that error.
	Setup func(*Node) error

	// Logger receives the node's log records. If it is nil, warnings and errors go to [slog.Default], except on a
	// Host. To log nothing, use a logger with [slog.DiscardHandler].
	Logger *slog.Logger

	// Transport, if not nil, replaces the default, which is package streamtransport. Listen, Advertise, Keys and
	// TLS configure the default, and must then be unset. Start takes ownership of the Transport, and closes it even
	// if it returns an error.
	Transport transport.Transport

	// Resolvers find other nodes, in addition to Seeds.
	Resolvers []resolver.Resolver

	// Clock is the node's source of time. If it is nil, the system clock is used. With a test's [clock.Manual], Start
	// returns as soon as the node runs, without waiting for it to join; call gossiptest.Advance to wait for that.
	Clock clock.Clock

	// Store, if not nil, holds the node's persistent state instead of Dir. The node does not close it.
	Store storage.Store

	// Host, if not nil, runs the node on a simulated machine, so that a test can use the production Config with
	// one more field. The host's network replaces Listen, Advertise, Seeds, Keys and TLS, and its clock is the
	// default Clock. Its store replaces Dir; as in production, a node without Dir and Persist persists nothing.
	// With WaitReady, the first run of the first host calls Bootstrap, because a simulation starts its hosts in turn.
	// If all hosts are down later and none calls Bootstrap, start them concurrently, for example with Sim.At, because each
	// waits for the others.
	Host Host

	// Configure, if not nil, is called with the configuration that Start has derived from the other fields, to
	// change advanced settings such as limits and timers. The default Name is applied afterward. To replace the
	// transport or the store, use the fields above instead.
	Configure func(*gossip.Config)
}

// A Host is a simulated machine. The type *gossiptest.Host implements it for a simulation, and gossiptest.NetworkHost
// returns one for an ordinary test.
type Host interface {
	// Config returns the configuration of a node on the machine, including its transport, resolvers, clock and
	// store.
	Config() gossip.Config
}

// A startingHost is a Host to which Start delegates, so that gossiptest can wait for a node and clean it up although
// the code under test calls Start. Its method StartNode calls Start again with another Host.
type startingHost interface {
	StartNode(ctx context.Context, cfg Config) (*Node, error)
}

// isFirstHost reports whether h, which may be nil, is the first machine of a simulation, and has never run before.
func isFirstHost(h Host) bool {
	numbered, ok := h.(interface {
		Index() int
		Run() int
	})
	return ok && numbered.Index() == 0 && numbered.Run() == 1
}

// check returns an error that lists every invalid field, before Start opens anything. It leaves Seeds to the method
// seeds, and addresses to the transport.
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
	addIf(c.AllowPlaintext && c.Transport == nil && c.Keys == nil && c.TLS == nil,
		"Config.AllowPlaintext requires Keys or TLS: a node without them always uses plaintext")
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
func (c *Config) seeds() ([]resolver.Resolver, error) {
	var specs []string
	for _, s := range c.Seeds {
		if s = strings.TrimSpace(s); s != "" {
			specs = append(specs, s)
		}
	}
	opts := c.seedOptions()
	all, err := resolver.ParseAll(specs, &opts)
	if err != nil {
		return nil, fmt.Errorf("Config.Seeds: %w", err)
	}
	return all, nil
}

// seedOptions returns the options with which the address of a seed is parsed.
func (c *Config) seedOptions() resolver.Options {
	opts := resolver.Options{Port: DefaultPort, Own: transport.MakeAddr("tcp", c.listenAddress())}
	if c.Transport != nil {
		opts.Own = c.Transport.Addr()
	}
	_, text, _ := net.SplitHostPort(c.Listen)
	if port, err := strconv.ParseUint(text, 10, 16); err == nil && port != 0 {
		opts.Port = int(port)
	}
	return opts
}
