package logtest

import (
	"errors"
	"fmt"
	"log/slog"
	stdnet "net"
	"os"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestRepeatedLogEventsAreLimited opens links and sends garbage on them for a minute. The log must have only a few
// lines, which count the omitted events, while the Observer receives every event.
func TestRepeatedLogEventsAreLimited(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		log := recordLog(&cfg)
		refused := 0
		cfg.Observer = &gossip.Observer{Refused: func(*gossip.RefusedError) { refused++ }}
		_, stop := startStop(t, cfg)
		stranger := nodetest.NewPeer(t, net)
		const links = 2000
		for range links {
			link := stranger.Connect(cfg.Transport.Addr(), []byte("rubbish"))
			pass(30 * time.Millisecond)
			_ = link.Close()
		}
		pass(30 * time.Second)
		for range 2 {
			mustStop(t, stop)
		}
		lines, told := log.Records("link refused", slog.LevelWarn), 0
		for _, e := range lines {
			told++
			if n, ok := e.Attrs["omitted"]; ok {
				told += int(n.Int64())
				if ago := e.Attrs["ago"].Duration(); ago < 0 || ago > time.Minute {
					t.Errorf("ago = %v, want the age of the last event before the line", ago)
				}
			}
		}
		if len(lines) > 6 || told != links || refused != links {
			t.Errorf("%d lines count %d refusals, and the Observer got %d, "+
				"want few lines and %d refusals: %v", len(lines), told, refused, links, lines)
		}
	})
}

// TestBothEndsLogRefusal lets a node of another cluster try to join for four hours. Both ends must log the refusal,
// at a limited rate.
func TestBothEndsLogRefusal(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := config(net, 1), config(net, 2)
		b.ClusterID = "staging"
		b.Resolvers = []resolver.Resolver{resolver.Static(a.Transport.Addr())}
		logs := []*nodetest.Log{recordLog(&a), recordLog(&b)}
		start(t, a)
		start(t, b)
		pass(time.Second)
		for i, log := range logs {
			got := log.Records("link refused", slog.LevelWarn)
			if len(got) != 1 || got[0].Attrs["addr"].String() != fmt.Sprint("n", 2-i) ||
				!errors.Is(got[0].Attrs["err"].Any().(error), gossip.ErrOtherCluster) {
				t.Errorf("node %d logs %v, want one refusal with address and reason",
					i+1, got)
			}
		}
		pass(4 * time.Hour)
		for i, log := range logs {
			if got := len(log.Records("link refused", slog.LevelWarn)); got < 20 || got > 32 {
				t.Errorf("node %d logs %d refusals in 4 hours, want one every 10 minutes", i+1, got)
			}
		}
	})
}

// TestLinkDownLogsReason closes links for several reasons. Every "link down" line must give the reason.
func TestLinkDownLogsReason(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var logs []*nodetest.Log
		var stops []func() error
		addr := func(id int) transport.Addr {
			return transport.MakeAddr("mem", fmt.Sprint("n", id))
		}
		for id := range gossip.NodeID(12) {
			cfg := config(net, id+1)
			if id > 0 {
				cfg.Resolvers = []resolver.Resolver{resolver.Static(addr(1))}
			}
			logs = append(logs, recordLog(&cfg))
			g := nodetest.New(t, cfg)
			stops = append(stops, g.Start(t.Context()))
		}
		pass(time.Minute) // until the nodes close surplus links
		net.Silence(addr(2))
		pass(10 * time.Second)
		for _, stop := range stops {
			mustStop(t, stop)
		}
		reasons := map[string]int{}
		for i, log := range logs {
			for _, e := range log.Records("link down", slog.LevelInfo) {
				err, _ := e.Attrs["err"].Any().(error)
				if err == nil {
					t.Errorf("node %d logs a link down without a reason: %v", i+1, e)
					continue
				}
				reasons[err.Error()]++
			}
		}
		for _, want := range []string{
			"ping timeout: nothing received for three ping intervals",
			"surplus link: one of the two nodes has enough other links",
		} {
			if reasons[want] == 0 {
				t.Errorf("no link was closed with %q: %v", want, reasons)
			}
		}
	})
}

