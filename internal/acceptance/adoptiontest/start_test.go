package adoptiontest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

// This file tests what a pod holds when it becomes ready (rules D3 to D5).

func TestFromZero(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(3)
		pods[0].set("gone", "1", stored)
		pods[1].set("kept", "1", stored)
		pods[2].set("gone", "", stored)
		for range 2 {
			p := d.restart()
			p.want("kept", "1")
			p.want("gone", "")
			if got, want := p.Status().Orphans, d.stores()-1; got != want || got == 0 {
				d.Errorf("Status().Orphans = %d, want %d", got, want)
			}
			d.RunFor(30 * time.Second)
			d.wantStores(1)
			if got := p.Status().Orphans; got != 0 {
				d.Errorf("Status().Orphans = %d after the takeover, want 0", got)
			}
		}
		d.wantQuietLog()
	})
}

// TestDeployment is the test that a user would write, with nothing but the kit. The last of five pods confirms a block, and all are killed.
func TestDeployment(t *testing.T) {
	for _, tt := range []struct {
		name                string
		after               time.Duration
		replacements, names int
	}{
		{name: "all pods are lost", after: time.Minute, replacements: 5, names: 100},
		{name: "fewer pods return", after: 200 * time.Millisecond, replacements: 3, names: 5},
	} {
		t.Run(tt.name, func(t *testing.T) {
			seeds := 4
			if testing.Short() {
				seeds = 1
			}
			gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
				store := new(storage.Memory)
				c := gossiptest.NewCluster(s, 5, func(h *gossiptest.Host) *grapevine.Node {
					node, err := grapevine.Start(s.Context(), grapevine.Config{
						Host: h, Cluster: "router", Name: fmt.Sprint("router-", h.Index()%tt.names), WaitReady: true,
						Store: store, SharedStore: true, Persist: []string{"blocked:"},
						Configure: func(c *gossip.Config) { c.Interval = 0 },
					})
					if err != nil {
						s.Fatal(err)
					}
					return node
				})
				s.RunFor(10 * time.Second)
				if err := c.App(4).Put(s.Context(), "blocked:abuser", nil, &gossip.WriteOptions{Stored: true, Replicas: 2}); err != nil {
					s.Fatal(err)
				}
				s.RunFor(tt.after)
				for i := range 5 {
					c.Crash(i)
				}
				for i := range 5 {
					_ = c.Remove(i) // it reports that the host was down
				}
				for range tt.replacements {
					s.At(s.Now()+time.Second, func() { c.Add() })
				}
				s.RunFor(20 * time.Second)
				for i := 5; i < c.Len(); i++ {
					if !c.Up(i) {
						s.Fatalf("pod %d has not started", i)
					}
					if _, err := c.App(i).GetInfo("blocked:abuser"); err != nil {
						s.Errorf("pod %d: %v, want the confirmed block", i, err)
					}
				}
			})
		})
	}
}

// The containers of a pod restart under their name. The others do not return, and their addresses are silent.
func TestReturningNameWaitsForNoFormerMember(t *testing.T) {
	run(t, func(d *deployment) {
		first := d.start(named("a"))
		others := d.startN(2)
		d.crash(first)
		others[0].set("later", "1", stored)
		d.crashAll()
		d.hosts.Partition(others[0].index, others[1].index)
		began := d.Now()
		p := d.start(named("a"), waitReady)
		p.want("later", "1")
		if took := d.Now() - began; took > 10*time.Second || p.Status().Partitioned {
			d.Errorf("the start took %v, and Partitioned is %v; want at most 10s, and false", took, p.Status().Partitioned)
		}
	})
}

// A seed may hold entries that nobody persists, so the rules of the lifecycle still apply.
func TestSeedsAreAwaited(t *testing.T) {
	run(t, func(d *deployment) {
		old := d.start()
		d.isolate(old)
		_, err := d.tryStart(waitReady)
		d.wantError(err, gossip.ErrNotReady, "no seed has answered")
		if old.log.Count("lost writes") > 0 {
			d.Errorf("the pod that was never ready has deleted the store of the running one:\n%s", &old.log)
		}
	})
}

