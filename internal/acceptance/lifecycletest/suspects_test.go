package lifecycletest

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// TestEndOfSuspicionIsLogged makes a member fail, recover, be removed and leave. The nodes that suspected it must
// log each outcome.
func TestEndOfSuspicionIsLogged(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var logs []*nodetest.Log
		var nodes []*gossip.Gossip
		var addrs []transport.Addr
		for id := range gossip.NodeID(4) {
			cfg := config(net, id+1)
			logs = append(logs, recordLog(&cfg))
			nodes = append(nodes, start(t, cfg))
			addrs = append(addrs, cfg.Transport.Addr())
		}
		// texts lists the messages about node 3 in the logs of nodes 1 and 2, except that it joined.
		texts := func() (all []string) {
			for _, log := range logs[:2] {
				for _, e := range log.Records("", slog.LevelInfo) {
					if text, ok := strings.CutPrefix(e.Message, "member "); ok &&
						e.Attrs["node"].Uint64() == 3 && text != "joined" {
						text, _, _ = strings.Cut(text, ":")
						all = append(all, text)
					}
				}
			}
			return all
		}
		pass(time.Second)
		net.Partition(addrs[:2], addrs[2:])
		pass(30 * time.Second)
		got := texts()
		if !slices.Contains(got, "suspected") || got[len(got)-1] != "failed" {
			t.Errorf("after the crash of node 3: %q, want suspected, failed", got)
		}
		net.Heal()
		pass(30 * time.Second)
		if got := texts(); !slices.Contains(got, "recovered") || got[len(got)-1] == "failed" {
			t.Errorf("after the restart of node 3: %q, want recovered at the end", got)
		}
		net.Partition(addrs[:2], addrs[2:])
		pass(30 * time.Second)
		// The member has failed, so its descriptor is deleted immediately.
		nodetest.MustDelete(t, nodes[0], gossip.MakeNodeIDKey(3))
		pass(time.Second)
		if got := texts(); !slices.Contains(got, "removed") {
			t.Errorf("after the delete of the descriptor: %q, want removed at the end", got)
		}
		net.Heal()
		pass(30 * time.Second)
		net.Partition(addrs[:2], addrs[2:])
		pass(30 * time.Second)
		if _, err := nodes[2].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		net.Heal()
		pass(30 * time.Second)
		if got := texts(); !slices.Contains(got, "left") {
			t.Errorf("after node 4 has left: %q, want left", got)
		}
	})
}

// TestDialTimeoutIsReportedAsTimeout lets every dial hang, as a network that silently drops packets does. The log
// must say that the member does not respond, and give the timeout as the reason.
func TestDialTimeoutIsReportedAsTimeout(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		cfg.Timers.Dial = 200 * time.Millisecond // expires before the member is suspected
		log := recordLog(&cfg)
		cfg.Transport = &gossipfake.Transport{Base: cfg.Transport,
			DialFunc: func(ctx context.Context, _ transport.Addr) (transport.Link, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			}}
		start(t, cfg)
		_, stop := startStop(t, config(net, 2))
		pass(time.Second)
		mustStop(t, stop)
		pass(10 * time.Second)
		all := log.Records("", slog.LevelWarn)
		i := slices.IndexFunc(all, func(e nodetest.Record) bool { return strings.HasPrefix(e.Message, "member suspected") })
		if i < 0 {
			t.Fatalf("no member is suspected: %v", all)
		}
		if !strings.Contains(all[i].Message, "does not respond") {
			t.Errorf("the log says %q, want that the member does not respond", all[i].Message)
		}
		if got, want := fmt.Sprint(all[i].Attrs["err"]), "timed out after 200ms"; got != want {
			t.Errorf("the log line has err %q, want %q", got, want)
		}
	})
}

// TestSuspicionNamesDialError checks that the log blames a suspected member for not responding only if the dial
// error is not a local problem, such as an expired certificate.
func TestSuspicionNamesDialError(t *testing.T) {
	for _, tt := range []struct {
		err    error
		blamed bool
	}{
		{err: x509.CertificateInvalidError{Reason: x509.Expired}},
		{err: nil, blamed: true}, // the peer is gone
	} {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			cfg := config(net, 1)
			log := recordLog(&cfg)
			good := cfg.Transport
			expired := false
			cfg.Transport = &gossipfake.Transport{Base: good,
				DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
					if expired && tt.err != nil {
						return nil, fmt.Errorf("dial %s: %w", to, tt.err)
					}
					return good.Dial(ctx, to)
				}}
			start(t, cfg)
			start(t, config(net, 3))
			_, stop := startStop(t, config(net, 2))
			pass(time.Second)
			expired = true
			mustStop(t, stop)
			pass(10 * time.Second)
			all := log.Records("", slog.LevelWarn)
			i := slices.IndexFunc(all, func(e nodetest.Record) bool {
				return strings.HasPrefix(e.Message, "member suspected")
			})
			if i < 0 {
				t.Fatalf("no member is suspected: %v", all)
			}
			if got := strings.Contains(all[i].Message, "does not respond"); got != tt.blamed {
				t.Errorf("dial error %v: the log says %q", tt.err, all[i].Message)
			}
			if all[i].Attrs["err"].Any() == nil {
				t.Errorf("the log line has no err: %v", all[i])
			}
		})
	}
}

