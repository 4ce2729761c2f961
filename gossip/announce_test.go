package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	roundTrips = 200 * time.Millisecond // enough for a write to cross the cluster and be answered
	detection  = 15 * time.Second       // enough for a cluster of three to declare a member failed, or to heal
)

// announce announces the key "svc:a" on host i.
func (p patternSim) announce(i int, value string) (withdraw func()) {
	p.s.Helper()
	withdraw, err := p.App(i).Announce(p.s.Context(), "svc:a", []byte(value))
	p.must(err)
	return withdraw
}

// expectAll is like expect, for every running host.
func (p patternSim) expectAll(d time.Duration, want string) {
	p.s.Helper()
	p.s.RunFor(d)
	for i := range p.Len() {
		if p.Up(i) {
			p.expect(0, i, want)
		}
	}
}

// expectNoGap waits for d, and checks that host 0 has the key "svc:a" all the time.
func (p patternSim) expectNoGap(d time.Duration) {
	p.s.Helper()
	for range d / (10 * time.Millisecond) {
		p.s.RunFor(10 * time.Millisecond)
		if nodetest.CountInfos(p.App(0), "svc:") == 0 {
			p.s.Fatal("the key is absent, although an announcement is open")
		}
	}
}

// record collects the events of "svc:a" on host i. The function that it returns checks those since its last call.
func (p patternSim) record(i int) (check func(want ...string)) {
	events, err := p.App(i).Watch(p.s.Context(), "svc:", &gossip.WatchOptions{Prefix: true, Every: true})
	p.must(err)
	got := make(chan string, 100)
	go func() {
		for e := range events {
			if !e.Replay {
				got <- strings.TrimSpace(fmt.Sprintf("%v %s", e.Kind, e.Info.Value))
			}
		}
	}()
	p.s.RunFor(roundTrips)
	return func(want ...string) {
		p.s.Helper()
		p.s.RunFor(roundTrips)
		var all []string
		for len(got) > 0 {
			all = append(all, <-got)
		}
		if !slices.Equal(all, want) {
			p.s.Fatalf("events on host %d = %q, want %q", i, all, want)
		}
	}
}