// onBroker gives a pod the seed "*" on a broker.
func onBroker(broker *gossiptest.Broker) option {
	return func(p *pod) {
		t, err := msgtransport.Listen(p.d.Context(), transport.MakeAddr("broker", p.host.String()), broker.Adapter(p.host), nil)
		p.d.must(err)
		p.cfg.Transport, p.cfg.WaitReady = t, true
		p.tune = append(p.tune, func(c *gossip.Config) {
			c.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("broker", "*"))}
		})
	}
}

func TestFromZeroOnABroker(t *testing.T) {
	each(t, []int{3, 1}, func(d *deployment, pods int) {
		d.start(storeless, alone) // the kit bootstraps its first host
		d.common = []option{onBroker(gossiptest.NewBroker(d.Sim))}
		d.crashAll()
		d.startN(2)[1].set("kept", "1", stored)
		d.crashAll()

		for range pods {
			d.startLater(func(p *pod) { p.want("kept", "1") })
		}
		d.until(30*time.Second, "all pods are ready", func() bool { return len(d.running) == pods })
		d.running[0].set("new", "1", stored)
		d.RunFor(settle)
		d.running[pods-1].want("new", "1")
		d.wantStores(pods)
	})
}

// No start needs an operator, so a pod that is still looking for a ready one must not advise a bootstrap.
func TestStartOnABrokerAdvisesNoBootstrap(t *testing.T) {
	each(t, []int{3, 1}, func(d *deployment, pods int) {
		d.start(storeless, alone) // the kit bootstraps its first host
		d.crashAll()
		var nodes []*grapevine.Node
		d.common = []option{onBroker(gossiptest.NewBroker(d.Sim)), func(p *pod) {
			p.cfg.Setup = func(n *grapevine.Node) error {
				nodes = append(nodes, n)
				return nil
			}
		}}
		for range pods {
			d.startLater(func(*pod) {})
		}
		for len(d.running) < pods && d.Now() < time.Minute {
			d.RunFor(10 * time.Millisecond)
			for _, n := range nodes {
				if err := n.CheckReady(); strings.Contains(fmt.Sprint(err), "bootstrap") {
					d.Fatalf("CheckReady() = %v, want no advice to bootstrap", err)
				}
			}
		}
		if len(nodes) != pods || len(d.running) != pods {
			d.Errorf("%d pods have been set up, and %d are ready, want %d", len(nodes), len(d.running), pods)
		}
	})
}

// A pod that cannot read the stores has no proof that the cluster is empty.
func TestBrokerAndUnreadableStore(t *testing.T) {
	run(t, func(d *deployment) {
		d.start(alone).set("kept", "1", stored)
		d.crashAll()
		d.rule = func(_ *pod, c call) verdict { return failIf(readsSegment(c) && d.Now() < time.Minute) }
		d.start(onBroker(gossiptest.NewBroker(d.Sim))).want("kept", "1")
	})
}

// The only peer is ready, but has missed writes, and is cut off from the database.
func TestStaleReadyPeer(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(2)
		pods[1].set("gone", "1", stored)
		d.RunFor(time.Second)
		pods[0].isCut = true
		d.isolate(pods[0])
		d.RunFor(20 * time.Second)
		pods[1].set("kept", "1", stored)
		pods[1].set("gone", "", stored)
		d.crash(pods[1])
		d.hosts.Heal()
		p := d.start()
		p.want("kept", "1")
		p.want("gone", "")
	})
}

func TestStartFromAPeerReadsNoStore(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(3)
		pods[0].fill(30, 10)
		d.RunFor(2 * time.Second)
		d.stop(pods[2])
		d.rule = func(p *pod, c call) verdict {
			if p.Node == nil && readsSegment(c) && !strings.HasPrefix(c.Key, p.prefix()) {
				d.Errorf("the new pod has read %s, want it to rely on its peers", c.Key)
			}
			return verdict{}
		}
		d.start().wantFilled(30)
	})
}

