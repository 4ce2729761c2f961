package livestest

// In the lives of this file, a node returns with a disk that has a revoked token.

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// stale runs a life in which the newer replica is out of reach for longer than a node waits. The node must then be ready, and
// report Status.Partitioned for as long as it has the revoked token.
func stale(t *testing.T, kind seeding, name string, body func(f *fleet)) {
	t.Helper()
	live(t, kind, name, func(f *fleet) {
		f.mayBeStale = true
		body(f)
		if !f.wasStale {
			f.Error("no node was ready with the revoked token, want one that has given up")
		}
	})
}

// missRevocation founds the cluster, and revokes the token while node 0 is stopped.
func (f *fleet) missRevocation() {
	f.found()
	f.stop(0)
	f.revoke(1)
}

// late starts node 0, which has no network for d.
func (f *fleet) late(d time.Duration) {
	f.Helper()
	f.beginCutOff(d)
	f.pods[0].heal()
	f.await(0)
}

// beginCutOff starts node 0 without a network, and watches it for d.
func (f *fleet) beginCutOff(d time.Duration) {
	f.Helper()
	f.specs[0].isCutOff = true
	f.begin(0)
	f.specs[0].isCutOff = false
	f.watch(d, 0)
}

// staleFirst stops the cluster so that only its last node lacks the token. It then starts the early nodes d before the others.
func (f *fleet) staleFirst(d time.Duration, early ...int) {
	f.Helper()
	last := len(f.pods) - 1
	f.found()
	f.stop(f.all()[:last]...)
	f.revoke(last)
	f.stop(last)
	f.begin(early...)
	f.watch(d, early...)
	f.begin(slices.DeleteFunc(f.all(), func(i int) bool { return slices.Contains(early, i) })...)
}

// wantRecovery requires that, a minute later, no node has the revoked token or reports Status.Partitioned.
func (f *fleet) wantRecovery(nodes ...int) {
	f.Helper()
	f.RunFor(time.Minute)
	for _, i := range nodes {
		p := f.pods[i]
		p.mustBeReady(0)
		if f.isRevoked && p.get(token) != "" || p.Status().Partitioned {
			f.Errorf("node %d has the token %q and Partitioned is %v, want it to have recovered", i, p.get(token), p.Status().Partitioned)
		}
	}
}

// TestLateNetwork checks that a node is never ready with the token if its network is at most 22 s late.
func TestLateNetwork(t *testing.T) {
	for _, seconds := range []int{22, 21, 20, 18, 15, 12, 8, 5, 2} {
		d := time.Duration(seconds) * time.Second
		for _, kind := range []seeding{service, names, fixed, first, subnet} {
			live(t, kind, fmt.Sprint("cut off for ", d), func(f *fleet) {
				f.missRevocation()
				f.late(d)
				f.wantConfirmed(0)
			})
		}
		live(t, hosts, fmt.Sprint("DNS and the network are late by ", d), func(f *fleet) {
			f.missRevocation()
			f.failDNS(d)
			f.late(d)
		})
		live(t, first, fmt.Sprint("gossip.New, cut off for ", d), func(f *fleet) {
			f.change(bare)
			f.missRevocation()
			f.late(d)
		})
		live(t, service, fmt.Sprint("a sidecar refuses all connections for ", d), func(f *fleet) { f.rejected(d) })
	}
}

// wantConfirmed requires that the node has neither warned of missing members, nor reports Status.Partitioned.
func (f *fleet) wantConfirmed(i int) {
	f.Helper()
	if p := f.pods[i]; p.Status().Partitioned || p.log.Count(gaveUp) > 0 {
		f.Errorf("node %d: Partitioned is %v, with %d warnings of missing members, want neither", i, p.Status().Partitioned, p.log.Count(gaveUp))
	}
}

// rejected lets node 0 miss the revocation, and return behind a firewall that refuses its connections for d.
func (f *fleet) rejected(d time.Duration) {
	f.missRevocation()
	f.specs[0].isRejected = true
	f.begin(0)
	f.watch(d, 0)
	f.pods[0].heal()
	f.await(0)
}

