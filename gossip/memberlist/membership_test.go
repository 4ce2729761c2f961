package memberlist_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/memberlist"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// Under partitions and crashes, members of two adjacent stages must converge on the right member list. Each boot picks
// one of the two stages, so a crash can be an upgrade or a rollback.
func TestChaos(t *testing.T) {
	for _, stages := range []string{"lb", "bn"} {
		t.Run(stages, func(t *testing.T) {
			simulate(t, 5, func(s *gossiptest.Sim) {
				hasKey := s.Rand().IntN(2) == 0
				var c *cluster
				c = formCluster(s, strings.Repeat(stages, 3), func(m *member) {
					if c != nil {
						c.stages[m.index] = stages[m.host.Rand().IntN(2)]
					}
					if hasKey {
						m.conf.SecretKey = key(1)
					}
					// memberlist does not heal by itself, so its users do this. Nor can a new process show that it has been a member.
					if stages == "lb" || m.host.Run() > 1 {
						m.rejoin = time.Minute
					}
				})
				s.Chaos(fault.Chaos{
					Kinds: []fault.Kind{fault.Partition, fault.Crash, fault.Silence}, Within: 90 * time.Second, Max: time.Minute,
				})
				s.Quiet()
				s.RunFor(5 * time.Second)
				c.settle(3 * time.Minute)
				c.Crash(s.Rand().IntN(c.Len()))
				c.settle(time.Minute)
			})
		})
	}
}

// A member that crashes and is back within a second, in the next or the previous stage, must never be reported as failed.
func TestRestartsThroughAllStages(t *testing.T) {
	simulate(t, 3, func(s *gossiptest.Sim) {
		c := formCluster(s, "llll", func(m *member) { m.conf.Label, m.conf.SecretKey = "shop", key(1) })
		for _, stage := range []byte{bridge, native, bridge, legacy} {
			for i := range c.Len() {
				c.Crash(i)
				s.RunFor(500 * time.Millisecond)
				c.stages[i] = stage
				c.Start(i)
				s.RunFor(time.Duration(1+s.Rand().IntN(10)) * time.Second)
				c.settle(time.Minute)
				for _, m := range c.running() {
					if left := m.departures(); len(left) > 0 {
						s.Fatalf("in the cluster %s, %s has reported %q as failed:\n%s", c.stages, m.conf.Name, left, m.logged())
					}
				}
			}
		}
	})
}

func TestMetadataCrossesStages(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbn", nil)
		b, n := c.App(0), c.App(2)
		for _, m := range []*member{b, n} {
			m.mu.Lock()
			m.meta = "changed"
			m.mu.Unlock()
		}
		if err := errors.Join(b.list.UpdateNode(time.Minute), n.node.SetMeta([]byte("changed"))); err != nil {
			s.Fatal(err)
		}
		c.settle(time.Minute)

		if err := n.node.SetMeta(make([]byte, memberlist.MetaMaxSize+1)); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)
		b.wantLogged("its metadata has 513 bytes")
		if err := b.checkMembers(map[string]string{"n0": "changed", "n1": "run 1", "n2": "changed"}); err != nil {
			s.Error(err)
		}
	})
}

func TestBridgesFindEachOtherThroughLegacySeed(t *testing.T) {
	simulate(t, 3, func(s *gossiptest.Sim) {
		c := formCluster(s, "llllbbbb", func(m *member) { m.seeds = []string{address(0)} })
		s.RunFor(time.Duration(size(10, 1)) * time.Minute)
		if log := c.App(1).logged(); strings.Count(log, "[ERR]") > 12 {
			s.Errorf("the bridges have caused more than 12 errors on a legacy member:\n%s", log)
		}
	})
}

func TestJoinThroughNativeMember(t *testing.T) {
	for _, secret := range [][]byte{nil, key(1)} {
		simulate(t, 3, func(s *gossiptest.Sim) {
			c := newCluster(s, "nbb", func(m *member) { m.conf.SecretKey = secret })
			for i := 1; i < c.Len(); i++ {
				m := c.App(i)
				if n, err := m.list.Join([]string{address(0)}); n != 1 || err != nil || m.list.NumMembers() != i+1 {
					s.Fatalf("Join = %d, %v with the members %v; want 1, nil with %d members", n, err, m.list.Members(), i+1)
				}
				if i == 2 && locked(m, func() int { return m.states }) == 0 {
					s.Error("Join has returned without the state of the other bridge")
				}
				s.RunFor(time.Second)
			}
			c.settle(time.Minute)
		})
	}
}

func TestBridgesHealAfterLongPartition(t *testing.T) {
	simulate(t, 2, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbbb", nil)
		c.Partition(0, 1)
		s.RunFor(3 * time.Minute)
		if n := c.App(0).list.NumMembers(); n != 2 {
			s.Fatalf("NumMembers() = %d during the partition, want 2", n)
		}
		c.Heal()
		c.settle(time.Minute)
	})
}