// A node without a store must not become ready from a pod that is still reading, whichever of the two has started first.
func TestPeerWithoutStoreWaits(t *testing.T) {
	each(t, []string{"later", "earlier"}, func(d *deployment, when string) {
		d.start().set("kept", "1", stored)
		d.crashAll()
		d.rule = func(p *pod, c call) verdict {
			if readsSegment(c) {
				return verdict{Stall: 20 * time.Second}
			}
			return verdict{}
		}
		check := func(p *pod) { p.want("kept", "1") }
		if when == "later" {
			d.startLater(check)
			d.RunFor(3 * time.Second)
			d.startLater(check, storeless, waitReady, seededBy(1))
		} else {
			d.startLater(check, storeless, waitReady, seededBy(2))
			d.RunFor(10 * time.Second)
			d.startLater(check, waitReady, seededBy(1))
		}
		d.until(2*time.Minute, "both are ready", func() bool { return len(d.running) == 2 })
	})
}

// All pods start together, and one of them loses the database while it reads.
func TestOneReaderDoesNotHoldUpTheOthers(t *testing.T) {
	run(t, func(d *deployment) {
		d.start().set("kept", "1", stored)
		d.crashAll()
		d.rule = func(p *pod, c call) verdict { return failIf(p.index == 1 && readsSegment(c)) }
		for range 3 {
			d.startLater(func(p *pod) { p.want("kept", "1") }, waitReady, seededBy(1, 2, 3))
		}
		d.until(time.Minute, "all pods are ready", func() bool { return len(d.running) == 3 })
	})
}

// All pods are gone, and a ready peer knows nothing of their entries. The database fails for a moment during the next start.
func TestEmptyReadyPeerAndAFailedRead(t *testing.T) {
	each(t, []string{"no store", "another table"}, func(d *deployment, peer string) {
		d.start().set("kept", "1", stored)
		d.crashAll()
		if peer == "no store" {
			d.start(storeless)
		} else {
			d.start(on(new(gossiptest.Database)))
		}
		failures := 0
		d.rule = func(_ *pod, c call) verdict {
			if readsSegment(c) {
				failures++
			}
			return failIf(readsSegment(c) && failures <= 9)
		}
		d.start(waitReady).want("kept", "1")
	})
}

// All pods have crashed. A node without a store has the name of one, as it can if names are addresses, which is the default.
func TestNameReturnsWithoutStore(t *testing.T) {
	each(t, []string{"ready", "waiting"}, func(d *deployment, state string) {
		old := d.start(named("a"))
		old.set("kept", "1", stored)
		d.crashAll()
		options := []option{named("a"), storeless, waitReady, seededBy(2)}
		if state == "ready" {
			options = append(options, bootstrap)
		}
		d.startLater(func(*pod) {}, options...)
		d.RunFor(10 * time.Second)
		d.start(waitReady, seededBy(1)).want("kept", "1")
		d.RunFor(settle)
		d.wantStores(1)
	})
}

// A starting pod reads so slowly that a pod which it cannot reach moves the entries into a store that it has already read.
func TestEntriesMoveDuringAStart(t *testing.T) {
	run(t, func(d *deployment) {
		mover := d.start(alone, withID(1))
		mover.set("other", "1", stored)
		mover.isCut = true
		old := d.start(alone)
		old.set("kept", "1", stored)
		d.crash(old)
		d.rule = func(p *pod, c call) verdict {
			if p != mover && strings.HasPrefix(c.Key, old.prefix()) && mover.isCut && c.Method == "List" {
				mover.isCut = false
				d.until(settle, "the store is taken over", func() bool { return len(old.segments()) == 0 })
			}
			return verdict{}
		}
		d.start(alone).want("kept", "1")
	})
}

// The only pod leaves or crashes while its successor is catching up.
func TestPeerGoesDuringAStart(t *testing.T) {
	each(t, []int{4, 1, 2, 3, 5, 7, 8, 10}, func(d *deployment, tenths int) {
		old := d.start()
		old.fill(100, 20_000)
		d.Network(gossiptest.NetworkModel{Latency: 100 * time.Millisecond})
		at := d.Now() + time.Duration(tenths)*100*time.Millisecond
		if tenths%2 == 1 {
			d.At(at, func() { d.stop(old) })
		}
		d.At(at+50*time.Millisecond, func() { d.crash(old) })
		d.start(bootstrap).wantFilled(100)
	})
}

