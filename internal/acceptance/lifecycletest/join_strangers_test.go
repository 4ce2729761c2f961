package lifecycletest

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const ignoredSeed = "ignoring a seed that refuses this node"

// A mismatch is a reason for which a stranger refuses our node.
type mismatch struct {
	name         string
	ours, theirs func(*testing.T, *testca.Authority) *tls.Config // nil means plaintext
	admitted     []string                                        // the stranger's Admission.Names
	want         error
}

func sharedKey(b byte) func(*testing.T, *testca.Authority) *tls.Config {
	return func(t *testing.T, _ *testca.Authority) *tls.Config {
		keys, err := transport.NewKeyring(bytes.Repeat([]byte{b}, 32))
		nodetest.Must(t, err)
		return keys.TLS()
	}
}

func certified(t *testing.T, ca *testca.Authority) *tls.Config {
	config := ca.Mutual(t, testca.Named("node"))
	config.ServerName = "localhost"
	return config
}

func certifiedByOther(t *testing.T, _ *testca.Authority) *tls.Config {
	return certified(t, testca.New(t))
}

// distrustful has a certificate that our node accepts, but does not accept that of our node.
func distrustful(t *testing.T, ca *testca.Authority) *tls.Config {
	config := certified(t, ca)
	config.ClientCAs = testca.New(t).Pool
	return config
}

var mismatches = []mismatch{
	{name: "key", ours: sharedKey(1), theirs: sharedKey(2), want: transport.ErrUnauthorized},
	{name: "cluster ID", want: gossip.ErrOtherCluster},
	{name: "only we have TLS", ours: sharedKey(1), want: transport.ErrUnauthorized},
	{name: "only they have TLS", theirs: sharedKey(2), want: transport.ErrUnauthorized},
	{name: "their certificate", ours: certified, theirs: certifiedByOther, want: transport.ErrUnauthorized},
	{name: "our certificate", ours: certified, theirs: distrustful, want: transport.ErrUnauthorized},
	{name: "admission", ours: certified, theirs: certified, admitted: []string{"other"}, want: gossip.ErrUnauthorized},
}

// A neighborhood has a running node of another cluster, and a host for our node. Both use real TLS, if any.
type neighborhood struct {
	s        *gossiptest.Sim
	host     *gossiptest.Host
	tls      *tls.Config
	stranger transport.Addr
	starts   uint64
	log      nodetest.Log // of the latest start
}

// besideStranger runs f in a neighborhood for each mismatch.
func besideStranger(t *testing.T, f func(n *neighborhood, m mismatch)) {
	for i, m := range mismatches {
		t.Run(m.name, func(t *testing.T) {
			if i > 0 {
				skipIfShort(t, "repeats the first case with another mismatch")
			}
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				s.SkipCheck()
				hosts := gossiptest.NewCluster(s, 2, func(*gossiptest.Host) subnetHost { return subnetHost{} })
				n := &neighborhood{s: s, host: hosts.Host(0)}
				ca := testca.New(t)
				if m.ours != nil {
					n.tls = m.ours(t, ca)
				}

				opts := &streamtransport.Options{Listener: hosts.Host(1).Listen(), Dialer: hosts.Host(1).Dial}
				if m.theirs != nil {
					opts.TLS = m.theirs(t, ca)
				}
				tr, err := streamtransport.Listen("", opts)
				nodetest.Must(s, err)
				n.stranger = tr.Addr()
				stranger, err := grapevine.Start(s.Context(), grapevine.Config{
					Cluster: "theirs", Name: "stranger", Transport: tr, Logger: slog.New(slog.DiscardHandler),
					Configure: func(c *gossip.Config) {
						c.Seed = 1
						c.Admission.Names = m.admitted
					},
				})
				nodetest.Must(s, err)
				defer stranger.Close()

				f(n, m)
			})
		})
	}
}