// Two clusters without a label must not merge when a member of one gets the address of a failed member of the other.
func TestReusedAddress(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbb", func(m *member) {
			allowsPlaintext(m)
			if m.host.Run() > 1 {
				m.conf.Name, m.seeds = "stranger", nil
			}
		})
		c.Crash(2)
		s.RunFor(time.Minute)
		c.Start(2)
		s.RunFor(2 * time.Minute)
		if l := c.App(2).list; l.NumMembers() != 1 || len(l.Grapevine().Members()) != 1 {
			s.Errorf("the stranger has the members %v and %v, want only itself", l.Members(), l.Grapevine().Members())
		}
	})
}

// A veto is a MergeDelegate and AliveDelegate that refuses the member with its name.
type veto string

func (v veto) NotifyAlive(n *memberlist.Node) error { return v.NotifyMerge([]*memberlist.Node{n}) }

func (v veto) NotifyMerge(all []*memberlist.Node) error {
	if slices.ContainsFunc(all, func(n *memberlist.Node) bool { return n.Name == string(v) }) {
		return errors.New("vetoed")
	}
	return nil
}

func TestRefusedJoins(t *testing.T) {
	other := func(m *member) veto { return veto(fmt.Sprint("n", 1-m.index)) }
	for _, tt := range []struct {
		name, seedStages string
		configure        func(*member)
	}{
		{"label", "lbn", func(m *member) { m.conf.Label = m.conf.Name }},
		{"key", "lbn", func(m *member) { m.conf.SecretKey = key(byte(1 + m.index)) }},
		{"merge", "lb", func(m *member) { m.conf.Merge = other(m) }},
		{"network", "n", func(m *member) { m.conf.CIDRsAllowed, _ = memberlist.ParseCIDRs([]string{"10.0.0.0/32"}) }},
	} {
		for _, stage := range tt.seedStages {
			t.Run(tt.name+"/"+string(stage), func(t *testing.T) {
				simulate(t, 1, func(s *gossiptest.Sim) {
					l := newCluster(s, "b"+string(stage), func(m *member) {
						allowsPlaintext(m)
						tt.configure(m)
					}).App(0).list
					if n, err := l.Join([]string{address(1)}); n != 0 || err == nil {
						s.Errorf("Join = %d, %v; want an error", n, err)
					}
					s.RunFor(10 * time.Second)
					if l.NumMembers() != 1 || len(l.Grapevine().Members()) != 1 {
						s.Errorf("the members are %v and %v, want one", l.Members(), l.Grapevine().Members())
					}
				})
			})
		}
	}
}

// A member that the application refuses must stay invisible to it.
func TestAliveDelegateRefusesNativeMember(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, "bn", func(m *member) { m.conf.Alive, m.seeds = veto("n1"), []string{address(0)} })
		s.RunFor(5 * time.Second)
		c.App(0).wantLogged("vetoed")
		if err := c.App(0).checkMembers(map[string]string{"n0": "run 1"}); err != nil {
			s.Error(err)
		}
	})
}

// If only some members refuse a member, the others let it into Grapevine. The former must then not publish.
func TestRefusalByOneMember(t *testing.T) {
	for _, tt := range []struct{ stages, meta string }{{"bbb", ""}, {"bbn", ""}, {"bbn", strings.Repeat("x", memberlist.MetaMaxSize+1)}} {
		simulate(t, 1, func(s *gossiptest.Sim) {
			alive := &temporaryVeto{veto: "n2"}
			c := newCluster(s, tt.stages, func(m *member) {
				neverRebroadcasts(m)
				if m.index == 0 {
					m.conf.Alive = alive
				} else if m.index == 2 {
					m.meta = tt.meta
					allowsPlaintext(m)
				}
				m.seeds, m.rejoin = []string{address(1)}, 10*time.Second // the seed may boot last
			})
			s.RunFor(time.Minute)
			refused := c.App(2).node
			if refused == nil {
				refused = c.App(2).list.Grapevine()
			}
			if n := len(refused.Members()); n != 3 {
				s.Fatalf("Grapevine has %d members, want 3; the log of the first:\n%s", n, c.App(0).logged())
			}
			msg := c.App(0).broadcast("not for n2")
			s.RunFor(10 * time.Second)
			if c.App(1).copies(msg) == 0 {
				s.Error("the broadcast has not arrived")
			}
			for key, info := range refused.Infos("") {
				if strings.Contains(string(info.Value), msg) {
					s.Errorf("the refused member holds the broadcast under %q", key)
				}
			}
			alive.isLifted.Store(true)
			if tt.meta == "" {
				c.settle(5 * time.Minute)
			}
		})
	}
}

