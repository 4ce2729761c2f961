package networktest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/storage"
)

// hubs is the number of servers, starting at ID 1, that have open ports in this file's tests.
const hubs = 3

// behindNAT drops all dials to servers other than the hubs, and returns a count of those dials. If declared is true,
// those servers set Config.DialOnly.
func (s *site) behindNAT(declared bool) *atomic.Int64 {
	dropped := new(atomic.Int64)
	s.dropDials(func(_, to int) bool {
		if to > hubs {
			dropped.Add(1)
		}
		return to > hubs
	})
	s.configure = func(id int, c *gossip.Config) { c.DialOnly = declared && id > hubs }
	return dropped
}

// leave makes the servers leave the cluster, and stops them.
func (s *site) leave(all ...*server) {
	for _, p := range all {
		_, err := p.Leave(context.Background())
		must(s.t, err)
	}
	s.end(all...)
}

// writeOnTime makes each writer write twice a second for the duration d. It fails the test unless every write reaches
// all the readers within that half second.
func writeOnTime(t *gossiptest.Sim, d time.Duration, writers, readers []*server) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		value := time.Now().String()
		for _, p := range writers {
			p.put(t, fmt.Sprint("config:", p.id), value)
		}
		t.RunFor(500 * time.Millisecond)
		for _, p := range writers {
			if err := have(fmt.Sprint("config:", p.id), value, readers...); err != nil {
				t.Errorf("a write is late: %v", err)
			}
		}
	}
}

// linkedTo returns an error unless each server in all has links to exactly n hubs, and is ready.
func linkedTo(n int, all ...*server) error {
	for _, p := range all {
		if out := p.Outgoing(); len(out) != n || !hook.Of(p).IsConnected() {
			return fmt.Errorf("server %d has links to %v, want %d; ready: %v", p.id, out, n, hook.Of(p).IsConnected())
		}
	}
	return nil
}

// Three servers have open ports, and all others are behind NAT. Every write must arrive on time and no running server
// may be reported as failed, even while a hub restarts.
func TestSpokesCanOnlyDialOut(t *testing.T) {
	spokes := 30 // more than three hubs can hold under MaxPeers
	if os.Getenv("GRAPEVINE_FULL") != "" {
		spokes = 200
	}
	play(t, func(t *gossiptest.Sim, s *site) {
		dropped := s.behindNAT(true)
		all := s.grow(1, hubs+spokes)
		must(t, living(all...))
		must(t, linkedTo(2, all[hubs:]...))
		writers, readers, dials := []*server{all[1], all[hubs], all[hubs+1], all[hubs+2]}, all[1:], s.dials()
		writeOnTime(t, 2*time.Second, writers, all)
		if dials = s.dials() - dials; dials > 0 {
			t.Errorf("%d dials at rest, want none", dials)
		}
		s.noAlarms()

		// The restarted hub itself is rightly reported as failed, and the report may arrive after the restart.
		s.countAlarms(func(_, of int) bool { return of != 1 })
		load := len(s.all[1].Incoming())
		for _, stop := range []struct {
			how string
			f   func(...*server)
		}{
			{"loses power", s.kill},
			{"stops", s.end},
			{"leaves", s.leave},
		} {
			stop.f(s.all[1])
			writeOnTime(t, 5*time.Second, writers, readers)
			if err := linkedTo(2, all[hubs:]...); err != nil {
				t.Errorf("after a hub %s: %v", stop.how, err)
			}
			s.start(1)
			writeOnTime(t, 4*time.Second, writers, readers)
			within(t, 30*time.Second, "the hub that "+stop.how+" has its share again", func() error {
				if got := len(s.all[1].Incoming()); got < load-2 || got > load+2 { // two links may be from hubs
					return fmt.Errorf("%d incoming links, want %d", got, load)
				}
				return errors.Join(linkedTo(2, all[hubs:]...), living(s.running()...))
			})
		}
		s.noAlarms()
		if n := dropped.Load(); n > 0 {
			t.Errorf("%d dials to dial-only servers, want none", n)
		}
		for _, p := range s.running() {
			log := p.log.String()
			if strings.Contains(log, "refuted") && p.id > hubs || strings.Contains(log, "DialOnly") {
				t.Errorf("server %d was suspected, or advises to set DialOnly:\n%s", p.id, log)
			}
		}
	})
}

