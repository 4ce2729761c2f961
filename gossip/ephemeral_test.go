package gossip_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

const leaseTTL = 6 * time.Second

// A patternSim is a simulated cluster that has formed.
type patternSim struct {
	*gossiptest.Cluster[*gossip.Gossip]
	s *gossiptest.Sim
}

func newPatternSim(s *gossiptest.Sim, n int, configure func(*gossip.Config)) patternSim {
	c := nodetest.NewCluster(s, n, configure)
	s.RunFor(3 * time.Second)
	return patternSim{c, s}
}

func (p patternSim) must(err error) {
	p.s.Helper()
	if err != nil {
		p.s.Fatal(err)
	}
}

// lease writes an ephemeral entry under the key "svc:a" on host i.
func (p patternSim) lease(i int, value string) {
	p.s.Helper()
	p.must(p.App(i).Put(p.s.Context(), "svc:a", []byte(value), &gossip.WriteOptions{Ephemeral: true, TTL: leaseTTL}))
}

// expect waits for d and checks the value of "svc:a" on host i. The empty string stands for no entry.
func (p patternSim) expect(d time.Duration, i int, want string) {
	p.s.Helper()
	p.s.RunFor(d)
	if got, _ := p.App(i).GetInfo("svc:a"); string(got) != want {
		p.s.Fatalf("value on host %d = %q, want %q", i, got, want)
	}
}

var leaseStores = map[string]func(*gossip.Config){
	"no store":  func(cfg *gossip.Config) { cfg.Store = nil },
	"persisted": func(cfg *gossip.Config) { cfg.KeepInfos = []string{"svc:"} },
}

func TestEphemeral(t *testing.T) {
	const soon = 200 * time.Millisecond
	for name, then := range map[string]func(p patternSim){
		"outlives its TTL": func(p patternSim) {
			for range 40 {
				p.expect(leaseTTL/10, 0, "v")
				if info, _ := p.App(0).WaitFor(p.s.Context(), "svc:a", nil); info.Age > leaseTTL/3+soon {
					p.s.Fatalf("the entry is %v old, want a refresh every %v", info.Age, leaseTTL/3)
				}
			}
		},
		"stop": func(p patternSim) { p.must(p.Stop(1)); p.expect(soon, 0, "") },
		"stop after Set": func(p patternSim) {
			key := gossip.NewKey("svc:a", gossip.JSON[int](), &gossip.KeyOptions{Ephemeral: true})
			p.must(key.Put(t.Context(), p.App(1), 7, nodetest.NoWait))
			p.must(p.Stop(1))
			p.expect(soon, 0, "")
		},
		"stop and restart": func(p patternSim) { p.must(p.Stop(1)); p.Start(1); p.expect(time.Second, 1, "") },
		"leave": func(p patternSim) {
			_, err := p.App(1).Leave(p.s.Context())
			p.must(err)
			p.expect(soon, 0, "")
			p.expect(leaseTTL, 0, "")
		},
		"crash":         func(p patternSim) { p.Crash(1); p.expect(leaseTTL/2, 0, "v"); p.expect(leaseTTL/2, 0, "") },
		"quick restart": func(p patternSim) { p.Crash(1); p.Start(1); p.expect(leaseTTL, 0, ""); p.expect(0, 1, "") },
		"quick restart with a new value": func(p patternSim) {
			p.Crash(1)
			p.Start(1)
			p.lease(1, "w")
			p.expect(3*leaseTTL, 0, "w")
		},
		"long partition": func(p patternSim) {
			heal := p.s.Rule(func(k *gossiptest.Packet) gossiptest.Verdict {
				return gossiptest.Verdict{Drop: k.From == 1 || k.To == 1}
			})
			p.expect(3*leaseTTL, 0, "")
			p.expect(0, 1, "v")
			heal()
			p.expect(30*time.Second, 0, "v")
		},
		"deleted by its owner": func(p patternSim) {
			p.must(p.App(1).Delete(t.Context(), "svc:a", nodetest.NoWait))
			p.expect(leaseTTL, 0, "")
		},
		"made permanent": func(p patternSim) {
			p.must(p.App(1).AddInfo("svc:a", []byte("w"), 0))
			p.expect(leaseTTL, 0, "w")
			p.must(p.Stop(1))
			p.expect(soon, 0, "w")
		},
		"deleted by another node": func(p patternSim) {
			p.must(p.App(0).Delete(t.Context(), "svc:a", nodetest.NoWait))
			p.expect(soon, 0, "")
			p.expect(time.Second-soon, 0, "v")
		},
		"overwritten by another node": func(p patternSim) {
			p.must(p.App(0).AddInfo("svc:a", []byte("w"), 0))
			p.expect(leaseTTL/3, 0, "v")
		},
		"taken over": func(p patternSim) {
			p.lease(2, "w")
			p.expect(soon, 1, "w")
			p.must(p.Stop(1))
			p.expect(soon, 0, "w")
		},
	} {
		for store, configure := range leaseStores {
			t.Run(name+"/"+store, func(t *testing.T) {
				gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
					p := newPatternSim(s, 3, configure)
					p.lease(1, "v")
					p.expect(soon, 0, "v")
					then(p)
				})
			})
		}
	}
}

