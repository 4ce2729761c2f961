package tlstest_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/socketdir"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// streamKind is streamtransport, for the tests that need only one kind.
var streamKind = kinds[1]

// An occasion is a reason for which a node dials.
type occasion struct {
	name string

	// provoke makes a node dial with the given outcome, and returns that node.
	provoke func(c cluster, outcome dialOutcome) *loggedNode

	marker string // a regular expression that distinguishes the log line from those about other dials
	isSlow bool   // whether the dial comes only after ten seconds or more

	// isRetried is true if a failure leads to a warning even when the acceptor has given no reason.
	isRetried bool
}

// reachabilityMarker matches the warnings about the second dial to a live member.
const reachabilityMarker = `msg="live member|for="reachability check"`

var occasions = []occasion{
	{name: "seed", isRetried: true, provoke: func(c cluster, outcome dialOutcome) *loggedNode {
		seed := c.start(1)
		n, cfg := c.prepare(2, seed.addr)
		n.replaceDials(seed.addr, outcome)
		return n.start(c.t, cfg)
	}},
	{name: "stored peer", isRetried: true, provoke: cluster.restartWithStoredPeer},
	{name: "member", isRetried: true, provoke: cluster.startBesideMember},
	{name: "Join", provoke: func(c cluster, outcome dialOutcome) *loggedNode {
		_, n := c.startPair()
		other := c.start(3)
		n.replaceDials(other.addr, outcome)
		if _, err := n.Join(c.t.Context(), other.addr); err == nil {
			c.t.Error("Join succeeded")
		}
		return n
	}},
	{name: "reachability", isSlow: true, isRetried: true, marker: reachabilityMarker, provoke: func(c cluster, outcome dialOutcome) *loggedNode {
		n := c.startBesideMember(closedPort)
		eventually(func() bool { return n.replaced.Load() > 0 })
		n.outcomes.Range(func(addr, _ any) bool {
			n.replaceDials(addr.(transport.Addr), outcome)
			return true
		})
		return n
	}},
	{name: "address check", isSlow: true, marker: `for="address check"`, provoke: func(c cluster, outcome dialOutcome) *loggedNode {
		n, peer := c.startPair()
		n.replaceDials(peer.addr, outcome)
		return n
	}},
	{name: "direct call", isRetried: true, marker: "for=call", provoke: func(c cluster, outcome dialOutcome) *loggedNode {
		callee, caller := c.startPair()
		caller.replaceDials(callee.addr, outcome)
		caller.callLater(c.t, callee)
		return caller
	}},
	{name: "call to a dial-only node", isRetried: true, marker: "for=call", provoke: func(c cluster, outcome dialOutcome) *loggedNode {
		hub := c.start(1)
		callee := c.startDialOnly(2, hub)
		callee.replaceDials(hub.addr, outcome)
		hub.callLater(c.t, callee)
		return callee
	}},
	{name: "reversed call", isRetried: true, marker: "for=call", provoke: func(c cluster, outcome dialOutcome) *loggedNode {
		callee, caller := c.startPair()
		caller.replaceDials(callee.addr, closedPort)
		callee.replaceDials(caller.addr, outcome)
		caller.callLater(c.t, callee)
		return callee
	}},
	{name: "relayed call", isRetried: true, marker: "for=call", provoke: func(c cluster, outcome dialOutcome) *loggedNode {
		hub, callee := c.startPair()
		callee.replaceDials(hub.addr, closedPort)
		hub.replaceDials(callee.addr, outcome)
		c.startDialOnly(3, hub, callee.addr).callLater(c.t, callee)
		return hub
	}},
}

// restartWithStoredPeer returns a restarted node without seeds, whose dials to its former peer have the given outcome.
func (c cluster) restartWithStoredPeer(outcome dialOutcome) *loggedNode {
	peer := c.start(1)
	store := new(storage.Memory)
	first, cfg := c.prepare(2, peer.addr)
	cfg.Store = store
	first.start(c.t, cfg).awaitMember(c.t, peer)
	first.stop()

	n, cfg := c.prepare(2)
	cfg.Store = store
	cfg.Resolvers = append(cfg.Resolvers, nodetest.FailingResolver)
	n.replaceDials(peer.addr, outcome)
	return n.start(c.t, cfg)
}

// startBesideMember returns a node that has a healthy link, and whose dials to a third member have the given outcome.
func (c cluster) startBesideMember(outcome dialOutcome) *loggedNode {
	hub, member := c.startPair()
	n, cfg := c.prepare(3, hub.addr)
	member.replaceDials(n.addr, closedPort)
	n.replaceDials(member.addr, outcome)
	return n.start(c.t, cfg)
}