func TestThirtyNodes(t *testing.T) {
	const size = 30
	shortrun.SkipUnlessFull(t, "each life takes seconds")
	for _, kind := range []seeding{first, service, fixed} {
		for _, d := range []time.Duration{5 * time.Second, 15 * time.Second, 20 * time.Second, 22 * time.Second} {
			liveWith(t, size, kind, fmt.Sprint("cut off for ", d), func(f *fleet) {
				f.missRevocation()
				f.late(d)
			})
		}
		liveWith(t, size, kind, "the newest disk is 22 s late", func(f *fleet) {
			f.staleFirst(22*time.Second, f.all()[:size-1]...)
			f.await(f.all()...)
			f.wantRecovery(f.all()...)
		})
		liveWith(t, size, kind, "power loss, up together", func(f *fleet) {
			f.powerLoss()
			f.parallel(f.all()...)
			if f.longest > searched {
				f.Errorf("the longest start took %v, want at most %v", f.longest, searched)
			}
			f.RunFor(time.Second)
			for _, i := range f.all() {
				f.wantConfirmed(i)
			}
		})
	}
}

// Most of the new nodes have no link to the node that waits, and must not end its wait by becoming ready.
func TestNewNodesSurroundAStaleOne(t *testing.T) {
	shortrun.Skip(t, "starts twelve nodes")
	liveWith(t, 12, hosts, "its peer is 20 s late", func(f *fleet) {
		f.change(func(s *spec) { s.Configure = func(c *gossip.Config) { c.MaxPeers = 3 } })
		f.SetDNS("hosts.test", ip(1), ip(2))
		f.parallel(0, 1)
		f.pods[0].put(token, "valid", nil)
		f.RunFor(10 * time.Second)
		f.stop(0)
		f.revoke(1)
		f.stop(1)
		f.SetDNS("hosts.test", ip(9), ip(10), ip(11), ip(12)) // a stale seed would hold the new nodes back under rule U10
		early := slices.Delete(f.all(), 1, 2)
		f.begin(early...)
		f.watch(20*time.Second, early...)
		f.begin(1)
		f.await(f.all()...)
	})
}

// The only member that still runs is no seed, and most of the nodes have had no link to it.
func TestSurvivorIsNoFormerPeer(t *testing.T) {
	shortrun.Skip(t, "simulates an hour")
	const size = 14
	liveWith(t, size, first, "each of the others returns alone", func(f *fleet) {
		f.found()
		f.RunFor(time.Minute)
		others := f.all()[:size-1]
		f.crash(others...)
		f.revoke(size - 1)
		for _, i := range others {
			f.RunFor(5 * time.Minute) // the survivor backs off
			f.ordered(i)
			f.crash(i)
		}
	})
}