// TestAnnounce begins each case with the announcement "v" on host 1.
func TestAnnounce(t *testing.T) {
	for name, then := range map[string]func(p patternSim, withdraw func()){
		"withdrawn": func(p patternSim, withdraw func()) {
			events := p.record(0)
			withdraw()
			p.expect(0, 1, "")
			events("deleted")
			p.announce(1, "w")
			withdraw() // a second call must not end the new announcement
			p.expectAll(roundTrips, "w")
		},
		"stop": func(p patternSim, withdraw func()) {
			events := p.record(0)
			p.must(p.Stop(1))
			events("deleted")
			withdraw()
		},
		"crash": func(p patternSim, _ func()) {
			events := p.record(0)
			view, err := gossip.NewKey("svc", gossip.Codec[string]{
				Encode: func(s string) ([]byte, error) { return []byte(s), nil },
				Decode: func(b []byte) (string, error) { return string(b), nil }}, nil).View(p.App(0), nil)
			p.must(err)
			p.Crash(1)
			p.expectAll(detection, "")
			events("expired")
			if _, ok := view.Get("a"); ok || nodetest.CountInfos(p.App(0), "svc:") > 0 {
				p.s.Error("a view or Infos shows the entry of a failed node")
			}
			p.must(p.Stop(2))
			p.Start(2)
			p.expectAll(detection, "")
			p.Start(1)
			p.expectAll(detection, "")
			events()
		},
		"quick restart": func(p patternSim, _ func()) { p.Crash(1); p.Start(1); p.expectAll(2*time.Second, "") },
		"all nodes crash": func(p patternSim, _ func()) {
			p.s.RunFor(2 * time.Second) // the stores now have the entry, if they keep it
			for i := range 3 {
				p.Crash(i)
			}
			for i := range 3 {
				p.Start(i)
				p.expect(roundTrips, i, "")
			}
			p.expectAll(time.Minute, "")
		},
		"partition": func(p patternSim, _ func()) {
			events := p.record(0)
			p.Partition(1)
			p.expect(detection, 0, "")
			p.expect(0, 1, "v")
			events("expired")
			p.Heal()
			p.expectAll(time.Minute, "v")
			events("added v")
		},
		"withdrawn in a partition": func(p patternSim, withdraw func()) {
			p.Partition(1)
			p.expect(detection, 0, "")
			withdraw()
			p.Heal()
			p.expectAll(time.Minute, "")
		},
		"moves": func(p patternSim, withdraw func()) {
			events := p.record(0)
			p.announce(2, "w")
			p.expectAll(time.Minute, "w")
			withdraw()
			events("updated w")
		},
		"withdrawal crosses a later announcement": func(p patternSim, withdraw func()) {
			events := p.record(2)
			p.Partition(1)
			p.announce(2, "w")
			p.s.RunFor(roundTrips)
			withdraw()
			p.Heal()
			p.expectAll(detection, "w")
			events("updated w")
		},
		"moves during a partition": func(p patternSim, _ func()) {
			p.Partition(1)
			p.announce(2, "w")
			p.expect(detection, 1, "v")
			events := p.record(0)
			p.Heal()
			p.expectAll(time.Minute, "w")
			events()
		},
		"moves before a partition": func(p patternSim, _ func()) {
			p.announce(2, "w")
			p.expectAll(roundTrips, "w")
			p.Partition(1)
			p.expect(detection, 1, "v")
			p.Heal()
			p.expectAll(time.Minute, "w")
		},
		"moves to a node whose clock is behind": func(p patternSim, withdraw func()) {
			p.s.Faults(fault.Fault{Kind: fault.Clock, At: p.s.Now(), For: time.Hour, Nodes: []int{1}, Amount: 3600})
			p.s.RunFor(time.Millisecond)
			p.announce(1, "ahead")
			p.expectAll(roundTrips, "ahead")
			p.announce(2, "w")
			p.expectAll(roundTrips, "w")
			p.Partition(1)
			p.expect(detection, 1, "ahead")
			p.Heal()
			p.expectAll(time.Minute, "w")
		},
		"reconnects to the same node": func(p patternSim, withdraw func()) {
			events := p.record(0)
			p.announce(1, "w")
			withdraw()
			events("updated w")
		},
		"later announcements end first": func(p patternSim, withdraw func()) {
			var later []func()
			for i, host := range []int{2, 0, 1, 0} {
				later = append(later, p.announce(host, fmt.Sprint(i)))
				p.expectAll(roundTrips, fmt.Sprint(i))
			}
			for i, want := range slices.Backward([]string{"v", "0", "1", "2"}) {
				later[i]()
				p.expectNoGap(3 * time.Second)
				p.expectAll(0, want)
			}
			withdraw()
			p.expectAll(2*time.Second+roundTrips, "")
		},
		"quick visits to another node": func(p patternSim, _ func()) {
			for range 20 {
				p.announce(2, "w")()
				p.expectNoGap(100 * time.Millisecond)
			}
			p.expectAll(3*time.Second, "v")
		},
		"the later node restarts": func(p patternSim, _ func()) {
			p.announce(2, "w")
			p.expectAll(roundTrips, "w")
			p.Crash(2)
			p.Start(2)
			p.expectAll(time.Second, "v")
		},
		"the later node crashes": func(p patternSim, _ func()) {
			p.announce(2, "w")
			p.expectAll(roundTrips, "w")
			p.Crash(2)
			p.expectAll(detection, "v")
		},
		"deleted by its node": func(p patternSim, withdraw func()) {
			p.must(p.App(1).Delete(p.s.Context(), "svc:a", nil))
			p.expectAll(3*time.Second, "")
			p.announce(1, "w")
			withdraw()
			p.expectAll(roundTrips, "w")
		},
		"released": func(p patternSim, _ func()) {
			p.must(p.App(1).Release(p.s.Context(), "svc:a"))
			p.expectAll(3*time.Second, "")
		},
		"made permanent": func(p patternSim, withdraw func()) {
			p.must(p.App(1).Put(p.s.Context(), "svc:a", []byte("w"), nil))
			withdraw()
			p.expectAll(roundTrips, "w")
			p.Crash(1)
			p.expectAll(detection, "w")
		},
		"versioned write without effect": func(p patternSim, withdraw func()) {
			p.must(p.App(1).Put(p.s.Context(), "svc:a", []byte("w"), &gossip.WriteOptions{Version: time.Unix(1, 0)}))
			withdraw()
			p.expectAll(roundTrips, "")
		},
		"replaces an ephemeral entry": func(p patternSim, _ func()) {
			p.lease(1, "w")
			p.announce(1, "x")()
			p.expectAll(2*leaseTTL, "")
		},
		"deleted by another node": func(p patternSim, _ func()) {
			events := p.record(2)
			p.must(p.App(0).Delete(p.s.Context(), "svc:a", nil))
			p.expectAll(roundTrips, "v")
			p.must(p.App(0).Delete(p.s.Context(), "svc:a", nil))
			p.expectAll(roundTrips, "") // restorations are a second apart
			p.expectAll(time.Second, "v")
			events("deleted", "added v", "deleted", "added v")
		},
		"overwritten by another node": func(p patternSim, _ func()) {
			p.must(p.App(0).Put(p.s.Context(), "svc:a", []byte("w"), &gossip.WriteOptions{TTL: time.Minute}))
			p.expectAll(time.Minute-roundTrips, "w")
			p.expectAll(2*roundTrips, "v")
		},
	} {
		for store, configure := range leaseStores {
			t.Run(name+"/"+store, func(t *testing.T) {
				gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
					p := newPatternSim(s, 3, configure)
					withdraw := p.announce(1, "v")
					p.expect(0, 1, "v")
					p.expectAll(roundTrips, "v")
					then(p, withdraw)
				})
			})
		}
	}
}