func TestEphemeralAtByteLimit(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		p := newPatternSim(s, 2, func(cfg *gossip.Config) { cfg.Limits.Bytes = 4 << 20 })
		p.lease(1, "v")
		g, n := p.App(1), 0
		for size := 1 << 18; size > 0; size /= 2 {
			for ; g.Put(s.Context(), fmt.Sprint("f", n), make([]byte, size), nil) == nil; n++ {
			}
		}
		err := g.Put(s.Context(), "svc:a", make([]byte, 600<<10), &gossip.WriteOptions{Ephemeral: true})
		if !errors.Is(err, gossip.ErrLimit) {
			s.Fatalf("Put() of a value that exceeds the reserve = %v, want ErrLimit", err)
		}
		p.expect(3*leaseTTL, 0, "v")
		p.must(p.Stop(1))
		p.expect(time.Second, 0, "")
	})
}

func TestEphemeralOptions(t *testing.T) {
	g := gossiptest.NewNode(t, nil).Gossip
	for _, opts := range []gossip.WriteOptions{{TTL: 30}, {TTL: -1}, {Version: time.Now()}} {
		opts.Ephemeral = true
		if err := g.Put(t.Context(), "k", nil, &opts); !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("Put(%+v) = %v, want ErrConfig", opts, err)
		}
	}
	key := gossip.NewKey("svc", gossip.JSON[int](), &gossip.KeyOptions{Ephemeral: true})
	view, _ := key.View(g, nil)
	if err := errors.Join(key.For("set").Put(t.Context(), g, 1, nodetest.NoWait),
		key.SetAll(t.Context(), g, maps.All(map[string]gossip.KeyInfo[int]{"all": {}})),
		view.Update(t.Context(), "update", func(int, bool) (int, error) { return 1, nil })); err != nil {
		t.Fatal(err)
	}
	for suffix, info := range key.ReadFamily(g) {
		if info.TTL != 30*time.Second {
			t.Errorf("TTL of %q = %v, want the default of 30s", suffix, info.TTL)
		}
	}
}