// One store has a token, and another its deletion. Nobody may see the token again, in whichever order the stores are read, and even if
// the stale one is the new pod's own.
func TestStartPublishesNoStaleValue(t *testing.T) {
	each(t, []string{"first", "last", "own"}, func(d *deployment, order string) {
		p := d.start(withID(5))
		p.set("token", "valid", stored)
		staleID := map[string]gossip.NodeID{"first": 1, "last": 9, "own": 7}[order]
		stale := d.start(withID(staleID))
		d.RunFor(3 * time.Second)
		d.stop(stale)
		p.set("token", "", stored)
		d.stop(p)

		peer := d.start(storeless)
		d.db.Latency = 500 * time.Millisecond
		d.Never("the peer has the token", func() (bool, any) { return peer.value("token") != "", nil })
		var starting *grapevine.Node
		if order != "own" { // a node shows its own store from the start
			d.Never("the new pod has the token", func() (bool, any) {
				if starting == nil {
					return false, nil
				}
				_, err := starting.GetInfo("token")
				return err == nil, nil
			})
		}
		d.start(withID(7), func(p *pod) {
			p.cfg.Setup = func(n *grapevine.Node) error { starting = n; return nil }
		}).want("token", "")
		d.RunFor(time.Second)
	})
}

// A name is banned and pardoned. A pod that has crashed in between still has the ban.
func TestPardonedNameStarts(t *testing.T) {
	run(t, func(d *deployment) {
		pods := d.startN(2)
		d.must(pods[0].Bar(gossip.MakeNodeID("a"), "test"))
		d.RunFor(3 * time.Second)
		d.crash(pods[1])
		stale := d.db.Dump()
		d.probe(stale, func(*pod) {})
		d.must(pods[0].Unbar(gossip.MakeNodeID("a")))
		pods[0].set("flush", "1", stored)
		for range 2 {
			d.restart(named("a"))
			d.RunFor(settle)
			d.wantStores(1)
		}

		// The pod now has the only copy of its own pardon, and a failover brings the stale store back.
		d.crashAll()
		d.edit(func(rows map[string]string) {
			for key, value := range stale {
				if strings.HasPrefix(key, pods[1].prefix()) {
					rows[key] = value
				}
			}
		})
		d.start(named("a"))
	})
}

func TestBannedNameDoesNotStart(t *testing.T) {
	run(t, func(d *deployment) {
		p := d.start()
		d.must(p.Bar(gossip.MakeNodeID("a"), "test"))
		p.set("flush", "1", stored)
		d.crashAll()
		for range 2 {
			_, err := d.tryStart(named("a"))
			d.wantError(err, gossip.ErrBarred)
		}
	})
}

// A pod without a name is named after its address, and does not look for an ID in the store.
func TestPodsWithoutNames(t *testing.T) {
	run(t, func(d *deployment) {
		d.common = []option{named(""), withID(0)}
		d.startN(2)[1].set("kept", "1", stored)
		d.restart().want("kept", "1")
	})
}

// A start reads the store of a pod that it cannot reach, and fails to read an orphan. That pod then takes the orphan over.
func TestEntriesMoveAfterAFailedRead(t *testing.T) {
	each(t, []string{"errors", "one call hangs", "same ID"}, func(d *deployment, how string) {
		mover := d.start(alone, withID(1))
		mover.set("other", "1", stored)
		old := d.start(alone, withID(9))
		old.set("kept", "1", stored)
		d.crash(old)
		began, hasHung, hasListed := d.Now(), false, 0
		if how == "one call hangs" { // the mover's container restarts, and reads a little more slowly
			d.crash(mover)
		}
		d.rule = func(p *pod, c call) verdict {
			isOld := readsSegment(c) && strings.HasPrefix(c.Key, old.prefix())
			switch {
			case p.index == 2 && how == "errors":
				return failIf(isOld)
			case p.index == 2 && how == "same ID": // the database is out of reach between the load and the first List of the start
				if listsTable(c) {
					hasListed++
				}
				return failIf(hasListed >= 2 && d.Now() < began+100*time.Second)
			case p.index == 2 && isOld && !hasHung:
				hasHung = true
				return verdict{Hang: true}
			}
			return verdict{}
		}
		id := gossip.NodeID(2)
		switch how {
		case "one call hangs":
			d.At(d.Now()+time.Second, func() { d.start(alone, withID(1)) })
		case "same ID":
			id = 1
		}
		p := d.start(alone, withID(id))
		p.want("kept", "1")
	})
}