type temporaryVeto struct {
	veto
	isLifted atomic.Bool
}

func (v *temporaryVeto) NotifyAlive(n *memberlist.Node) error {
	if v.isLifted.Load() {
		return nil
	}
	return v.veto.NotifyAlive(n)
}

// The last bridge has no member on memberlist that could bring its new node back.
func TestReplacedNodeFindsNativeMembers(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, "bnn", func(m *member) {
			allowsPlaintext(m)
			m.seeds = []string{address(1)}
		})
		s.RunFor(time.Second)
		if _, err := c.App(0).list.Join([]string{address(1)}); err != nil {
			s.Fatal(err)
		}
		c.settle(time.Minute)
		id := c.App(0).list.Grapevine().GetNodeID()
		err := c.App(1).node.Bar(id, "as a test")
		s.RunFor(10 * time.Second)
		if err := errors.Join(err, c.App(1).node.Unbar(id)); err != nil {
			s.Fatal(err)
		}
		c.App(0).wantLogged("tries again")
		c.settle(5 * time.Minute)
	})
}

// Native members that have already formed a cluster merge it with that of a seed that starts later.
func TestNativeMembersFindLateSeed(t *testing.T) {
	simulate(t, 2, func(s *gossiptest.Sim) {
		c := newCluster(s, "nnbb", func(m *member) { m.seeds = []string{address(m.index / 2 * 2), address(2), address(3)} })
		c.Partition(0, 1)
		s.RunFor(20 * time.Second)
		c.Heal()
		c.settle(3 * time.Minute)
	})
}

func TestJoinThroughTheNode(t *testing.T) {
	for _, stages := range []string{"bn", "bb"} {
		simulate(t, 1, func(s *gossiptest.Sim) {
			c := newCluster(s, stages, allowsPlaintext)
			s.RunFor(time.Second)
			if _, err := c.App(0).list.Grapevine().Join(s.Context(), address(1)); err != nil {
				s.Fatal(err)
			}
			c.settle(10 * time.Second)
		})
	}
}

// A native seed without a free slot redirects a bridge to other bridges, which do not know it yet.
func TestJoinThroughBusyNativeMember(t *testing.T) {
	simulate(t, 2, func(s *gossiptest.Sim) {
		c := newCluster(s, "n"+strings.Repeat("b", 5), func(m *member) { m.maxPeers = 2 })
		for i := 1; i < c.Len(); i++ {
			begin := s.Now()
			if _, err := c.App(i).list.Join([]string{address(0)}); err != nil || s.Now()-begin > time.Second {
				s.Fatalf("Join has returned %v after %v of virtual time, want nil within 1s", err, s.Now()-begin)
			}
			s.RunFor(time.Second)
		}
		if c.App(0).node.Stats().Redirected == 0 {
			s.Error("the seed has redirected nobody")
		}
		c.settle(time.Minute)
	})
}

// memberlist has no API for this, but sends the field, and programs rely on that.
func TestMetadataAssignedToLocalNode(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, "bn", func(m *member) {
			if m.index == 1 {
				m.seeds = []string{address(0)}
			} else {
				m.created = func() { m.meta, m.list.LocalNode().Meta = "assigned", []byte("assigned") }
			}
		})
		s.Eventually(5*time.Second, "the native member has the metadata", func() error {
			return c.App(1).checkMembers(map[string]string{"n0": "assigned", "n1": "run 1"})
		})
	})
}

func TestStoppedNodeIsReplaced(t *testing.T) {
	for _, setupPanics := range []bool{false, true} {
		simulate(t, 1, func(s *gossiptest.Sim) {
			var setups atomic.Int32
			c := formCluster(s, "bb", func(m *member) {
				allowsPlaintext(m)
				if m.index == 0 {
					m.opts.Configure = func(c *grapevine.Config) {
						c.AllowPlaintext = true
						c.Setup = func(*grapevine.Node) error {
							if setups.Add(1) > 1 && setupPanics {
								panic("registered twice")
							}
							return nil
						}
					}
				}
			})
			victim, first, other := c.App(0), c.App(0).list.Grapevine(), c.App(1).list.Grapevine()
			if err := other.Bar(first.GetNodeID(), "as a test"); err != nil {
				s.Fatal(err)
			}
			s.RunFor(time.Minute)
			if err := other.Unbar(first.GetNodeID()); err != nil {
				s.Fatal(err)
			}
			if setupPanics {
				victim.wantLogged("registered twice")
			} else {
				c.settle(3 * time.Minute)
				if victim.list.Grapevine() == first || setups.Load() < 2 {
					s.Errorf("Grapevine returns the stopped node, or Setup has run only %d times", setups.Load())
				}
			}
			c.wantDelivered(time.Second, victim.broadcast("from the victim"), c.App(1).broadcast("to the victim"))
		})
	}
}