// TestMoreHazards has lives in which a newer replica is in reach after at most 20 s, so no node may be ready with the token.
func TestMoreHazards(t *testing.T) {
	const delay = 20 * time.Second
	for _, kind := range []seeding{fixed, service} {
		// Node 0 has left only node 1 behind, which is back. But node 1 has left node 2 behind.
		live(t, kind, "the returned member waits for a third", func(f *fleet) {
			f.leaveChain()
			f.begin(0, 1)
			f.watch(delay, 0, 1)
			f.pods[2].heal()
			f.await(0, 1)
		})
	}
	for _, kind := range []seeding{service, names, fixed, first} {
		live(t, kind, "the stale disk starts 10 s early", func(f *fleet) {
			f.staleFirst(10*time.Second, 0)
			f.await(0, 1, 2)
		})
	}
	live(t, hosts, "a bootstrapped dial-only node meets a hub whose peer is late", func(f *fleet) {
		f.SetDNS("hosts.test", ip(1), ip(2))
		f.specs[2].DialOnly = true
		f.found()
		f.stop(2, 0)
		f.revoke(1)
		f.pods[1].cut()
		f.specs[2].isCutOff = true
		bootstrapped(&f.specs[2])
		f.begin(2)
		f.pods[2].mustBeReady(time.Minute)
		f.pods[2].heal()
		f.begin(0)
		f.watch(delay, 0)
		f.pods[1].heal()
		f.await(0)
	})
	live(t, fixed, "a sidecar refuses all connections", func(f *fleet) { f.rejected(delay) })
	live(t, first, "the first node returns, and all are in reach", func(f *fleet) {
		f.missRevocation()
		f.ordered(0)
	})
	live(t, first, "stops last, the others start without it, and are in reach", func(f *fleet) {
		f.found()
		f.stop(2, 1, 0)
		bootstrapped(&f.specs[1])
		f.ordered(1)
		f.revoke(1)
		f.ordered(0)
	})
	live(t, first, "has waited in vain, and restarts when the others are in reach", func(f *fleet) {
		f.missRevocation()
		f.mayBeStale = true
		f.beginCutOff(30 * time.Second)
		f.crash(0)
		f.mayBeStale = false
		f.ordered(0)
	})
	live(t, fixed, "crashes, and is cut off", func(f *fleet) {
		f.found()
		f.crash(0)
		f.revoke(1)
		f.late(delay)
	})
	live(t, first, "the first node has its own DNS name as seed, and is cut off", func(f *fleet) {
		f.SetDNS("first.test", ip(1))
		f.specs[0].Seeds = []string{"first.test"}
		f.missRevocation()
		f.late(delay)
	})
	live(t, first, "has waited in vain before, met the others since, and is cut off", func(f *fleet) {
		f.powerLoss()
		f.ordered(0, 1, 2)
		f.RunFor(20 * time.Second)
		f.stop(0)
		f.revoke(1)
		f.late(delay)
	})
	for _, restarts := range []int{0, 1} {
		live(t, first, fmt.Sprintf("was alone for %d runs, crashes just after another node is ready, and is cut off", restarts+1), func(f *fleet) {
			for range restarts {
				f.ordered(0)
				f.stop(0)
			}
			f.crashBesideNewcomer()
			f.late(delay)
		})
	}
}

// leaveChain leaves node 0 with node 1 as its only former member, and node 1 with node 2. That node has revoked the token, and is cut off.
func (f *fleet) leaveChain() {
	f.found()
	f.stop(2, 0)
	f.ordered(2)
	f.stop(1)
	f.revoke(2)
	f.pods[2].cut()
}

// crashBesideNewcomer crashes node 0 as soon as it has stopped being the only member, and revokes the token on node 1.
func (f *fleet) crashBesideNewcomer() {
	f.ordered(0)
	f.pods[0].put(token, "valid", stored)
	f.RunFor(10 * time.Second)
	f.ordered(1)
	f.crash(0)
	f.revoke(1)
}

// TestStrictNodes has long partitions, which a node that waits for all of its seeds must outlast.
func TestStrictNodes(t *testing.T) {
	for name, change := range inOrder(map[string]func(*spec){"WaitReady": strict, "gossip.New": bare}) {
		live(t, fixed, name+", cut off for 3 min", func(f *fleet) {
			f.change(change)
			f.missRevocation()
			f.late(3 * time.Minute)
		})
	}
}

// TestHazards has long absences of the newer replica, which then returns.
func TestHazards(t *testing.T) {
	for _, kind := range []seeding{service, names, fixed, first} {
		stale(t, kind, "cut off for 3 min", func(f *fleet) {
			f.missRevocation()
			f.late(3 * time.Minute)
			f.wantRecovery(0, 1, 2)
		})
		for _, d := range []time.Duration{30 * time.Second, 3 * time.Minute} {
			stale(t, kind, fmt.Sprint("the stale disk starts early by ", d), func(f *fleet) {
				f.staleFirst(d, 0)
				f.wantRecovery(0, 1, 2)
			})
		}
		stale(t, kind, "two stale disks start 30 s early", func(f *fleet) {
			f.staleFirst(30*time.Second, 0, 1)
			f.wantRecovery(0, 1, 2)
		})
	}
	stale(t, loopback, "the stale disk starts 30 s early", func(f *fleet) {
		f.staleFirst(30*time.Second, 0)
		f.wantRecovery(0, 1, 2)
	})
	stale(t, fixed, "a firewall rejects the node for 3 min", func(f *fleet) {
		f.rejected(3 * time.Minute)
		f.wantRecovery(0, 1, 2)
	})
	stale(t, fixed, "crashes, and returns cut off", func(f *fleet) {
		f.found()
		f.crash(0)
		f.revoke(1)
		f.late(3 * time.Minute)
		f.wantRecovery(0, 1, 2)
	})
}

