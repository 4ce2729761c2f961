package tlstest_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/platform/system"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A mistake is a pair of configurations with which TLS refuses a dial.
type mistake struct {
	name             string
	dialer, acceptor *tls.Config // nil means plaintext
	reason           string      // part of the error that the dialer must log

	// isUnexplained is true if the acceptor closes the connection without sending a reason.
	isUnexplained bool
}

// mistakes returns the ways in which TLS can refuse a dial on the given kind of transport.
func mistakes(t *testing.T, k kind) []mistake {
	ca := testca.New(t)
	valid := ca.Mutual(t, nil)
	edited := func(edit func(*tls.Config)) *tls.Config {
		config := valid.Clone()
		edit(config)
		return config
	}
	foreign := edited(func(c *tls.Config) { c.Certificates = testca.New(t).Mutual(t, nil).Certificates })
	expired := ca.Mutual(t, &x509.Certificate{NotAfter: time.Now().Add(-time.Minute)})
	misnamed := ca.Mutual(t, &x509.Certificate{DNSNames: []string{"other.test"}})
	anonymous := edited(func(c *tls.Config) {
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return new(tls.Certificate), nil }
	})
	onlyTLS12 := edited(func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 })
	onlyTLS13 := edited(func(c *tls.Config) { c.MinVersion = tls.VersionTLS13 })
	verifying := edited(func(c *tls.Config) {
		c.VerifyConnection = func(tls.ConnectionState) error { return errors.New("wrong trust domain") }
	})

	plaintextDialer := mistake{name: "plaintext dialer", acceptor: valid, reason: "the peer requires TLS"}
	if k.name == "grpctransport" {
		plaintextDialer.reason = "connected without TLS"
		plaintextDialer.isUnexplained = true
	}
	return []mistake{
		{name: "acceptor of unknown CA", dialer: valid, acceptor: foreign, reason: "unknown authority"},
		{name: "dialer of unknown CA", dialer: foreign, acceptor: valid, reason: "unknown certificate authority"},
		{name: "expired acceptor", dialer: valid, acceptor: expired, reason: "certificate has expired"},
		{name: "expired dialer", dialer: expired, acceptor: valid, reason: "expired certificate"},
		{name: "wrong name", dialer: valid, acceptor: misnamed, reason: "cannot validate certificate for 127.0.0.1"},
		{name: "no client certificate", dialer: anonymous, acceptor: valid, reason: "certificate required"},
		{name: "no client certificate in TLS 1.2", dialer: anonymous, acceptor: onlyTLS12, reason: "remote error: tls:"},
		{name: "no common version", dialer: onlyTLS13, acceptor: onlyTLS12, reason: "protocol version not supported"},
		{name: "dialer's own check", dialer: verifying, acceptor: valid, reason: "wrong trust domain"},
		{name: "acceptor's key", dialer: keyringOf(t, "a").TLS(), acceptor: keyringOf(t, "b").TLS(), reason: "not in this node's keyring"},
		{name: "dialer's key", dialer: keyringOf(t, "ab").TLS(), acceptor: keyringOf(t, "b").TLS(), reason: "does not accept this node's"},
		{name: "plaintext acceptor", dialer: valid, reason: "does not look like a TLS handshake"},
		plaintextDialer,
	}
}

// keyringOf returns a keyring with one key for each letter.
func keyringOf(t *testing.T, letters string) *transport.Keyring {
	var keys [][]byte
	for _, letter := range []byte(letters) {
		keys = append(keys, bytes.Repeat([]byte{letter}, 32))
	}
	ring, err := transport.NewKeyring(keys...)
	nodetest.Must(t, err)
	return ring
}

// A dialOutcome takes the place of a node's Transport.Dial.
type dialOutcome func(context.Context) (transport.Link, error)

// dial returns the outcome of a dial between two real transports that have the configurations of m.
func (m mistake) dial(t *testing.T, k kind) dialOutcome {
	dialer := k.listen(t, "127.0.0.1:0", m.dialer)
	acceptor := k.listen(t, "127.0.0.1:0", m.acceptor)
	return func(ctx context.Context) (transport.Link, error) { return dialer.Dial(ctx, acceptor.Addr()) }
}

// closedPort is the outcome of a dial to a port without a listener.
func closedPort(context.Context) (transport.Link, error) {
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: system.ECONNREFUSED}
}

// A loggedNode is a node on a loopback port whose warnings are recorded. A test can make its new dials fail while its
// links stay up, as they do after a certificate has expired.
type loggedNode struct {
	*gossip.Gossip
	addr transport.Addr
	log  nodetest.Log
	stop func()

	outcomes sync.Map     // maps an address to the dialOutcome that replaces dials to it
	replaced atomic.Int64 // the number of replaced dials that have returned
}

// replacing returns a transport that applies the outcomes of n.
func (n *loggedNode) replacing(base transport.Transport) transport.Transport {
	return &gossipfake.Transport{Base: base, DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
		if outcome, ok := n.outcomes.Load(to); ok {
			defer n.replaced.Add(1)
			return outcome.(dialOutcome)(ctx)
		}
		return base.Dial(ctx, to)
	}}
}

