package tlstest_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
)

// startOn starts a node on h whose method "who" returns the identities of its caller.
func startOn(
	h *gossiptest.Host, cfg grapevine.Config, k kind, s stage, config *tls.Config, l net.Listener, dial dialFunc,
) *grapevine.Node {
	var err error
	if cfg.Transport, err = openAt(k, s, config, l, dial); err != nil {
		h.Sim().Fatal(err)
	}
	cfg.Cluster, cfg.Name, cfg.Host = "test", fmt.Sprint("n", h.Index()), h
	cfg.Setup = func(n *grapevine.Node) error {
		return n.Handle("who", func(_ context.Context, from calls.Caller, _ []byte) ([]byte, error) {
			return []byte(strings.Join(from.Identities, ",")), nil
		}, nil)
	}
	n, err := grapevine.Start(h.Sim().Context(), cfg)
	if err != nil {
		h.Sim().Fatal(err)
	}
	return n
}

// certified returns a configuration with a certificate for name that is valid on any simulated host.
func certified(t *testing.T, ca *testca.Authority, name string) *tls.Config {
	config := ca.Mutual(t, testca.Named(name))
	config.ServerName = "localhost"
	return config
}

// neverFailed makes the simulation fail if n ever declares a member failed.
func neverFailed(s *gossiptest.Sim, n *grapevine.Node) {
	go func() {
		for e := range n.WatchMembers(s.Context()) {
			if e.Member.State == members.StateFailed {
				s.Errorf("%s declares %s failed", n.NodeName(n.GetNodeID()), e.Member.Name)
			}
		}
	}()
}

// TestRollingEncryption turns certificates and Admission on and then off, one node at a time. After each restart, every
// node must receive a write, call the restarted node, and list exactly its plaintext links. The last two nodes are
// dial-only. The test of the same name in gossipd covers shared keys.
func TestRollingEncryption(t *testing.T) {
	shortrun.Skip(t, "performs hundreds of TLS handshakes")
	const size = 4
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			ca := testca.New(t)
			var configs [size]*tls.Config
			for i := range configs {
				configs[i] = certified(t, ca, fmt.Sprint("n", i))
				configs[i].CurvePreferences = []tls.CurveID{tls.X25519} // cheaper than the post-quantum default
			}
			gossiptest.Bubble(t, func(s *gossiptest.Sim) {
				stages := [size]stage{plain, plain, plain, plain}
				var logs [size]*nodetest.Log
				c := gossiptest.NewCluster(s, size, func(h *gossiptest.Host) *grapevine.Node {
					i := h.Index()
					logs[i] = new(nodetest.Log)
					cfg := grapevine.Config{DialOnly: i >= 2, Logger: logs[i].Logger(slog.LevelWarn)}
					if stages[i] != plain {
						cfg.Configure = func(c *gossip.Config) {
							c.Admission = gossip.Admission{Names: []string{"n?"}, NodeID: gossip.MakeNodeID}
						}
					}
					n := startOn(h, cfg, k, stages[i], configs[i], h.Listen(), h.Dial)
					neverFailed(s, n)
					return n
				})
				check := func(restarted int) {
					written := fmt.Sprint("at:", s.Now())
					if err := c.App(restarted).Put(s.Context(), written, nil, nil); err != nil {
						s.Fatal(err)
					}
					s.RunFor(500 * time.Millisecond)
					for i := range size {
						n := c.App(i)
						if _, err := n.GetInfo(written); err != nil || len(n.Members()) != size {
							s.Fatalf("at %v, n%d has %d members, and reading the last write returns %v", stages, i, len(n.Members()), err)
						}
						if i != restarted {
							got, err := n.Call(s.Context(), c.App(restarted).GetNodeID(), "who", nil)
							isAnonymous := stages[i] == plain || stages[restarted] == plain
							mustBeNamed := !slices.Contains(stages[:], plain)
							if err != nil || isAnonymous && len(got) > 0 || mustBeNamed && string(got) != fmt.Sprint("n", i) {
								s.Errorf("at %v, n%d calls n%d as %q, error %v", stages, i, restarted, got, err)
							}
						}
						checkPlaintextStatus(s, n.Status(), stages[:], i)
						if got := logs[i].Count("plaintext links are allowed"); (got == 1) != (stages[i] == allowing) {
							s.Errorf("n%d is %s, and has warned %d times that it allows plaintext", i, stages[i], got)
						}
					}
				}
				check(0)
				// The order differs, so that hubs and dial-only nodes each go first.
				for round, next := range []stage{allowing, strict, allowing, plain} {
					for _, i := range [][]int{{0, 2, 1, 3}, {3, 1, 2, 0}}[round%2] {
						if err := c.Stop(i); err != nil {
							s.Fatal(err)
						}
						stages[i] = next
						c.Start(i)
						s.RunFor(time.Second)
						check(i)
					}
				}
			})
		})
	}
}