// refuser is a transport that lets a test report refusals through the OnRefused hook.
type refuser struct {
	transport.Transport
	refused func(from transport.Addr, err error)
}

func (r *refuser) OnRefused(f func(from transport.Addr, err error)) { r.refused = f }

// TestRefusalByTransportIsReported checks that a refusal that only the transport sees, such as a bad certificate,
// reaches the log, the Observer and Stats.
func TestRefusalByTransportIsReported(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		log := recordLog(&cfg)
		tr := &refuser{Transport: cfg.Transport}
		cfg.Transport = tr
		var heard []*gossip.RefusedError
		cfg.Observer = &gossip.Observer{Refused: func(err *gossip.RefusedError) {
			heard = append(heard, err)
		}}
		g := start(t, cfg)
		pass(time.Second)
		bad := errors.New("certificate has expired")
		tr.refused(transport.MakeAddr("mem", "stranger"), bad)
		pass(time.Second)
		got := log.Records("link refused", slog.LevelWarn)
		if len(got) != 1 || got[0].Attrs["addr"].String() != "stranger" ||
			!errors.Is(got[0].Attrs["err"].Any().(error), bad) {
			t.Errorf("the log has %v, want one warning with the address and the reason", got)
		}
		if len(heard) != 1 || !errors.Is(heard[0], gossip.ErrUnauthorized) ||
			g.Stats().Refused.Unauthorized != 1 {
			t.Errorf("the Observer got %v, and Stats counts %d, want one refusal", heard,
				g.Stats().Refused.Unauthorized)
		}
		// A TLS alert means that the peer refused this node.
		tr.refused(transport.MakeAddr("mem", "stranger"),
			&stdnet.OpError{Op: "remote error", Err: bad})
		pass(time.Second)
		if len(heard) != 2 || !heard[1].ByPeer || g.Stats().RefusedUs.Unauthorized != 1 {
			t.Errorf("the Observer got %v, and Stats counts %d, want a refusal by the peer", heard,
				g.Stats().RefusedUs.Unauthorized)
		}
		tr.refused(transport.MakeAddr("mem", "silent"), fmt.Errorf("no handshake: %w", os.ErrDeadlineExceeded))
		pass(time.Second)
		if s := g.Stats().Refused; len(heard) != 3 || !errors.Is(heard[2], gossip.ErrMisbehaved) ||
			errors.Is(heard[2], gossip.ErrUnauthorized) || s.Misbehaved != 1 || s.Unauthorized != 1 {
			t.Errorf("after a time limit, the Observer got %v, and Stats has %+v, want ErrMisbehaved", heard, s)
		}
	})
}

// TestTooLargeFrameIsLoggedAsWarning closes a link because the transport refuses a frame as too large. This must be
// a warning, because the same frame would close the next link too.
func TestTooLargeFrameIsLoggedAsWarning(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 1)
		log := recordLog(&cfg)
		began := time.Now()
		good := cfg.Transport
		cfg.Transport = &gossipfake.Transport{Base: good,
			AcceptFunc: func() (transport.Link, error) {
				link, err := good.Accept()
				if err != nil {
					return nil, err
				}
				return &gossipfake.Link{Base: link, RecvFunc: func() ([]byte, error) {
					frame, err := link.Recv()
					if err == nil && time.Since(began) > 5*time.Second {
						return nil, fmt.Errorf("%w: %w", transport.ErrClosed,
							transport.ErrFrameTooLarge)
					}
					return frame, err
				}}, nil
			}}
		start(t, cfg)
		start(t, config(net, 2))
		pass(5 * time.Second)
		if got := log.Records("", slog.LevelWarn); len(got) > 0 {
			t.Errorf("warnings before the frame: %v", got)
		}
		pass(2 * time.Second)
		if got := log.Records("link down", slog.LevelWarn); len(got) == 0 {
			t.Errorf("no warning: %v", log)
		}
	})
}