func TestStoppedNodeFallsBack(t *testing.T) {
	for reason, stop := range map[string]func(victim, other *grapevine.Node) error{
		"as a test":                     func(v, other *grapevine.Node) error { return other.Bar(v.GetNodeID(), "as a test") },
		"the application has closed it": func(v, _ *grapevine.Node) error { return v.Close() },
	} {
		t.Run(reason, func(t *testing.T) {
			simulate(t, 1, func(s *gossiptest.Sim) {
				c := formCluster(s, "bb", allowsPlaintext)
				victim, other := c.App(0), c.App(1)
				if err := stop(victim.list.Grapevine(), other.list.Grapevine()); err != nil {
					s.Fatal(err)
				}
				s.RunFor(time.Minute)
				victim.wantLogged("runs only memberlist")
				victim.wantLogged(reason)
				c.wantDelivered(5*time.Second, victim.broadcast("from the victim"), other.broadcast("to the victim"))
				if got := fmt.Sprint(victim.list.Legacy(), other.list.Legacy(), other.departures()); got != "[n0 n1] [n0] []" {
					s.Errorf("the legacy members of both, and the departures, are %s", got)
				}
			})
		})
	}
}

// A pod that restarts keeps its name, but gets another address.
func TestRestartAtAnotherAddress(t *testing.T) {
	for _, stages := range []string{"bbbb", "bbbn", "bbnb"} { // the last host replaces the one before it
		t.Run(stages, func(t *testing.T) {
			simulate(t, 1, func(s *gossiptest.Sim) {
				c := formCluster(s, stages, func(m *member) {
					if m.host.Run() > 1 {
						m.conf.Name = "n2"
					}
				})
				c.Crash(3)
				c.settle(time.Minute)
				c.Crash(2)
				c.Start(3)
				c.settle(3 * time.Minute) // memberlist reserves the name of a failed member for GossipToTheDeadTime
				c.wantDelivered(2*time.Second, c.App(0).broadcast("to it"), c.App(3).broadcast("from it"))
			})
		})
	}
}

func TestDuplicateNameLeavesOriginalRunning(t *testing.T) {
	simulate(t, 2, func(s *gossiptest.Sim) {
		c := formCluster(s, "bbb", func(m *member) {
			if m.host.Run() > 1 {
				m.conf.Name = "n1"
			}
		})
		c.Crash(2)
		c.settle(time.Minute)
		c.Start(2)
		s.RunFor(time.Minute)
		c.App(0).wantLogged("Conflicting address for n1")
		msg := c.App(0).broadcast("only for the original")
		if len(c.App(0).list.Legacy()) > 0 {
			s.Errorf("the legacy members are %q, want none", c.App(0).list.Legacy())
		} else {
			s.RunFor(time.Second)
			if c.App(1).copies(msg) == 0 || c.App(2).copies(msg) > 0 {
				s.Errorf("the original has %d copies and the duplicate %d, want only the former", c.App(1).copies(msg), c.App(2).copies(msg))
			}
		}
		c.Crash(2)
		c.settle(time.Second)
	})
}

func TestSkippedStageIsLogged(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, "bln", func(m *member) { m.seeds = []string{address(0)} })
		s.RunFor(2 * time.Minute)
		c.App(0).wantLogged("1 legacy and 1 native members do not see each other")
	})
}

// slowEvents takes 200 ms for each update of a member.
type slowEvents struct{ *member }

func (e slowEvents) NotifyUpdate(n *memberlist.Node) {
	e.member.NotifyUpdate(n)
	time.Sleep(200 * time.Millisecond)
}

// The bridge reads the second member's brief metadata while it handles an event of the first. The watch of the members then
// finds the second member unchanged, and reports nothing.
func TestBriefMetadataDoesNotStay(t *testing.T) {
	simulate(t, 1, func(s *gossiptest.Sim) {
		c := formCluster(s, "bnn", func(m *member) { m.conf.Events = slowEvents{m} })
		setMeta := func(i int, meta string, pause time.Duration) {
			if err := c.App(i).node.SetMeta([]byte(meta)); err != nil {
				s.Fatal(err)
			}
			s.RunFor(pause)
		}
		setMeta(1, "first", 50*time.Millisecond)
		setMeta(1, "second", 50*time.Millisecond)
		setMeta(2, "brief", 200*time.Millisecond)
		setMeta(2, "run 1", 2*time.Second)
		if err := c.App(0).checkMembers(map[string]string{"n0": "run 1", "n1": "second", "n2": "run 1"}); err != nil {
			s.Error(err)
		}
	})
}