func TestAnnounceOverHours(t *testing.T) {
	shortrun.Skip(t, "simulates hours")
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfgA, cfgB := nodetest.ConfigWithResolver(net, 1), nodetest.ConfigWithResolver(net, 2)
		a, b := nodetest.Start(t, cfgA), nodetest.Start(t, cfgB)
		_, err := a.Announce(t.Context(), "user", []byte("a"))
		nodetest.Must(t, err)
		for range 100 {
			nodetest.Pass(time.Minute)
			nodetest.WantInfo(t, b, "user", "a")
		}

		// The entry really expires on b, while a refreshes it. The refreshes must not beat a later announcement.
		net.Partition([]transport.Addr{cfgA.Transport.Addr()}, []transport.Addr{cfgB.Transport.Addr()})
		nodetest.Pass(61 * time.Minute)
		withdraw, err := b.Announce(t.Context(), "user", []byte("b"))
		nodetest.Must(t, err)
		nodetest.Pass(25 * time.Minute)
		events, err := b.Watch(t.Context(), "user", nil)
		nodetest.Must(t, err)
		var changes atomic.Int64
		go func() {
			for range events {
				changes.Add(1)
			}
		}()
		net.Heal()
		nodetest.Pass(2 * time.Minute)
		nodetest.WantInfo(t, a, "user", "b")
		if n := changes.Load(); n != 1 {
			t.Errorf("b got %d events, want only the replay", n)
		}
		withdraw()
		nodetest.Pass(time.Second)
		nodetest.WantInfo(t, b, "user", "a")
	})
}

func TestAnnounceErrors(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := nodetest.Config(net, 1)
		cfg.Limits.Bytes, cfg.Limits.Value = 1<<20, 1<<10
		g := nodetest.New(t, cfg)
		check := func(ctx context.Context, key string, size int, want error) {
			t.Helper()
			withdraw, err := g.Announce(ctx, key, make([]byte, size))
			if !errors.Is(err, want) {
				t.Errorf("Announce(%q, %d bytes) = %v, want %v", key, size, err, want)
			}
			withdraw()
		}

		// The write of a call that has given up is still queued, and must not leave an announcement that nobody can end.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		check(ctx, "abandoned", 1, context.DeadlineExceeded)
		stop := g.Start(t.Context())
		nodetest.Pass(time.Second)
		if _, err := g.GetInfo("abandoned"); !errors.Is(err, gossip.ErrNotFound) {
			t.Errorf("GetInfo after a failed Announce = %v, want ErrNotFound", err)
		}

		check(t.Context(), "", 1, gossip.ErrBadKey)
		check(t.Context(), gossip.KeySentinel, 1, gossip.ErrBadKey)
		check(t.Context(), "large", 2<<10, gossip.ErrTooLarge)
		for i := 0; g.Put(t.Context(), fmt.Sprint("bulk:", i), make([]byte, 1<<10), nil) == nil; i++ {
		}
		check(t.Context(), "user:beyond the limit", 1<<10, gossip.ErrLimit)
		nodetest.Must(t, stop())
		check(t.Context(), "late", 1, gossip.ErrStopped)
	})
}

