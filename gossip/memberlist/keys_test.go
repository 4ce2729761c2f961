package memberlist_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/memberlist"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

func key(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }

// isVisible reports whether a broadcast of the first member crosses the network in plaintext.
func (c *cluster) isVisible(msg string) bool {
	var isSeen atomic.Bool
	defer c.s.Rule(func(p *gossiptest.Packet) (v gossiptest.Verdict) {
		if bytes.Contains(p.Frame, []byte(msg)) {
			isSeen.Store(true)
		}
		return v
	})()
	c.wantDelivered(5*time.Second, c.App(0).broadcast(msg))
	return isSeen.Load()
}

// allowsPlaintext gives a test access to the node of a bridge without a key.
func allowsPlaintext(m *member) {
	m.opts.Configure = func(c *grapevine.Config) { c.AllowPlaintext = true }
}

func TestEntriesNeedKeyOrAllowPlaintext(t *testing.T) {
	everywhere := func(c *memberlist.Config) { c.BindAddr, c.AdvertiseAddr = "0.0.0.0", "127.0.0.1" }
	withKey := func(in, out bool) func(*memberlist.Config) {
		return func(c *memberlist.Config) {
			everywhere(c)
			c.SecretKey, c.GossipVerifyIncoming, c.GossipVerifyOutgoing = key(1), in, out
		}
	}
	for _, tt := range []struct {
		name                   string
		change                 func(*memberlist.Config)
		allowPlaintext, isOpen bool
	}{
		{name: "loopback", change: func(*memberlist.Config) {}},
		{name: "mock network", change: func(c *memberlist.Config) { c.Transport = new(memberlist.MockNetwork).NewTransport("a") }},
		{name: "key", change: withKey(true, true)},
		{name: "key for outgoing traffic", change: withKey(false, true), isOpen: true},
		{name: "AllowPlaintext", change: everywhere, allowPlaintext: true},
		{name: "all interfaces", change: everywhere, isOpen: true},
		{name: "optional key", change: withKey(false, false), isOpen: true},
		// memberlist listens on all interfaces if BindAddr is not an IP address.
		{name: "localhost", change: func(c *memberlist.Config) { c.BindAddr, c.AdvertiseAddr = "localhost", "127.0.0.1" }, isOpen: true},
	} {
		var hasRunSetup bool
		for use, configure := range map[string]func(*grapevine.Config){
			"Setup": func(c *grapevine.Config) {
				c.Setup = func(*grapevine.Node) error { hasRunSetup = true; return nil }
			},
			"Dir":          func(c *grapevine.Config) { c.Dir = t.TempDir() },
			"Store":        func(c *grapevine.Config) { c.Store = new(storage.Memory) },
			"nested Store": func(c *grapevine.Config) { c.Configure = func(c *gossip.Config) { c.Store = new(storage.Memory) } },
			"settings":     func(c *grapevine.Config) { c.Zone, c.Configure = "a", func(c *gossip.Config) { c.MaxPeers = 5 } },
		} {
			conf := loopback("a")
			tt.change(conf)
			l, err := memberlist.CreateWithOptions(conf, &memberlist.Options{Configure: func(c *grapevine.Config) {
				c.AllowPlaintext = tt.allowPlaintext
				configure(c)
			}})
			if tt.isOpen && use != "settings" {
				if !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), "c.AllowPlaintext = true") {
					t.Errorf("%s, %s: CreateWithOptions = %v, want %v with the remedy", tt.name, use, err, gossip.ErrConfig)
				}
			} else if err != nil {
				t.Errorf("%s, %s: %v", tt.name, use, err)
			}
			if err != nil {
				continue
			}
			if got := l.Grapevine() == nil; got != tt.isOpen {
				t.Errorf("%s, %s: Grapevine() is nil: %t, want %t", tt.name, use, got, tt.isOpen)
			}
			if err := l.Shutdown(); err != nil {
				t.Error(err)
			}
		}
		if hasRunSetup == tt.isOpen {
			t.Errorf("%s: Setup has run: %t, want %t", tt.name, hasRunSetup, !tt.isOpen)
		}
	}
}

func TestBridgeWithoutKeyOnlyWithholdsItsNode(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbn", nil)
		for range 2 {
			if c.App(0).list.Grapevine() != nil {
				s.Error("Grapevine returns a node whose entries anyone can read")
			}
			s.RunFor(2 * time.Minute)
		}
		if n := strings.Count(c.App(0).logged(), "c.AllowPlaintext = true"); n != 1 || strings.Contains(c.App(1).logged(), "AllowPlaintext") {
			s.Errorf("want the remedy once, and only in the first log:\n%s\n%s", c.App(0).logged(), c.App(1).logged())
		}
		c.wantDelivered(5*time.Second, c.App(0).broadcast("from a bridge"), c.App(2).broadcast("from a native member"))
	})
}