// TestRefusedDialIsLogged checks that the dialer warns with the reason whenever TLS refuses a dial.
func TestRefusedDialIsLogged(t *testing.T) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for n, k := range kinds {
		all := mistakes(t, k)
		for i, o := range occasions {
			for j, m := range all {
				isSlow := o.isSlow || m.isUnexplained
				switch {
				case m.isUnexplained && !o.isRetried:
					continue
				case testing.Short() && (isSlow || j != i || i%len(kinds) != n): // each occasion has one mistake, on one transport
					continue
				}
				marker := o.marker
				if m.isUnexplained && marker != "" {
					marker = reachabilityMarker
				}
				run := func() {
					t.Run(k.name+"/"+o.name+"/"+m.name, func(t *testing.T) {
						o.provoke(newCluster(t, k), m.dial(t, k)).wantWarning(t, m.reason, marker)
					})
				}
				if isSlow {
					wg.Go(run) // unlike t.Parallel, this lets all the slow cases wait together
				} else {
					run()
				}
			}
		}
	}
}

// TestRefusalOfListedMember opens the port of a member that is listed as unreachable, which reveals a wrong certificate.
// The node must warn again, but only once.
func TestRefusalOfListedMember(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
		var isOpen atomic.Bool
		nodetest.Start(t, nodetest.Config(network, 1))
		member := nodetest.Config(network, 2)
		cfg := nodetest.Config(network, 3)
		block := func(from *gossip.Config, blocked transport.Addr) {
			inner := from.Transport
			dial := func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				switch {
				case to != blocked:
					return inner.Dial(ctx, to)
				case isOpen.Load():
					return nil, &tls.CertificateVerificationError{Err: errors.New("wrong name")}
				}
				return closedPort(ctx)
			}
			from.Transport = &gossipfake.Transport{Base: inner, DialFunc: dial}
		}
		block(&member, cfg.Transport.Addr())
		block(&cfg, member.Transport.Addr())
		log := nodetest.RecordLog(&cfg)
		nodetest.Start(t, member)
		nodetest.Start(t, cfg)
		nodetest.Pass(30 * time.Second)
		isOpen.Store(true)
		nodetest.Pass(5 * time.Minute)

		for _, text := range []string{"live member does not respond", "live member advertises an address that cannot be dialed"} {
			if got := log.Count(text); got != 1 {
				t.Errorf("the log has %d lines with %q, want 1:\n%s", got, text, log)
			}
		}
	})
}

// TestCallAfterKeyRotation removes the key of one node from the other, whose link stays up. Both must explain why
// their calls fail, at a limited rate.
func TestCallAfterKeyRotation(t *testing.T) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			ring := keyringOf(t, "a")
			callee := cluster{t, k, ring.TLS()}.start(1)
			caller := cluster{t, k, keyringOf(t, "a").TLS()}.start(2, callee.addr)
			caller.awaitMember(t, callee)
			callee.awaitMember(t, caller)
			nodetest.Must(t, ring.Set([]byte(strings.Repeat("b", 32))))

			caller.callLater(t, callee)
			caller.wantWarning(t, "for=call", "peer_node=1", "not in this node's keyring")
			callee.wantWarning(t, "for=call", "peer_node=2", "not in this node's keyring")
		})
	}
}

// TestRefusedDialsAreLimited checks that a node logs three of twenty refusals, and counts the others when it stops.
func TestRefusedDialsAreLimited(t *testing.T) {
	k := streamKind
	c := newCluster(t, k)
	n := c.start(1)
	plaintext := k.listen(t, "127.0.0.1:0", nil)
	for range 20 {
		if _, err := n.Join(t.Context(), plaintext.Addr()); err == nil {
			t.Fatal("Join succeeded")
		}
	}
	n.stop()
	if got := len(n.log.Records("dial failed", slog.LevelWarn)); got != 4 || n.log.Count("omitted=16") != 1 {
		t.Errorf("the log has %d warnings about dials, want 3 and a summary:\n%s", got, &n.log)
	}
}

// TestRoutineDialFailuresAreQuiet checks that no warning follows a dial that TLS has not refused.
func TestRoutineDialFailuresAreQuiet(t *testing.T) {
	for _, k := range kinds {
		for _, s := range []stage{plain, allowing, strict} {
			t.Run(fmt.Sprint(k.name, "/", s), func(t *testing.T) {
				config := testca.New(t).Mutual(t, nil)
				n, cfg := newLogged(t, listenAt(t, k, s, config, nil), 1)
				cfg.Timers.Dial = 50 * time.Millisecond
				n.start(t, cfg)

				hangingUp := listenRaw(t, func(conn net.Conn) { conn.Close() })
				silent := listenRaw(t, func(conn net.Conn) { context.AfterFunc(t.Context(), func() { conn.Close() }) })
				closed := listenRaw(t, func(conn net.Conn) { conn.Close() })
				n.replaceDials(closed, closedPort)
				for _, addr := range []transport.Addr{hangingUp, silent, closed} {
					if _, err := n.Join(t.Context(), addr); err == nil {
						t.Errorf("Join(%v) succeeded", addr)
					}
				}
				n.stop()
				if n.log.Count("dial failed") > 0 {
					t.Errorf("the node has warned about a routine failure:\n%s", &n.log)
				}
			})
		}
	}
}