// TestAnnouncedUsersCostLittle measures a whole refresh period, because a shorter window could miss every refresh.
func TestAnnouncedUsersCostLittle(t *testing.T) {
	const period, budget = 30 * time.Minute, 10_000.0 / 50_000 // bytes per second and user, in the whole cluster
	users := 6000
	if os.Getenv("GRAPEVINE_FULL") != "" {
		users = 50_000
	}
	shortrun.Skip(t, "simulates an hour and a half")
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(3) {
			nodes = append(nodes, nodetest.Start(t, nodetest.ConfigWithResolver(net, id+1)))
		}
		traffic := func() (perSecond float64) {
			sent := func() (n uint64) {
				for _, g := range nodes {
					n += g.Stats().BytesSent
				}
				return n
			}
			before := sent()
			nodetest.Pass(period)
			return float64(sent()-before) / period.Seconds()
		}
		nodetest.Pass(time.Minute)
		var withdrawals []func()
		for i := range users {
			withdraw, err := nodes[i%3].Announce(t.Context(), fmt.Sprintf("online:user-%08d", i), []byte("web-5d8f7c9b4-x2k9p"))
			nodetest.Must(t, err)
			withdrawals = append(withdrawals, withdraw)
			nodetest.Pass(time.Millisecond) // so that each refresh needs its own frame
		}
		nodetest.Pass(time.Minute)
		got := traffic()
		t.Logf("%d idle users on three nodes: %.0f B/s", users, got)
		if got > budget*float64(users) {
			t.Errorf("idle traffic = %.0f B/s, want at most %.0f", got, budget*float64(users))
		}
		if n := nodetest.CountInfos(nodes[0], "online:"); n != users {
			t.Errorf("%d users are online, want %d", n, users)
		}

		for _, withdraw := range withdrawals {
			withdraw()
		}
		nodetest.Pass(2*period + time.Minute)
		if n := nodes[0].Status().Deletions; n > 0 {
			t.Errorf("%d tombstones an hour after the last withdrawal, want 0", n)
		}
	})
}

func TestContestedEphemeralKeyIsLogged(t *testing.T) {
	const text = "another node writes an ephemeral key of this node"
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := nodetest.ConfigWithResolver(net, 1)
		log := nodetest.RecordLog(&cfg)
		a, b := nodetest.Start(t, cfg), nodetest.Start(t, nodetest.ConfigWithResolver(net, 2))
		put := func(g *gossip.Gossip, prefix string, keys int) {
			for i := range keys {
				nodetest.Must(t, g.Put(t.Context(), fmt.Sprint(prefix, i), nil, &gossip.WriteOptions{Ephemeral: true}))
			}
			nodetest.Pass(15 * time.Second)
		}
		put(a, "user:", 999)
		put(b, "other:", 1)
		if n := log.Count(text) + log.Count("many ephemeral entries"); n > 0 {
			t.Fatalf("log of a node whose keys are its own:\n%s", log)
		}
		put(b, "user:", 100)
		if n := log.Count(text); n < 1 || n > 4 {
			t.Errorf("100 contested keys were logged %d times, want 1 to 4:\n%s", n, log)
		}
		put(a, "more:", 10)
		if n := len(log.Records("node refreshes many ephemeral entries; Announce needs far less traffic", slog.LevelInfo)); n != 1 {
			t.Errorf("1,009 ephemeral entries were logged %d times, want once", n)
		}
	})
}