// newLogged returns a node that has not started, and its configuration.
func newLogged(t *testing.T, tr transport.Transport, id gossip.NodeID, seeds ...transport.Addr) (*loggedNode, gossip.Config) {
	n := &loggedNode{addr: tr.Addr()}
	cfg := gossip.Config{
		ClusterID: "test",
		NodeID:    id,
		Transport: n.replacing(tr),
		Logger:    n.log.Logger(slog.LevelWarn),
	}
	if len(seeds) > 0 {
		cfg.Resolvers = []resolver.Resolver{resolver.Static(seeds...)}
	}
	return n, cfg
}

// start runs n until the test ends. The node serves the method "ping".
func (n *loggedNode) start(t *testing.T, cfg gossip.Config) *loggedNode {
	n.Gossip, n.stop = nodetest.Run(t, cfg)
	ping := func(context.Context, calls.Caller, []byte) ([]byte, error) { return nil, nil }
	nodetest.Must(t, calls.For(n.Gossip).Handle("ping", ping, nil))
	return n
}

// replaceDials gives all later dials from n to the address the given outcome.
func (n *loggedNode) replaceDials(to transport.Addr, outcome dialOutcome) {
	n.outcomes.Store(to, outcome)
}

// awaitMember waits until n has the descriptor of the other node.
func (n *loggedNode) awaitMember(t *testing.T, other *loggedNode) {
	t.Helper()
	isKnown := func() bool {
		return slices.ContainsFunc(calls.For(n.Gossip).Members(), func(m members.Member) bool { return m.NodeID == other.GetNodeID() })
	}
	if !eventually(isKnown) {
		t.Fatalf("node %d has not learned of node %d; its log:\n%s", n.GetNodeID(), other.GetNodeID(), &n.log)
	}
}

// callLater calls the other node in the background, until the test ends. The call may fail.
func (n *loggedNode) callLater(t *testing.T, other *loggedNode) {
	n.awaitMember(t, other)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { calls.For(n.Gossip).Call(t.Context(), other.GetNodeID(), "ping", nil) })
}

// wantWarning waits for a warning that matches all the given regular expressions.
func (n *loggedNode) wantWarning(t *testing.T, patterns ...string) {
	t.Helper()
	var compiled []*regexp.Regexp
	for _, pattern := range patterns {
		compiled = append(compiled, regexp.MustCompile(pattern))
	}
	isLogged := func() bool {
		for line := range strings.Lines(n.log.String()) {
			if !slices.ContainsFunc(compiled, func(re *regexp.Regexp) bool { return !re.MatchString(line) }) {
				return true
			}
		}
		return false
	}
	if !eventually(isLogged) {
		t.Errorf("node %d has logged no warning with %q; its log:\n%s", n.GetNodeID(), patterns, &n.log)
	}
}

// eventually reports whether the condition comes true within a minute.
func eventually(condition func() bool) bool {
	for deadline := time.Now().Add(time.Minute); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// cluster starts the nodes of a test. They use TLS with valid certificates, on real sockets and in real time, because the
// errors under test come from the kernel and from the TLS handshakes of both transports.
type cluster struct {
	t      *testing.T
	kind   kind
	config *tls.Config
}

func newCluster(t *testing.T, k kind) cluster {
	return cluster{t: t, kind: k, config: testca.New(t).Mutual(t, nil)}
}

// prepare returns a node that has not started, and its configuration.
func (c cluster) prepare(id gossip.NodeID, seeds ...transport.Addr) (*loggedNode, gossip.Config) {
	return newLogged(c.t, c.kind.listen(c.t, "127.0.0.1:0", c.config), id, seeds...)
}

func (c cluster) start(id gossip.NodeID, seeds ...transport.Addr) *loggedNode {
	n, cfg := c.prepare(id, seeds...)
	return n.start(c.t, cfg)
}

// startPair starts two nodes, and waits until they know each other. The second has dialed their link, and the first
// cannot dial the second.
func (c cluster) startPair() (accepting, dialing *loggedNode) {
	accepting = c.start(1)
	dialing, cfg := c.prepare(2, accepting.addr)
	accepting.replaceDials(dialing.addr, closedPort)
	dialing.start(c.t, cfg)
	accepting.awaitMember(c.t, dialing)
	dialing.awaitMember(c.t, accepting)
	return accepting, dialing
}

// startDialOnly starts a dial-only node, and waits until it and its hub know each other.
func (c cluster) startDialOnly(id gossip.NodeID, hub *loggedNode, blocked ...transport.Addr) *loggedNode {
	n, cfg := c.prepare(id, hub.addr)
	cfg.DialOnly = true
	for _, addr := range blocked {
		n.replaceDials(addr, closedPort)
	}
	n.start(c.t, cfg)
	n.awaitMember(c.t, hub)
	hub.awaitMember(c.t, n)
	return n
}