// Another process with the pod's ID moves an orphan into their store. The read of that store fails, and a pod that has been read takes it over.
func TestOwnStoreMovesAfterAFailedRead(t *testing.T) {
	shortrun.Skip(t, "simulates two takeovers")
	run(t, func(d *deployment) {
		mover := d.start(alone, withID(5))
		mover.set("other", "1", stored)
		mover.isCut = true
		twin := d.start(alone, withID(1))
		d.rule = func(p *pod, c call) verdict {
			return failIf(p != mover && c.Method == "Delete" && strings.HasPrefix(c.Key, mover.prefix()))
		}
		old := d.start(alone, withID(9))
		old.set("kept", "1", stored)
		d.crash(old)
		began, lists, isMoved := d.Now(), 0, false
		d.At(began+200*time.Second, func() { d.crash(twin) })
		d.At(began+220*time.Second, func() { mover.isCut = false })
		d.rule = func(p *pod, c call) verdict {
			switch {
			case p == twin:
				return failIf(c.Method == "Delete" && strings.HasPrefix(c.Key, mover.prefix()))
			case p == mover:
				isMoved = isMoved || c.Method == "Delete" && strings.HasPrefix(c.Key, twin.prefix()+"log.")
			case listsTable(c):
				lists++
				return failIf(lists >= 2 && d.Now() < began+200*time.Second)
			case lists >= 1 && d.Now() > began+3*time.Second && strings.HasPrefix(c.Key, twin.prefix()):
				return failIf(!isMoved || len(twin.segments()) > 0)
			}
			return verdict{}
		}
		p := d.start(alone, withID(1))
		p.want("kept", "1")
	})
}

// A pod that leaves while it reads the stores must not become ready without their entries.
func TestLeaveWhileReading(t *testing.T) {
	each(t, []string{"Leave", "Shutdown"}, func(d *deployment, how string) {
		d.start().set("kept", "1", stored)
		d.crashAll()
		d.rule = func(p *pod, c call) verdict { return failIf(readsSegment(c) && !strings.HasPrefix(c.Key, p.prefix())) }
		d.patience = time.Minute
		var node *grapevine.Node
		d.At(d.Now()+20*time.Second, func() {
			if how == "Leave" {
				node.Leave(d.Context())
			} else {
				node.Shutdown(d.Context())
			}
		})
		setup := func(n *grapevine.Node) error {
			node = n
			return nil
		}
		if _, err := d.tryStart(func(p *pod) { p.cfg.Setup = setup }); err == nil {
			d.Error("Start = nil, want an error")
		}
	})
}

// A pod reads the table, and then waits for seeds that it cannot reach. They take its store over again and again, and delete a key that it
// holds. Its absence must not lapse between two takeovers.
func TestWaitingPodUndoesNoDeletion(t *testing.T) {
	shortrun.Skip(t, "simulates many takeovers")
	each(t, []string{"future version", "short ping"}, func(d *deployment, how string) {
		d.patience, d.common = day, []option{budget(100)}
		if how == "short ping" {
			d.common = append(d.common, tuned(func(c *gossip.Config) { c.Timers.Ping = 200 * time.Millisecond }))
		}
		old := d.startN(2)[0]
		d.RunFor(2 * time.Minute)
		old.set("job:token", "valid", stored)
		if how == "future version" {
			old.set("other", "1", versioned(old.now().Add(2*time.Hour)))
		}
		d.RunFor(2 * time.Minute)
		end := d.Now() + 20*time.Minute
		d.Faults(fault.Fault{Kind: fault.Partition, At: d.Now(), For: end - d.Now(), Nodes: []int{0, 1}})
		d.startLater(func(*pod) {}, waitReady)
		d.RunFor(time.Minute)
		d.until(5*time.Minute, "the store is gone", func() bool { return d.stores() == 2 })
		d.RunFor(time.Minute)
		old.set("job:token", "", stored)
		for range 8 {
			old.churn(150)
		}
		d.RunFor(end + 2*time.Minute - d.Now())
		old.want("job:token", "")
	})
}