// During the second stage of turning encryption on, a bridge in the first stage relays entries to anyone.
func TestEntriesDoNotLeakDuringStagedEncryption(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, "bbb", func(m *member) {
			if m.index > 0 {
				allowsPlaintext(m) // member 1 then relays as the previous release does, and member 2 is the stranger
			}
			if m.index < 2 {
				m.conf.SecretKey, m.conf.GossipVerifyIncoming, m.conf.GossipVerifyOutgoing = key(1), false, m.index == 0
			}
		})
		s.RunFor(time.Second)
		stranger := c.App(2).list.Grapevine()
		_, memberErr := c.App(0).list.Join([]string{address(1)})
		_, strangerErr := stranger.Join(s.Context(), address(1))
		if err := errors.Join(memberErr, strangerErr); err != nil {
			s.Fatal(err)
		}
		if node := c.App(0).list.Grapevine(); node != nil {
			if err := node.Put(s.Context(), "secret", []byte("value"), nil); err != nil {
				s.Fatal(err)
			}
		}
		s.RunFor(10 * time.Second)
		if _, err := stranger.GetInfo("secret"); !errors.Is(err, gossip.ErrNotFound) {
			s.Errorf("a node without the key reads the entry with the error %v, want %v", err, gossip.ErrNotFound)
		}
	})
}

// A member that requires the key links to a bridge in the first stage of turning encryption on, which must not relay its entries.
func TestOptionalKeyRelaysNoEntries(t *testing.T) {
	for _, stages := range []string{"nbb", "bbb"} {
		t.Run(stages, func(t *testing.T) {
			simulate(t, 1, func(s *gossiptest.Sim) {
				c := newCluster(s, stages, func(m *member) {
					if m.index == 2 {
						allowsPlaintext(m) // the stranger
						return
					}
					m.conf.SecretKey, m.conf.GossipVerifyIncoming, m.conf.GossipVerifyOutgoing = key(1), m.index == 0, m.index == 0
				})
				s.RunFor(time.Second)
				owner, stranger := c.App(0).node, c.App(2).list.Grapevine()
				if owner == nil {
					owner = c.App(0).list.Grapevine()
				}
				_, err := owner.Join(s.Context(), address(1))
				if err := errors.Join(err, owner.Put(s.Context(), "secret", []byte("value"), nil)); err != nil {
					s.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(s.Context(), 30*time.Second)
				defer cancel()
				_, _ = stranger.Join(ctx, address(1)) // only the entry matters
				s.RunFor(10 * time.Second)
				if _, err := stranger.GetInfo("secret"); !errors.Is(err, gossip.ErrNotFound) {
					s.Errorf("a node without the key reads the entry with the error %v, want %v", err, gossip.ErrNotFound)
				}
			})
		})
	}
}

// A logWatcher calls a function for each line of a log.
type logWatcher func(line string)

func (f logWatcher) Write(p []byte) (int, error) {
	f(string(p))
	return len(p), nil
}

// A node that listens only on loopback needs neither a key nor AllowPlaintext, so an open bridge must not relay its entries.
func TestOpenBridgeRefusesLocalNodes(t *testing.T) {
	native := func(cfg grapevine.Config) func(context.Context, *testing.T, string) error {
		return func(ctx context.Context, _ *testing.T, seed string) error {
			cfg.Cluster, cfg.Seeds, cfg.Logger = "memberlist", []string{seed}, slog.New(slog.DiscardHandler)
			node, err := grapevine.Start(ctx, cfg)
			if err != nil {
				return err
			}
			return node.Close()
		}
	}
	for kind, join := range map[string]func(ctx context.Context, t *testing.T, seed string) error{
		"loopback":  native(grapevine.Config{Listen: "127.0.0.1:0"}),
		"dial-only": native(grapevine.Config{DialOnly: true, Name: "local"}),
		"bridge": func(ctx context.Context, t *testing.T, seed string) error {
			l, err := memberlist.Create(loopback("local"))
			if err != nil {
				t.Fatal(err)
			}
			defer l.Shutdown()
			if _, err := l.Join([]string{seed}); err != nil {
				t.Fatalf("memberlist's Join: %v", err)
			}
			for range l.Grapevine().WatchMembers(ctx) {
				if len(l.Grapevine().Members()) > 1 {
					return nil
				}
			}
			return ctx.Err()
		},
	} {
		for _, allowPlaintext := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/AllowPlaintext=%t", kind, allowPlaintext), func(t *testing.T) {
				refused := errors.New("the bridge has logged the remedy")
				ctx, stop := context.WithTimeout(t.Context(), time.Minute)
				defer stop()
				ctx, cancel := context.WithCancelCause(ctx)
				defer cancel(nil)
				conf := loopback("open")
				conf.BindAddr, conf.AdvertiseAddr = "0.0.0.0", "127.0.0.1"
				conf.LogOutput = logWatcher(func(line string) {
					if strings.Contains(line, "c.AllowPlaintext = true") {
						cancel(refused)
					}
				})
				open, err := memberlist.CreateWithOptions(conf, &memberlist.Options{
					Configure: func(c *grapevine.Config) { c.AllowPlaintext = allowPlaintext },
				})
				if err != nil {
					t.Fatal(err)
				}
				defer open.Shutdown()
				err = join(ctx, t, open.LocalNode().Address())
				if (err == nil) != allowPlaintext || (context.Cause(ctx) == refused) == allowPlaintext {
					t.Errorf("joining: %v, with the cause %v; want a link: %t", err, context.Cause(ctx), allowPlaintext)
				}
			})
		}
	}
}

