package msgtransport_test

// These tests check that the log, the status and the errors name the real cause of a problem.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/dnstest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

var errPassword = errors.New("bus: wrong password")

// The first host is dark, so only an attempt that outlasts its timeout reaches the second, which refuses it.
func TestReasonBehindDeadHostIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		var isRefusing atomic.Bool
		tr := listen(t, "n0", msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
			if !isRefusing.Load() {
				return b.connect(ctx, inbox, deliver)
			}
			select {
			case <-time.After(10 * time.Second):
				return nil, errPassword
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}}, nil)
		n := startNode(t, tr, 1, nil)
		isRefusing.Store(true)
		b.each("", freeze)
		time.Sleep(25 * time.Second)
		wantText(t, "the log", n.log.Records("no connection to the broker", slog.LevelWarn), errPassword.Error())
		for range 60 {
			if err := n.Status().AddressError; !errors.Is(err, errPassword) {
				t.Fatalf("AddressError = %v, want the reason of the second host", err)
			}
			time.Sleep(time.Second)
		}
	})
}

// The log limits repeated lines, but must neither delay a new reason nor be flooded by an error that always differs.
func TestNewReasonIsLoggedPromptly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		var reason atomic.Pointer[func() error]
		fail := func(f func() error) { reason.Store(&f) }
		tr := listen(t, "n0", msgtransport.Broker{Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
			if f := reason.Load(); f != nil {
				return nil, (*f)()
			}
			return b.connect(ctx, inbox, deliver)
		}}, nil)
		n := startNode(t, tr, 1, nil)
		var calls atomic.Int64
		fail(func() error { return fmt.Errorf("port %d: connection refused", calls.Add(1)) })
		b.setDown(true)
		time.Sleep(20 * time.Second)
		fail(func() error { return errPassword })
		time.Sleep(2 * time.Second)
		wantText(t, "the log", n.log, errPassword.Error())

		fail(func() error { return errors.New("request " + strings.Repeat("x", int(calls.Add(1)))) })
		time.Sleep(10 * time.Minute)
		if lines := n.log.Count("no connection to the broker"); lines > 30 {
			t.Errorf("the log has %d lines about the outage, want at most 30", lines)
		}
	})
}

func TestListenBlamesSizeOnlyIfSmallMessagesReturn(t *testing.T) {
	for _, c := range []struct {
		name       string
		staysDown  bool
		wantsError bool
	}{{"broker stops", true, true}, {"connection breaks once", false, false}} {
		bubble(t, c.name, func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			var hasFailed atomic.Bool
			broker := b.with(hooks{publish: func(conn msgtransport.Conn, inbox string, message []byte) error {
				if len(message) > 1000 && !hasFailed.Swap(true) {
					b.setDown(true)
					b.setDown(c.staysDown)
				}
				return conn.Publish(inbox, message)
			}})
			tr, err := msgtransport.Listen(t.Context(), addr("n"), broker, nil)
			if err == nil {
				defer tr.Close()
			}
			if errors.Is(err, errBusDown) != c.wantsError || strings.Contains(fmt.Sprint(err), "MaxMessage") {
				t.Errorf("Listen returns %v; want the broker's error = %t, and nothing about MaxMessage", err, c.wantsError)
			}
		})
	}
}