// A rolling update replaces each hub at its address, and takes less time than the longest backoff. A spoke that shunned
// the address of a hub that has left would run out of hubs.
func TestSpokesFollowARollingUpdateOfTheirHubs(t *testing.T) {
	for _, renamed := range []int{0, 100} { // added to the ID of each successor
		play(t, func(t *gossiptest.Sim, s *site) {
			s.configure = func(id int, c *gossip.Config) { c.DialOnly = id > hubs && id < 100 }
			spokes := s.grow(1, hubs+3)[hubs:]
			for id := 1; id <= hubs; id++ {
				s.leave(s.all[id])
				s.startAt(id+renamed, id)
				writeOnTime(t, 2*time.Second, spokes[:1], spokes)
			}
			s.noAlarms()
		})
	}
}

func TestSpokeFailsWithItsHubs(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.behindNAT(true)
		spoke := s.grow(1, hubs+6)[hubs]
		dead := []*server{spoke}
		for _, id := range spoke.Outgoing() {
			dead = append(dead, s.all[int(id)])
		}
		s.kill(dead...)
		within(t, 13*time.Second, "the dead are listed as failed", func() error { return living(s.running()...) })
		must(t, linkedTo(1, s.running()[1:]...))
		s.noAlarms()
	})
}

func TestSpokeLosesItsUplink(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.behindNAT(true)
		all := s.grow(1, hubs+3)
		spoke, others := all[len(all)-1], all[:len(all)-1]
		s.countAlarms(func(by, of int) bool { return by != spoke.id && of != spoke.id })
		heal := s.partition([]int{spoke.id})
		within(t, 10*time.Second, "the spoke is listed as failed", func() error { return living(others...) })
		t.RunFor(time.Minute)
		if !spoke.Status().Partitioned {
			t.Error("the spoke does not report the partition")
		}
		must(t, linkedTo(2, others[hubs:]...))
		heal()
		within(t, 15*time.Second, "the spoke is back", func() error {
			return errors.Join(living(all...), linkedTo(2, spoke))
		})
		s.noAlarms()
	})
}

func TestSpokesAsApplicationsSeeThem(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.behindNAT(true)
		declare, store := s.configure, new(storage.Memory)
		s.configure = func(id int, c *gossip.Config) {
			declare(id, c)
			if id == 2 {
				c.Store = store
			}
		}
		all := s.grow(1, hubs+4)
		hub, spokes := all[1], all[hubs:]
		for _, m := range hub.view.Living() {
			if want := m.NodeID > hubs; m.DialOnly != want || (m.Address == "") != want {
				t.Errorf("member %v has DialOnly %v, want %v", m, m.DialOnly, want)
			}
		}
		links := hub.Status().Links
		if len(links) <= 2 {
			t.Fatalf("the hub has no spoke: %v", links)
		}
		for _, k := range links {
			if want := k.Peer.NodeID > hubs; k.Peer.DialOnly != want || k.Peer.Addr.IsZero() {
				t.Errorf("peer %v has DialOnly %v, want %v and an address", k.Peer, k.Peer.DialOnly, want)
			}
		}

		// The spokes of a hub that stops move to another hub, which is not a change that applications should see.
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		events := hub.view.Watch(ctx)
		var got []string
		var watching sync.WaitGroup
		watching.Go(func() {
			for e := range events {
				if e.Member.DialOnly && e.Kind != members.Joined {
					got = append(got, e.String())
				}
			}
		})
		t.RunFor(0) // a watch does not report a member that has left before its replay
		s.end(all[0])
		s.leave(spokes[0])
		watching.Wait()
		if want := []string{"node 4 left"}; !slices.Equal(got, want) {
			t.Errorf("events of spokes: %q, want %q", got, want)
		}

		s.end(hub)
		stored, err := store.Get(context.Background(), "gossip.peers")
		must(t, err)
		if strings.Count(string(stored), "address") != 1 || !strings.Contains(string(stored), address(3).String()) {
			t.Errorf("the hub persisted the peers %s, want only the other running hub", stored)
		}
	})
}