// After chaos, every node must hold exactly the entries of the processes that are still running.
func TestEphemeralChaos(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates minutes of cluster time")
	}
	key := gossip.NewKey("svc", gossip.JSON[int](), &gossip.KeyOptions{Ephemeral: true, SkipUnchanged: true, TTL: leaseTTL})
	for store, configure := range leaseStores {
		t.Run(store, func(t *testing.T) {
			gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
				p := newPatternSim(s, 4, configure)
				s.Chaos(fault.Chaos{From: s.Now(), Max: 2 * leaseTTL, Count: 10, Kinds: append(fault.DefaultKinds(), fault.Wipe)})
				owns := make(map[*gossip.Gossip]map[string]int)
				for range 100 {
					s.RunFor(250 * time.Millisecond)
					i, j := s.Rand().IntN(p.Len()), s.Rand().IntN(p.Len())
					if !p.Up(i) {
						continue
					}
					g, suffix := p.App(i), fmt.Sprint(j, "-", s.Rand().IntN(2))
					if owns[g] == nil {
						owns[g] = make(map[string]int)
					}
					if s.Rand().IntN(4) == 0 { // the key may be this node's or another's
						p.must(key.For(suffix).Remove(t.Context(), g, nodetest.NoWait))
						delete(owns[g], suffix)
						continue
					}
					suffix = fmt.Sprint(i, suffix[1:])
					owns[g][suffix] = s.Rand().IntN(2)
					p.must(key.For(suffix).Put(t.Context(), g, owns[g][suffix], nodetest.NoWait))
				}
				s.RunFor(40 * time.Second)
				want := make(map[string]int)
				for i := range p.Len() {
					maps.Copy(want, owns[p.App(i)])
				}
				for i := range p.Len() {
					got := make(map[string]int)
					for suffix, info := range key.ReadFamily(p.App(i)) {
						got[suffix] = info.Value
					}
					if !maps.Equal(got, want) {
						s.Errorf("host %d has %v, want %v", i, got, want)
					}
				}
			})
		})
	}
}

func TestRestorationAtALimit(t *testing.T) {
	for _, fillsReserve := range []bool{false, true} {
		t.Run(fmt.Sprint("full reserve=", fillsReserve), func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				var logged nodetest.Log
				p := newPatternSim(s, 2, func(cfg *gossip.Config) {
					cfg.Limits.WriterBytes, cfg.Logger = 10_000, logged.Logger(slog.LevelDebug)
				})
				g, value := p.App(0), strings.Repeat("x", 100)
				p.must(g.Put(s.Context(), "svc:a", []byte(value), &gossip.WriteOptions{Ephemeral: true}))
				p.expect(300*time.Millisecond, 1, value)
				p.must(p.App(1).Delete(t.Context(), "svc:a", nodetest.NoWait))
				p.expect(300*time.Millisecond, 0, "") // a restoration waits for a second after the first write
				fill := &gossip.WriteOptions{Ephemeral: fillsReserve}
				for i := 0; g.Put(s.Context(), fmt.Sprint("fill:", i), nil, fill) == nil; i++ {
				}
				if !fillsReserve {
					p.expect(time.Second, 1, value)
					return
				}
				p.expect(4*time.Second, 1, "")
				for key := range g.Infos("fill:") {
					p.must(g.Delete(t.Context(), key, nodetest.NoWait))
				}
				p.expect(time.Second, 1, value) // long before the next regular refresh
				if n := strings.Count(logged.String(), "local write refused"); n != 1 {
					s.Errorf("the refusal was logged %d times, want once", n)
				}
			})
		})
	}
}

// TestEphemeralIsReclaimedFromDepartingWriter checks that the owner does not wait for its next refresh if the member that has
// overwritten its key begins to drain.
func TestEphemeralIsReclaimedFromDepartingWriter(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		p := newPatternSim(s, 2, nil)
		p.must(p.App(0).Put(s.Context(), "svc:a", []byte("owner"), &gossip.WriteOptions{Ephemeral: true, TTL: time.Hour}))
		p.expect(time.Second, 1, "owner")
		p.must(p.App(1).Put(s.Context(), "svc:a", []byte("rival"), nil))
		p.expect(3*time.Second, 0, "rival")
		p.must(p.App(1).SetDraining(true))
		p.expect(2*time.Second, 1, "owner")
	})
}