// listenRaw passes each connection to a loopback port to handle, until the test ends.
func listenRaw(t *testing.T, handle func(net.Conn)) transport.Addr {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	nodetest.Must(t, err)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	t.Cleanup(func() { l.Close() })
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			handle(conn)
		}
	})
	return transport.MakeAddr("tcp", l.Addr().String())
}

// TestFallbackIsQuiet checks that a node with AllowPlaintext does not warn about the TLS handshakes that precede its
// plaintext link and call connection.
func TestFallbackIsQuiet(t *testing.T) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			peer, cfg := newLogged(t, listenAt(t, k, plain, nil, nil), 1)
			peer.start(t, cfg)
			n, cfg := newLogged(t, listenAt(t, k, allowing, testca.New(t).Mutual(t, nil), nil), 2, peer.addr)
			n.start(t, cfg).awaitMember(t, peer)
			_, err := calls.For(n.Gossip).Call(t.Context(), 1, "ping", nil)
			nodetest.Must(t, err)
			n.stop()
			if n.log.Count("dial failed") > 0 {
				t.Errorf("the node has warned about its fallback:\n%s", &n.log)
			}
		})
	}
}

// TestStrangersShareOneWarning restarts a node whose stored peer no longer uses TLS. The address may now belong to another
// cluster, so the node must log only the warning whose rate limit all such addresses share.
func TestStrangersShareOneWarning(t *testing.T) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			n := newCluster(t, k).restartWithStoredPeer(mistake{dialer: testca.New(t).Mutual(t, nil)}.dial(t, k))
			n.wantWarning(t, "ignoring a seed", "does not look like a TLS handshake")
			n.stop()
			if n.log.Count("dial failed") > 0 {
				t.Errorf("the node has a separate warning for a stranger:\n%s", &n.log)
			}
		})
	}
}

// TestRefusalAtFirstRecv covers a transport whose Dial returns before the acceptor has checked the certificate.
func TestRefusalAtFirstRecv(t *testing.T) {
	refusal := fmt.Errorf("%w: %w: certificate revoked", transport.ErrClosed, transport.ErrUnauthorized)
	for _, o := range occasions {
		if o.isSlow {
			continue
		}
		t.Run(o.name, func(t *testing.T) {
			k := streamKind
			config := testca.New(t).Mutual(t, nil)
			dial := mistake{dialer: config, acceptor: config}.dial(t, k)
			n := o.provoke(newCluster(t, k), func(ctx context.Context) (transport.Link, error) {
				link, err := dial(ctx)
				if err != nil {
					return nil, err
				}
				return &gossipfake.Link{Base: link, RecvFunc: func() ([]byte, error) { return nil, refusal }}, nil
			})
			n.wantWarning(t, "certificate revoked", o.marker)
		})
	}
}

// TestAlertBeforeGreeting checks that Dial reports the acceptor's alert even if the acceptor has closed the connection
// before the dialer writes its greeting. On a Unix socket, that write fails.
func TestAlertBeforeGreeting(t *testing.T) {
	ca := testca.New(t)
	acceptor := streamKind.listen(t, "unix:"+filepath.Join(socketdir.New(t), "s"), ca.Mutual(t, nil))
	refused := make(chan struct{})
	acceptor.OnRefused(func(transport.Addr, error) { close(refused) })

	config := ca.Mutual(t, nil)
	var conn heldConn
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		conn.holdUntil = refused // the next write ends the handshake
		return new(tls.Certificate), nil
	}
	dial := func(_ context.Context, to transport.Addr) (_ net.Conn, err error) {
		conn.Conn, err = net.Dial(to.Network(), to.String())
		return &conn, err
	}
	dialer, err := streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{TLS: config, Dialer: dial})
	nodetest.Must(t, err)
	defer dialer.Close()

	ctx, cancel := context.WithTimeout(t.Context(), ioTimeout)
	defer cancel()
	_, err = dialer.Dial(ctx, acceptor.Addr())
	if !errors.Is(err, transport.ErrUnauthorized) || !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("Dial = %v, want ErrUnauthorized with the acceptor's alert", err)
	}
}

// A heldConn returns from Write only when holdUntil is nil or closed.
type heldConn struct {
	net.Conn
	holdUntil <-chan struct{}
}

func (c *heldConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if c.holdUntil != nil {
		select {
		case <-c.holdUntil:
		case <-time.After(ioTimeout):
		}
	}
	return n, err
}