// A dial-only server may be reachable after all, and be the only seed of another server.
func TestSpokeAsSeed(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(id int, c *gossip.Config) {
			c.DialOnly = id == 4
			if id == 5 {
				c.Resolvers = seeds(4)
			}
		}
		all := s.grow(1, 5)
		must(t, living(all...))
		if in := all[3].Incoming(); len(in) > 0 {
			t.Errorf("the dial-only server admitted %v", in)
		}
	})
}

func TestSpokesWithOneID(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(id int, c *gossip.Config) { c.DialOnly, c.NodeID = id > hubs, min(c.NodeID, hubs+1) }
		all := s.grow(1, hubs+1)
		second := s.grow(hubs+2, hubs+2)[0]
		err := second.process.Stop()
		t.Log(err)
		if !errors.Is(err, gossip.ErrDuplicateNodeID) {
			t.Errorf("the second process stopped with %v, want ErrDuplicateNodeID", err)
		}
		must(t, errors.Join(living(all...), linkedTo(2, all[hubs])))
		s.noAlarms()
	})
}

func TestFullHubSaysWhy(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		const limit = 24 // more than the 20 connections that a node with this MaxPeers otherwise accepts
		s.configure = func(id int, c *gossip.Config) {
			c.DialOnly, c.MaxPeers, c.MaxDialOnlyPeers, c.Resolvers = id > 1, 1, limit, seeds(1)
		}
		all := s.grow(1, 1+limit+1)
		hub, last := all[0], all[1+limit]
		must(t, linkedTo(1, all[1:1+limit]...))
		a, refused := last.Status().Attempts, hub.Stats().Refused
		if len(a) != 1 || !errors.Is(a[0].Err, gossip.ErrLimit) || refused.HubFull == 0 {
			t.Errorf("the attempts are %v, and the hub refused %+v; want ErrLimit, counted as HubFull", a, refused)
		}
		for _, p := range []*server{hub, last} {
			if log := p.log.String(); !strings.Contains(log, "MaxDialOnlyPeers") {
				t.Errorf("the log of server %d does not name the limit:\n%s", p.id, log)
			}
		}
		s.end(all[1])
		within(t, 15*time.Second, "the free slot is taken", func() error { return linkedTo(1, last) })
	})
}

func TestSpokeWithoutSeedsIsNotReady(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.configure = func(_ int, c *gossip.Config) { c.DialOnly, c.Resolvers = true, nil }
		p := s.grow(4, 4)[0]
		if log := p.log.String(); hook.Of(p).IsConnected() || !strings.Contains(log, "cannot join without seeds") {
			t.Errorf("IsConnected = %v, want false and a warning; the log is:\n%s", hook.Of(p).IsConnected(), log)
		}
	})
}

func TestUndeclaredSpokesAreToldWhatToSet(t *testing.T) {
	for _, firewalled := range []bool{true, false} {
		t.Run(fmt.Sprint("firewalled ", firewalled), func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				if firewalled {
					s.behindNAT(false)
				}
				s.configure = func(_ int, c *gossip.Config) { c.MaxPeers = 4 } // so that few servers fill the hubs
				all := s.grow(1, hubs+14)
				t.RunFor(30 * time.Second)
				for what, servers := range map[string][]*server{"hub": all[:hubs], "spoke": all[hubs:]} {
					advises := func(p *server) bool { return strings.Contains(p.log.String(), "Config.DialOnly") }
					if got := slices.ContainsFunc(servers, advises); got != firewalled {
						t.Errorf("the log of some %s names Config.DialOnly: %v, want %v", what, got, firewalled)
					}
				}
			})
		})
	}
}