// checkPlaintextStatus compares the status of node i with the stages of all nodes.
func checkPlaintextStatus(s *gossiptest.Sim, status gossip.Status, stages []stage, i int) {
	if status.AllowPlaintext != (stages[i] == allowing) {
		s.Errorf("at %v, n%d has AllowPlaintext = %t", stages, i, status.AllowPlaintext)
	}
	isPlaintext := func(p gossip.Peer) bool { return stages[i] == allowing && stages[p.Name[1]-'0'] == plain }
	for _, p := range status.PlaintextLinks {
		if !isPlaintext(p) {
			s.Errorf("at %v, n%d lists a plaintext link to %v", stages, i, p)
		}
	}
	for _, l := range status.Links {
		if l.Admitted && isPlaintext(l.Peer) && !slices.Contains(status.PlaintextLinks, l.Peer) {
			s.Errorf("at %v, n%d omits %v from its plaintext links %v", stages, i, l.Peer, status.PlaintextLinks)
		}
	}
}

// A vouchingListener makes a plaintext node take every peer for "admin".
type vouchingListener struct{ net.Listener }

func (l vouchingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return vouchedConn{conn}, err
}

type vouchedConn struct{ net.Conn }

func (vouchedConn) PeerNames() []string { return []string{"admin"} }

// A plaintextResponder responds as a node without TLS does.
type plaintextResponder struct{ net.Conn }

func (plaintextResponder) Read(b []byte) (int, error) { return copy(b, "grapevine/1\n"), nil }

func (plaintextResponder) Write(b []byte) (int, error) { return len(b), nil }

// TestIdentitiesNeedTLS checks that calls succeed on routes that are partly in plaintext, but carry no identity. Node 0 is
// the hub and node 1 the callee. Node 2 is dial-only, and can reach only the hub.
func TestIdentitiesNeedTLS(t *testing.T) {
	config := certified(t, testca.New(t), "node")
	for _, tt := range []struct {
		name             string
		stages           [3]stage
		isCalleeDialOnly bool
		isBalanced       bool // every other call connection of the callee reaches a node without TLS first
		caller           int
		want             string
	}{
		{name: "encrypted", stages: [3]stage{allowing, allowing, allowing}, caller: 2, want: "node"},
		{name: "plaintext to the callee", stages: [3]stage{allowing, plain, allowing}, caller: 2},
		{name: "plaintext from the caller", stages: [3]stage{allowing, allowing, plain}, caller: 2},
		{name: "plaintext hub claims a name", stages: [3]stage{plain, allowing, plain}, isCalleeDialOnly: true, caller: 2},
		{name: "plaintext along a TLS link", stages: [3]stage{allowing, allowing, allowing}, isCalleeDialOnly: true, isBalanced: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			gossiptest.Bubble(t, func(s *gossiptest.Sim) {
				var hub transport.Addr
				var isLinked atomic.Bool
				var dials atomic.Int64
				c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *grapevine.Node {
					i, l := h.Index(), h.Listen()
					cfg := grapevine.Config{DialOnly: i == 2 || i == 1 && tt.isCalleeDialOnly}
					if tt.stages[i] != plain {
						cfg.Configure = func(c *gossip.Config) { c.Admission.Names = []string{"node", "admin"} }
					}
					if i == 0 {
						hub, l = transport.MakeAddr(l.Addr().Network(), l.Addr().String()), vouchingListener{l}
					}
					return startOn(h, cfg, kinds[1], tt.stages[i], config, l, func(ctx context.Context, to transport.Addr) (net.Conn, error) {
						if cfg.DialOnly && to.String() != hub.String() {
							return nil, errors.New("no route")
						}
						conn, err := h.Dial(ctx, to)
						if err == nil && i == 1 && tt.isBalanced && isLinked.Load() && dials.Add(1)%2 == 1 {
							conn = plaintextResponder{conn}
						}
						return conn, err
					})
				})
				s.RunFor(10 * time.Second)
				isLinked.Store(true)
				got, err := c.App(tt.caller).Call(s.Context(), c.App(1).GetNodeID(), "who", nil)
				if err != nil || string(got) != tt.want {
					s.Errorf("the caller is %q, error %v, want %q", got, err, tt.want)
				}
				if links := c.App(1).Status().PlaintextLinks; tt.isBalanced && (len(links) != 1 || links[0].Name != "n0") {
					s.Errorf("PlaintextLinks = %v, want only the call connection to n0", links)
				}
			})
		})
	}
}