// TestSharedAddressIsLogged checks that one warning names two members that advertise the same address, and that
// restarting at the same address with a new ID causes no warning.
func TestSharedAddressIsLogged(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		log := recordLog(&cfg)
		start(t, cfg)
		for _, id := range []gossip.NodeID{2, 3} {
			cfg := config(net, id)
			_, stop := startStop(t, cfg)
			pass(10 * time.Second)
			mustStop(t, stop)
			again := config(net, id+10)
			again.Transport = net.Listen(fmt.Sprint("n", id))
			start(t, again)
		}
		pass(time.Minute)
		if got := log.Records("members advertise the same address", slog.LevelWarn); len(got) > 0 {
			t.Errorf("after restarts under other IDs: %v", got)
		}
		for id := range gossip.NodeID(2) {
			cfg := config(net, id+20)
			cfg.Transport = &gossipfake.Transport{Base: cfg.Transport, AddrFunc: func() transport.Addr {
				return transport.MakeAddr("mem", "172.17.0.2") // as in a container
			}}
			start(t, cfg)
		}
		pass(time.Hour)
		got := log.Records("members advertise the same address", slog.LevelWarn)
		if len(got) != 1 || got[0].Attrs["addr"].String() != "172.17.0.2" ||
			fmt.Sprint(got[0].Attrs["nodes"].Any()) != "[20 21]" {
			t.Errorf("the log has %v, want one warning that names nodes 20 and 21", got)
		}
	})
}

// TestUnauthorizedDialIsLoggedAsWarning makes a node with links dial a peer that it cannot
// authenticate.
func TestUnauthorizedDialIsLoggedAsWarning(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		var log *nodetest.Log
		for id := gossip.NodeID(2); id <= 3; id++ {
			cfg := config(net, id)
			log = recordLog(&cfg)
			good, other := cfg.Transport, transport.MakeAddr("mem", fmt.Sprint("n", 5-id))
			cfg.Transport = &gossipfake.Transport{Base: good,
				DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
					if to == other {
						return nil, fmt.Errorf("dial %s: %w", to, transport.ErrUnauthorized)
					}
					return good.Dial(ctx, to)
				}}
			start(t, cfg)
		}
		pass(time.Minute)
		if got := log.Records("dial failed", slog.LevelWarn); len(got) == 0 || len(got) > 10 {
			t.Errorf("%d warnings, want a few: %v", len(got), got)
		}
	})
}

// TestNodeWithoutFileDescriptorsSuspectsNobody breaks the link to a live peer while the node is out of file
// descriptors. The node must log the cause and must not suspect the peer.
func TestNodeWithoutFileDescriptorsSuspectsNobody(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		log := recordLog(&cfg)
		good := cfg.Transport
		full := false
		cfg.Transport = &gossipfake.Transport{Base: good,
			DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				if full {
					return nil, fmt.Errorf("dial %s: %w", to, syscall.EMFILE)
				}
				return good.Dial(ctx, to)
			}}
		g := start(t, cfg)
		for id := range gossip.NodeID(2) {
			start(t, config(net, id+2))
		}
		pass(time.Second)
		full = true
		one, two := good.Addr(), transport.MakeAddr("mem", "n2")
		net.OneWay(one, two)
		net.OneWay(two, one)
		pass(time.Minute)
		for _, e := range log.Records("", slog.LevelWarn) {
			if strings.HasPrefix(e.Message, "member ") {
				t.Errorf("a peer is suspected: %v", e)
			}
		}
		if got := log.Records("dial failed", slog.LevelWarn); len(got) == 0 || len(got) > 5 ||
			!errors.Is(got[0].Attrs["err"].Any().(error), syscall.EMFILE) {
			t.Errorf("the log has %v, want a few warnings that name the cause", got)
		}
		for key := range g.Infos(gossip.MakeKey(gossip.KeySuspectPrefix, "2", "")) {
			t.Errorf("the node has published %s", key)
		}
	})
}