// start starts and closes our node. Of its seeds, the given number lead to the stranger, and the others are silent.
func (n *neighborhood) start(seeds, strangers int, cfg grapevine.Config) error {
	var list []transport.Addr
	for i := range seeds {
		name := fmt.Sprint("silent", i)
		if i < strangers {
			name = fmt.Sprint("stranger", i)
		}
		list = append(list, transport.MakeAddr(n.stranger.Network(), name))
	}
	dial := func(ctx context.Context, to transport.Addr) (net.Conn, error) {
		if strings.HasPrefix(to.String(), "stranger") {
			return n.host.Dial(ctx, n.stranger)
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	tr, err := streamtransport.Listen("", &streamtransport.Options{Listener: n.host.Listen(), Dialer: dial, TLS: n.tls})
	nodetest.Must(n.s, err)

	n.starts++
	n.log.Reset()
	cfg.Cluster, cfg.Name, cfg.Transport = "ours", "first", tr
	cfg.Resolvers = []resolver.Resolver{resolver.Static(list...)}
	cfg.Logger = n.log.Logger(slog.LevelWarn)
	cfg.Configure = func(c *gossip.Config) { c.Seed = n.starts }

	ctx, cancel := context.WithTimeout(n.s.Context(), 6*time.Second)
	defer cancel()
	node, err := grapevine.Start(ctx, cfg)
	if err == nil {
		nodetest.Must(n.s, node.Close())
	}
	return err
}

// A seed that has refused a probe is not dialed again during the start, because a dial to join would fail the start. With
// nine seeds, such a dial would otherwise be likely.
func TestStrangerIsNotDialedAgainDuringStart(t *testing.T) {
	besideStranger(t, func(n *neighborhood, _ mismatch) {
		probed := 0
		for range 15 {
			err := n.start(9, 1, grapevine.Config{Setup: (*grapevine.Node).Bootstrap})
			if n.log.Count(ignoredSeed) == 0 {
				continue
			}
			probed++
			if err != nil {
				n.s.Errorf("Start = %v, although the node has ignored that seed", err)
			}
		}
		if probed == 0 {
			n.s.Errorf("the search has never met the stranger")
		}
	})
}

// The search meets the stranger in every start, whereas the five dials to join, which do fail the start, rarely do.
func TestFirstNodeStartsBesideStranger(t *testing.T) {
	bootstrap := (*grapevine.Node).Bootstrap
	besideStranger(t, func(n *neighborhood, m mismatch) {
		for _, cfg := range []grapevine.Config{{Setup: bootstrap}, {DialOnly: true, Setup: bootstrap}, {WaitReady: true, Setup: bootstrap}} {
			starts, failed := shortrun.Size(2, 20), 0
			for range starts {
				switch err := n.start(60, 1, cfg); {
				case errors.Is(err, m.want):
					failed++
				case err != nil:
					n.s.Errorf("Start = %v, want nil or %v", err, m.want)
				case n.log.Count(ignoredSeed) != 1:
					n.s.Errorf("the log is\n%swant one %q", &n.log, ignoredSeed)
				}
			}
			if failed > 8 {
				n.s.Errorf("DialOnly %t, WaitReady %t: %d of %d starts failed, want at most 8", cfg.DialOnly, cfg.WaitReady, failed, starts)
			}
		}
	})
}

// A refusal fails every start if the list is short, or if so many seeds refuse that a dial to join meets one of them.
func TestRefusalFailsStart(t *testing.T) {
	besideStranger(t, func(n *neighborhood, m mismatch) {
		for _, tt := range []struct{ seeds, strangers, starts int }{{8, 1, 20}, {12, 12, 1}, {12, 9, 3}} {
			for range shortrun.Size(1, tt.starts) {
				if err := n.start(tt.seeds, tt.strangers, grapevine.Config{}); !errors.Is(err, m.want) {
					n.s.Errorf("%d of %d seeds refuse: Start = %v, want %v", tt.strangers, tt.seeds, err, m.want)
				}
			}
		}
	})
}

// If our node is the one that is misconfigured, it must not become ready, and it must say why. The list is so long that
// Status.Attempts cannot hold all seeds.
func TestRefusedNodeAmongSilentSeedsIsNotReady(t *testing.T) {
	besideStranger(t, func(n *neighborhood, m mismatch) {
		for range shortrun.Size(1, 3) {
			err := n.start(130, 1, grapevine.Config{WaitReady: true})
			if err == nil || !strings.Contains(err.Error(), "stranger0") {
				n.s.Errorf("Start = %v, want an error that names the seed stranger0", err)
			}
			if errors.Is(err, gossip.ErrNotReady) && n.log.Count(ignoredSeed) == 0 {
				n.s.Errorf("the log is\n%swant %q", &n.log, ignoredSeed)
			}
		}
	})
}