func TestAllowPlaintextDoesNotWeakenKey(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, "bb", func(m *member) {
			allowsPlaintext(m)
			if m.index == 0 {
				m.conf.SecretKey = key(1)
			}
		})
		s.RunFor(time.Second)
		ctx, cancel := context.WithTimeout(s.Context(), 30*time.Second)
		defer cancel()
		if _, err := c.App(1).list.Grapevine().Join(ctx, address(0)); err == nil {
			s.Error("a node without the key has joined")
		}
	})
}

// memberlist turns on encryption in three rolling restarts. Broadcasts must arrive throughout. The bridges must also stay linked,
// except that a link between one with the key and one without needs AllowPlaintext.
func TestStagedEncryption(t *testing.T) {
	for _, allowPlaintext := range []bool{false, true} {
		t.Run(fmt.Sprint("AllowPlaintext=", allowPlaintext), func(t *testing.T) {
			simulate(t, 1, func(s *gossiptest.Sim) {
				c := formCluster(s, "bbb", func(m *member) {
					if allowPlaintext {
						allowsPlaintext(m)
					}
					if run := m.host.Run(); run > 1 {
						m.conf.SecretKey, m.conf.GossipVerifyOutgoing, m.conf.GossipVerifyIncoming = key(1), run > 2, run > 3
					}
				})
				if !c.isVisible("no secret") {
					s.Fatal("the test cannot see plaintext")
				}
				for i := range 3 * c.Len() {
					c.Crash(i % c.Len())
					c.Start(i % c.Len())
					s.RunFor(10 * time.Second)
					if allowPlaintext || i >= c.Len()-1 {
						c.settle(time.Minute)
					}
					for _, m := range c.running() {
						c.wantDelivered(5*time.Second, m.broadcast(fmt.Sprint("step ", i, " from ", m.index)))
					}
				}
				if c.isVisible("top secret") {
					s.Error("a broadcast was sent in plaintext")
				}
			})
		})
	}
}

func TestRemovedKeyShutsMemberOut(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbb", func(m *member) { m.conf.SecretKey = key(1) })
		for i := range 2 {
			ring := c.App(i).conf.Keyring
			if err := errors.Join(ring.AddKey(key(2)), ring.UseKey(key(2)), ring.RemoveKey(key(1))); err != nil {
				s.Fatal(err)
			}
		}
		s.RunFor(time.Second)
		msg := c.App(0).broadcast("top secret")
		s.RunFor(30 * time.Second)
		if c.App(1).copies(msg) == 0 || c.App(2).copies(msg) != 0 {
			s.Errorf("the members with the new and the old key got %d and %d copies", c.App(1).copies(msg), c.App(2).copies(msg))
		}
		c.Crash(2)
		c.settle(time.Minute)
	})
}

func TestFirstKeyAfterStart(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bb", func(m *member) { m.conf.Keyring = new(memberlist.Keyring) })
		for _, m := range c.running() {
			if err := m.conf.Keyring.AddKey(key(1)); err != nil {
				s.Fatal(err)
			}
		}
		if c.isVisible("top secret") {
			s.Error("a broadcast was sent in plaintext")
		}
		s.RunFor(10 * time.Second)
		c.App(1).wantLogged("runs only memberlist")
		c.App(1).wantLogged("has received its first key")
		c.settle(time.Minute)
		if c.isVisible("another secret") {
			s.Error("the next node has sent a broadcast in plaintext")
		}
		if c.App(0).list.Grapevine() == nil {
			s.Error("Grapevine withholds the next node, although it has a key")
		}
	})
}