// TestCloseRemovedInCluster checks that CloseRemoved cuts off a member that has only the old key, including its call
// connection, while the members that have the new key stay together.
func TestCloseRemovedInCluster(t *testing.T) {
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		var keys [3]*transport.Keyring
		c := gossiptest.NewCluster(s, len(keys), func(h *gossiptest.Host) *grapevine.Node {
			keys[h.Index()] = keyring(t, key("old"), key("new"))
			return startOn(h, grapevine.Config{}, kinds[1], strict, keys[h.Index()].TLS(), h.Listen(), h.Dial)
		})
		call := func(from int) error {
			_, err := c.App(from).Call(s.Context(), c.App(0).GetNodeID(), "who", nil)
			return err
		}
		s.RunFor(5 * time.Second)
		if err := errors.Join(call(1), call(2), keys[0].Set(key("new")), keys[1].Set(key("new")), call(2)); err != nil {
			s.Fatalf("before CloseRemoved: %v", err)
		}
		keys[0].CloseRemoved()
		keys[1].CloseRemoved()
		s.RunFor(100 * time.Millisecond)
		if err := call(2); err == nil {
			s.Error("a member with the removed key can still call")
		}
		for range 30 {
			s.RunFor(time.Second)
			for i := range 2 {
				isOther := func(m grapevine.Member) bool { return m.NodeID == c.App(1-i).GetNodeID() }
				if !slices.ContainsFunc(c.App(i).Members(), isOther) {
					s.Fatalf("n%d has lost n%d, which has the new key", i, 1-i)
				}
			}
		}
		if err, links := call(1), c.App(2).Status().Links; err != nil || len(links) > 0 {
			s.Errorf("a call with the new key returns %v, and the member with the removed key has the links %v", err, links)
		}
	})
}

// TestPollingClientInPlaintext checks that the status lists a client that polls in plaintext, until it changes to TLS.
func TestPollingClientInPlaintext(t *testing.T) {
	config := keyring(t, key("a")).TLS()
	tr := listenAt(t, kinds[0], allowing, config, nil)
	g := nodetest.Start(t, gossip.Config{ClusterID: "test", NodeID: 1, Transport: tr})
	for want, creds := range slices.Backward([]credentials.TransportCredentials{credentials.NewTLS(config), insecure.NewCredentials()}) {
		conn, err := grpc.NewClient(tr.Addr().String(), grpc.WithTransportCredentials(creds))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := gossipgrpc.NewGossipClient(conn).Gossip(t.Context(), nodetest.NewCaller(7, 1).Request()); err != nil {
			t.Fatal(err)
		}
		nodetest.Must(t, g.Sync(t.Context()))
		if got := g.Status().PlaintextLinks; len(got) != want {
			t.Errorf("after a request with %s, PlaintextLinks = %v, want %d", creds.Info().SecurityProtocol, got, want)
		}
	}
}

// TestStartAllowPlaintext checks Config.AllowPlaintext, and that the error of a node without it points to it.
func TestStartAllowPlaintext(t *testing.T) {
	log := new(nodetest.Log)
	start := func(cfg grapevine.Config) (*grapevine.Node, error) {
		cfg.Cluster, cfg.Logger = "test", log.Logger(slog.LevelWarn)
		if cfg.Transport == nil {
			cfg.Listen = "127.0.0.1:0"
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cfg.Configure = nodetest.Seeder(t, cfg.Configure)
		n, err := grapevine.Start(ctx, cfg)
		if err == nil {
			t.Cleanup(func() { n.Close() })
		}
		return n, err
	}
	first, err := start(grapevine.Config{})
	nodetest.Must(t, err)
	seeds, keys := []string{first.Addr()}, [][]byte{key("a")}
	if _, err := start(grapevine.Config{Seeds: seeds, Keys: keys}); !errors.Is(err, transport.ErrUnauthorized) ||
		!strings.Contains(err.Error(), "Config.AllowPlaintext") {
		t.Errorf("Start with Keys = %v, want ErrUnauthorized and a mention of AllowPlaintext", err)
	}
	if _, err := start(grapevine.Config{AllowPlaintext: true, Transport: listenAt(t, kinds[1], plain, nil, nil)}); !errors.Is(err, gossip.ErrConfig) {
		t.Errorf("Start with AllowPlaintext and a Transport = %v, want ErrConfig", err)
	}
	second, err := start(grapevine.Config{Seeds: seeds, Keys: keys, AllowPlaintext: true})
	nodetest.Must(t, err)
	if links := second.Status().PlaintextLinks; len(links) == 0 || links[0].NodeID != first.GetNodeID() {
		t.Errorf("PlaintextLinks = %v, want the first node", links)
	}
	nodetest.Must(t, second.Close())
	if log.Count("link is in plaintext") == 0 {
		t.Errorf("the log does not name the plaintext link:\n%s", log)
	}
}