func TestSlowPublishIsNamed(t *testing.T) {
	for _, c := range []struct {
		name        string
		call, pause time.Duration // the duration of Publish, and the time between writes
		size        int
		want        bool
	}{
		{"distant and busy", 80 * time.Millisecond, 20 * time.Millisecond, 100, true},
		{"distant and idle", 80 * time.Millisecond, 5 * time.Second, 100, false},
		{"near and busy", time.Millisecond, 10 * time.Millisecond, 500_000, false},
	} {
		bubble(t, c.name, func(t *testing.T) {
			if c.size > 100 {
				shortrun.Skip(t, "the other rows run the same code with less data")
			}
			b := newBus(1, faults{latency: time.Millisecond})
			broker := b.with(hooks{publish: func(conn msgtransport.Conn, inbox string, message []byte) error {
				time.Sleep(c.call)
				return conn.Publish(inbox, message)
			}})
			n := startNode(t, listen(t, "n0", broker, nil), 1, nil)
			for i := 1; i < 3; i++ {
				startNode(t, b.listen(t, fmt.Sprint("n", i)), uint64(i+1), nil)
			}
			for end := time.Now().Add(min(300*c.pause, time.Minute) + time.Second); time.Now().Before(end); time.Sleep(c.pause) {
				check(t, n.AddInfo("k", []byte(fmt.Sprint(time.Now(), strings.Repeat(".", c.size))), 0))
			}
			const text = "publishing to the broker is too slow"
			if got := n.log.Count(text) > 0; got != c.want {
				t.Errorf("the node has warned = %t, want %t:\n%s", got, c.want, n.log)
			}
			if c.want {
				wantText(t, "the log", n.log.Records(text, slog.LevelWarn), "took 80ms per message", "does not wait")
			}
			check(t, n.Close())
			time.Sleep(c.call) // the last call of Publish returns
		})
	}
}

func TestSeedsFileNamesInboxes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seeds")
	check(t, os.WriteFile(path, []byte("bus:node-1 # absent\nbus:3\n"), 0o600))
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		startNode(t, b.listen(t, "3"), 1, nil)
		n, err := grapevine.Start(t.Context(), grapevine.Config{
			Cluster: "test", Name: "n", Seeds: []string{"file=" + path}, Transport: b.listen(t, "n"), Logger: slog.New(slog.DiscardHandler),
		})
		check(t, err)
		defer n.Close()
		time.Sleep(time.Minute)
		if got := len(n.Members()); got != 2 {
			t.Errorf("the node has %d members, want 2", got)
		}
	})
}

func TestListOfSeedsFailsTheStart(t *testing.T) {
	for _, seed := range []string{"a,b", "${SEEDS}", "bus:${SEED}", "bus:a,b", "bus:a;b", "bus:a bus:b", "bus:a\nbus:b"} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			n, err := grapevine.Start(ctx, grapevine.Config{
				Cluster: "test", Seeds: []string{seed}, Transport: newBus(1, faults{}).listen(t, "n"), Logger: slog.New(slog.DiscardHandler),
			})
			if err == nil {
				defer n.Close()
			}
			if !errors.Is(err, gossip.ErrConfig) {
				t.Errorf("Start with the seed %q = %v, want ErrConfig", seed, err)
			}
		})
	}
}

// Some of these seeds fail the start. Only the transport can judge the others, and it logs them.
func TestUnusableSeedShowsTheRightForm(t *testing.T) {
	dnstest.Start(t) // knows no name
	for seed, want := range map[string]string{
		"a": "bus:NAME", "10.0.0.1": "bus:NAME", "bus://a": "bus:NAME", "bus:a,bus:b": "bus:NAME", "bus:a.b": "bus:NAME",
		"broker:a": `like its own, "bus:n"`,
	} {
		for _, others := range [][]string{nil, {"bus:n0"}} {
			t.Run(fmt.Sprint(seed, others), func(t *testing.T) {
				t.Parallel()
				b := newBus(1, faults{})
				startNode(t, b.listen(t, "n0"), 1, nil)
				var log nodetest.Log
				n, err := grapevine.Start(t.Context(), grapevine.Config{
					Cluster: "test", Name: "n", Seeds: append(others, seed), Transport: b.listen(t, "n"), Logger: log.Logger(slog.LevelWarn),
					Setup: (*grapevine.Node).Bootstrap,
				})
				if err != nil {
					wantText(t, "the error of Start", err, want)
					return
				}
				defer n.Close()
				for deadline := time.Now().Add(30 * time.Second); log.Count(want) == 0 && time.Now().Before(deadline); {
					time.Sleep(10 * time.Millisecond)
				}
				wantText(t, "the log", &log, want)
			})
		}
	}
}