// TestHarderHazards has lives in which a node could mistake itself for the one that has stopped last.
func TestHarderHazards(t *testing.T) {
	const long = time.Minute
	stale(t, service, "was alone, and crashes just after another node is ready", func(f *fleet) {
		f.crashBesideNewcomer()
		f.beginCutOff(long)
	})
	stale(t, service, "joins, and crashes just after it is ready", func(f *fleet) {
		f.ordered(1)
		f.pods[1].put(token, "valid", stored)
		f.ordered(0)
		f.RunFor(1500 * time.Millisecond)
		f.crash(0)
		f.revoke(1)
		f.beginCutOff(long)
	})
	stale(t, service, "stops last, but the others start without it", func(f *fleet) {
		f.found()
		f.stop(2, 1, 0)
		f.ordered(1, 2)
		f.revoke(1)
		f.beginCutOff(long)
	})
	// The node cannot know that it should wait, so it is stale although its network is only 20 s late.
	stale(t, fixed, "stops last, but an operator bootstraps the others", func(f *fleet) {
		f.found()
		f.stop(2, 1, 0)
		bootstrapped(&f.specs[1])
		f.ordered(1, 2)
		f.revoke(1)
		f.beginCutOff(20 * time.Second)
	})
	stale(t, service, "is absent while all other pods are replaced", func(f *fleet) {
		f.found()
		f.stop(0)
		for i := 1; i < 3; i++ {
			f.stop(i)
			f.specs[i] = f.newSpec(i, fmt.Sprint("new-", i))
			f.ordered(i)
		}
		f.revoke(1)
		f.late(long)
		f.wantRecovery(0, 1, 2)
	})
	stale(t, fixed, "waits with a stale peer, which gives up", func(f *fleet) {
		f.leaveChain()
		f.begin(0, 1)
		f.watch(30*time.Second, 0, 1)
		f.end((*pod).interrupt, 1)
		f.end((*pod).interrupt, 0)
		f.begin(0)
		f.watch(long, 0)
	})
	stale(t, fixed, "stops last, and a new pod without a disk joins it", func(f *fleet) {
		f.found()
		f.stop(2, 1, 0)
		f.ordered(0)
		diskless(&f.specs[1])
		f.ordered(1)
		f.stop(0)
		f.revoke(1)
		f.beginCutOff(long)
	})
	stale(t, fixed, "is ended by Stop, as are the others", func(f *fleet) {
		stop := func(p *pod) { p.Stop(f.Context()) }
		f.found()
		f.end(stop, 0)
		f.revoke(1)
		f.end(stop, 1)
		f.end(stop, 2)
		f.begin(0)
		f.watch(long, 0)
	})
	stale(t, fixed, "stops together with its peers, which are back first", func(f *fleet) {
		f.found()
		f.together(0, 1, 2)
		f.ordered(1, 2)
		f.revoke(1)
		f.beginCutOff(long)
	})
	stale(t, first, "has waited in vain, and restarts while it is still cut off", func(f *fleet) {
		f.missRevocation()
		f.beginCutOff(long)
		f.stop(0)
		f.wasStale = false
		f.beginCutOff(2 * time.Second)
	})
}

func TestHazardsOfHours(t *testing.T) {
	shortrun.SkipUnlessFull(t, "each life takes four hours")
	const long = time.Minute
	stale(t, fixed, "is cut off for four hours, and then restarts", func(f *fleet) {
		f.found()
		f.pods[0].cut()
		f.revoke(1)
		f.stop(1, 2)
		f.RunFor(4 * time.Hour)
		f.stop(0)
		f.beginCutOff(long)
	})
	stale(t, fixed, "waits for four hours, and is restarted", func(f *fleet) {
		f.missRevocation()
		f.stop(1, 2)
		f.beginCutOff(4 * time.Hour)
		f.stop(0)
		f.wasStale = false
		f.beginCutOff(long)
	})
}