// TestDistantBroker checks the table of distances in docs/brokers.md.
func TestDistantBroker(t *testing.T) {
	keys, err := transport.NewKeyring([]byte("a key that only this test knows"))
	check(t, err)
	for _, c := range []struct {
		latency, ping, dial time.Duration
		want                int
	}{
		{400 * time.Millisecond, 0, 0, 3},
		{time.Second, 0, 0, 1},
		{2500 * time.Millisecond, 10 * time.Second, time.Minute, 3},
	} {
		bubble(t, c.latency.String(), func(t *testing.T) {
			b := newBus(1, faults{latency: c.latency})
			var last *node
			for i := range 3 {
				tr := listen(t, fmt.Sprint("n", i), b.broker(), &streamtransport.Options{TLS: keys.TLS()})
				last = startNode(t, tr, uint64(i+1), func(cfg *gossip.Config) { cfg.Timers.Ping, cfg.Timers.Dial = c.ping, c.dial })
			}
			time.Sleep(3 * time.Minute)
			if got := len(last.Members()); got != c.want {
				t.Errorf("the last node has %d members, want %d", got, c.want)
			}
		})
	}
}

func TestWrongKeyNamesTheTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		startCluster(t, b, 1, 1)
		keys, err := transport.NewKeyring([]byte("another key than that of the cluster"))
		check(t, err)
		_, err = grapevine.Start(t.Context(), grapevine.Config{
			Cluster: "test", Name: "n", Seeds: []string{"bus:n0"}, Logger: slog.New(slog.DiscardHandler),
			Transport: listen(t, "n", b.broker(), &streamtransport.Options{TLS: keys.TLS()}),
		})
		wantText(t, "the error of Start", err, "keys or certificates of Config.Transport")
	})
}

// A call that hangs and then fails shows an outage, and not a slow adapter.
func TestOutageIsNotSlowness(t *testing.T) {
	for _, hang := range []time.Duration{3500 * time.Millisecond, time.Minute} {
		bubble(t, hang.String(), func(t *testing.T) {
			b := newBus(1, faults{latency: time.Millisecond})
			var hangs atomic.Bool
			broker := b.with(hooks{publish: func(conn msgtransport.Conn, inbox string, message []byte) error {
				if inbox != "n0" && hangs.Swap(false) {
					time.Sleep(hang)
					return errBusDown
				}
				return conn.Publish(inbox, message)
			}})
			n := startNode(t, listen(t, "n0", broker, nil), 1, nil)
			startNode(t, b.listen(t, "n1"), 2, nil)
			hangs.Store(true)
			time.Sleep(2 * time.Minute)
			if n.log.Count("too slow") > 0 {
				t.Errorf("the node blames a slow Publish:\n%s", n.log)
			}
		})
	}
}

func TestSeedWithPasswordIsNotQuoted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		startNode(t, b.listen(t, "n0"), 1, nil)
		n := startNode(t, b.listen(t, "n1"), 2, func(c *gossip.Config) {
			c.Resolvers = append(c.Resolvers, resolver.Static(addr("//user:secret@host")))
		})
		time.Sleep(time.Minute)
		lines := fmt.Sprint(n.log.Records("address cannot be reached through the broker", slog.LevelWarn))
		if !strings.Contains(lines, "@host") || strings.Contains(lines, "secret") {
			t.Errorf("the warnings are %s, want the host without the password", lines)
		}
	})
}

func TestBrokerURLIsNotQuoted(t *testing.T) {
	const url = "redis://ann:secret@host:6379?token=secret"
	cause := errors.New("cannot reach " + url)
	broker := msgtransport.Broker{Connect: func(context.Context, string, func([]byte)) (msgtransport.Conn, error) { return nil, cause }}
	for _, name := range []string{"n0", url[len("redis:"):]} {
		_, err := msgtransport.Listen(t.Context(), addr(name), broker, nil)
		if text := fmt.Sprint(err); !strings.Contains(text, "@host") || strings.Contains(text, "secret") {
			t.Errorf("Listen as %q = %v, want the host without the secrets", name, err)
		}
	}
}
