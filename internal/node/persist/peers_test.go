package persist

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// restart gives the node a previous run that had the seed "seed" and the given peers.
func (n *fakeNode) restart(alone bool, peers ...string) {
	seeds := newSeedList([]string{"seed"}, addrs("seed"), true).hashes("test")
	n.set(peersKey, string(encodePeers(peerSet{addrs(peers...), alone, seeds})))
	n.Peers.hasRunBefore = true
}

// resolve reports seeds that are written as addresses, and returns the result of NoteSeeds.
func (n *fakeNode) resolve(seeds ...string) bool {
	return n.Peers.NoteSeeds(seeds, addrs(seeds...), true)
}

// fallBackOnPeers has the node load its former peers as seeds.
func (n *fakeNode) fallBackOnPeers() {
	n.Peers.Previous(true)
	n.pass(0)
	n.Peers.Previous(true)
}

func (n *fakeNode) link(peers ...string) {
	var links []core.LinkInfo
	for _, a := range addrs(peers...) {
		links = append(links, core.LinkInfo{Admitted: true, Addr: a})
	}
	n.Peers.LinksChanged(links)
}

func (n *fakeNode) storedPeers() peerSet {
	peers, _ := decodePeers([]byte(n.value(peersKey)))
	return peers
}

func (n *fakeNode) wantPeers(alone bool, peers ...string) {
	n.t.Helper()
	if got := n.storedPeers(); got.alone != alone || !slices.Equal(got.addrs, addrs(peers...)) {
		n.t.Errorf("stored peers = %v, alone = %v, want %v, %v", got.addrs, got.alone, peers, alone)
	}
}

func TestOnlyUsableAddressesAreStored(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		unusable := addrs("", "self", "\xff", strings.Repeat("x", maxStoredAddr), "bad network")
		unusable[4].Network = "\xff"
		links := []core.LinkInfo{
			{Admitted: true, Addr: addr("a")},
			{Addr: addr("handshake")},
			{Admitted: true, Caller: true, Addr: addr("caller")},
			{Admitted: true, DialOnly: true, Addr: addr("dial-only")},
		}
		for _, a := range unusable {
			links = append(links, core.LinkInfo{Admitted: true, Addr: a})
		}
		n.Peers.LinksChanged(links)
		n.pass(firstPeersWrite)
		n.wantPeers(false, "a")
		n.Peers.writeFinal(append(unusable, addrs("a", "b")...))
		n.pass(0)
		n.wantPeers(false, "a", "b")
	})
}

func TestPeersWithoutStoreDoNothing(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		n.cfg.Store = nil
		n.resolve("seed")
		n.link("a")
		n.Peers.Check(true)
		_, others, isPartial := n.Peers.Previous(true)
		n.pass(time.Hour)
		wantEqual(n, "others", others, core.NoOthers)
		wantEqual(n, "isPartial", isPartial, false)
		wantEqual(n, "lines in the log", n.logged("\n"), 0)
	})
}

func TestPeersAreFrozenByLeave(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		n.link("a")
		n.Peers.Leave(addrs("b"))
		n.Peers.Leave(addrs("c"))
		n.link("d")
		n.Peers.Check(true)
		n.Peers.writeFinal(addrs("e"))
		n.pass(0)
		n.wantPeers(false, "a", "b")
	})
}

func TestPeersAreWrittenOnlyAfterChanges(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		for i, change := range []func(){
			func() { n.link("a") },
			func() { n.link("b") },
			func() { n.Peers.Check(true) },
			func() { n.Peers.Check(false) },
			func() { n.Peers.NoteSeeds(nil, addrs("x"), false) },
			func() { n.Peers.NoteSeeds([]string{"db"}, addrs("x"), true) },
			func() { n.Peers.NoteSeeds([]string{"db"}, addrs("y"), true) },
			func() { n.cluster = "adopted"; n.link("b") },
		} {
			change()
			n.pass(firstPeersWrite)
			wantEqual(n, fmt.Sprint("writes after change ", i), n.puts[peersKey], i+1)
			n.pass(2 * peersWriteInterval)
			change()
			n.pass(2 * peersWriteInterval)
			wantEqual(n, fmt.Sprint("writes after repeating change ", i), n.puts[peersKey], i+1)
		}
	})
}

// TestIdleCallsDoNotHastenWrite checks that a write waits for further links from the time of the change.
func TestIdleCallsDoNotHastenWrite(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		n.link("a")
		n.pass(2 * peersWriteInterval)
		n.link("a")
		n.Peers.Check(false)
		n.pass(firstPeersWrite - time.Second)
		n.link("b")
		n.pass(2 * time.Second)
		n.wantPeers(false, "a")
	})
}

// TestNodeThatIsAloneKeepsItsRecord checks what a restarted node stores when it becomes ready as the only member.
func TestNodeThatIsAloneKeepsItsRecord(t *testing.T) {
	for _, tt := range []struct {
		name            string
		wasAlone        bool
		run             func(*fakeNode)
		wantAlone       bool
		wantPeer        string
		wantPeersWrites int
	}{
		{"waited in vain", false, (*fakeNode).fallBackOnPeers, true, "old", 1},
		{"was alone before", true, (*fakeNode).fallBackOnPeers, true, "old", 0},
		{"has had a link", false, func(n *fakeNode) { n.fallBackOnPeers(); n.link("new") }, true, "new", 1},
		{"has other seeds", false, func(n *fakeNode) { n.resolve("other"); n.pass(time.Second) }, false, "old", 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withNode(t, func(n *fakeNode) {
				n.restart(tt.wasAlone, "old")
				before := n.storedPeers().seeds
				n.resolve()
				tt.run(n)
				n.Peers.Check(true)
				n.pass(firstPeersWrite)
				n.wantPeers(tt.wantAlone, tt.wantPeer)
				wantEqual(n, "writes", n.puts[peersKey], tt.wantPeersWrites)
				wantEqual(n, "the old hashes remain", n.storedPeers().seeds.equal(before), tt.wantPeer == "old")
			})
		})
	}
}

func TestFirstStartDoesNotWaitForPeers(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		n.resolve("seed")
		for range 2 {
			_, others, isPartial := n.Peers.Previous(false)
			wantEqual(n, "others", others, core.NoOthers)
			wantEqual(n, "isPartial", isPartial, false)
			n.pass(peersReadDelay / 3)
		}
		wantEqual(n, "early reads", n.gets[peersKey], 0)
		n.pass(peersReadDelay / 2)
		wantEqual(n, "calls of SeedsChanged", n.seedsChanged, 1)
		n.Peers.Previous(false)
		n.pass(time.Hour)
		wantEqual(n, "reads", n.gets[peersKey], 1)
		wantEqual(n, "calls of SeedsChanged", n.seedsChanged, 2)
		_, _, isPartial := n.Peers.Previous(true)
		wantEqual(n, "isPartial without peers", isPartial, false)
		wantEqual(n, "lines in the log", n.logged("\n"), 0)
	})
}

func TestFormerPeersAsSeeds(t *testing.T) {
	for _, hasIncarnation := range []bool{false, true} {
		withNode(t, func(n *fakeNode) {
			want := func(failing bool, wantAddrs int, wantOthers core.Others, wantPartial bool) {
				n.t.Helper()
				got, others, isPartial := n.Peers.Previous(failing)
				if len(got) != wantAddrs || others != wantOthers || isPartial != wantPartial {
					n.t.Errorf("Previous(%v) = %v, %v, %v, want %d addresses, %v, %v",
						failing, got, others, isPartial, wantAddrs, wantOthers, wantPartial)
				}
			}
			n.restart(false, "old")
			n.Peers.hasRunBefore = hasIncarnation
			n.setBroken("get "+peersKey, true)
			want(!hasIncarnation, 0, core.SomeOthers, true)
			n.pass(2 * storedPeersWindow)
			want(false, 0, core.SomeOthers, true)

			n.setBroken("get "+peersKey, false)
			n.pass(5 * time.Second)
			wantEqual(n, "calls of SeedsChanged after the read", n.seedsChanged, 1)
			want(false, 1, core.NoOthers, true)
			want(false, 1, core.NoOthers, true)
			n.pass(storedPeersWindow)
			wantEqual(n, "calls of SeedsChanged after the wait", n.seedsChanged, 2)
			want(false, 0, core.NoOthers, false)
			want(true, 1, core.NoOthers, true)
			wantEqual(n, "probes", len(n.probes), 0)

			n.link("a")
			wantEqual(n, "mayProbe", n.Peers.mayProbe(), false)
			n.link("b")
			n.pass(storedPeersWindow)
			wantEqual(n, "calls of SeedsChanged after a link", n.seedsChanged, 3)
			want(true, 0, core.NoOthers, false)
		})
	}
}

// TestReadyNodeDoesNotWaitForRead checks that a node without resolvers, which is ready at once, only hears of peers that exist.
func TestReadyNodeDoesNotWaitForRead(t *testing.T) {
	for _, peers := range [][]string{nil, {"old"}} {
		withNode(t, func(n *fakeNode) {
			ready := core.New(core.Config{Node: 7, Timers: n.cfg.Timers})
			ready.Step(n.cfg.Jobs.Now(), core.Input{Kind: core.InStart})
			n.cfg.Core = func() *core.Core { return ready }
			n.restart(false, peers...)
			_, others, _ := n.Peers.Previous(true)
			wantEqual(n, "others", others, core.NoOthers)
			n.pass(0)
			wantEqual(n, "calls of SeedsChanged", n.seedsChanged, len(peers))
		})
	}
}

func TestProbeBesideNodesThatAreNotReady(t *testing.T) {
	for _, isRead := range []bool{false, true} {
		withNode(t, func(n *fakeNode) {
			n.restart(false, "old")
			n.resolve("other")
			if isRead {
				n.pass(time.Second)
			}
			wantEqual(n, "mayProbe without a link", n.Peers.mayProbe(), false)
			n.link("other")
			wantEqual(n, "mayProbe", n.Peers.mayProbe(), true)
			n.Peers.probe()
			wantEqual(n, "mayProbe again", n.Peers.mayProbe(), false)
			wantEqual(n, "isPartial", n.resolve("other"), false)
			n.pass(time.Hour)
			wantEqual(n, "probes", len(n.probes), 1)
			wantEqual(n, "reads", n.gets[peersKey], 1)
			wantEqual(n, "calls of SeedsChanged", n.seedsChanged, 0)
			wantEqual(n, "warnings", n.logged("WARN"), 0)
		})
	}
	withNode(t, func(n *fakeNode) {
		n.link("other")
		wantEqual(n, "mayProbe in the first run", n.Peers.mayProbe(), false)
	})
}

func TestUnreadPeersDelayReadiness(t *testing.T) {
	for _, recovers := range []bool{false, true} {
		withNode(t, func(n *fakeNode) {
			n.restart(false, "old")
			n.setBroken("get "+peersKey, true)
			n.link("other")
			n.Peers.probe()
			n.pass(time.Second)
			wantEqual(n, "calls of SeedsChanged", n.seedsChanged, 1)
			wantEqual(n, "isPartial", n.resolve("other"), true)
			if recovers {
				n.setBroken("get "+peersKey, false)
				n.pass(5 * time.Second)
			} else {
				n.pass(storedPeersWindow)
			}
			wantEqual(n, "calls of SeedsChanged in the end", n.seedsChanged, 2)
			wantEqual(n, "isPartial in the end", n.resolve("other"), false)
		})
	}
}

func TestRoundsOfProbes(t *testing.T) {
	for _, tt := range []struct {
		name          string
		run           func(*fakeNode)
		reads, rounds int // in the first 10 s
	}{
		{"seed is down", func(n *fakeNode) { n.resolve("seed"); n.resolve("seed") }, 1, 4},
		{"peers were read before", func(n *fakeNode) { n.fallBackOnPeers(); n.resolve("seed") }, 1, 4},
		{"node leaves", func(n *fakeNode) { n.resolve("seed"); n.pass(time.Second); n.Peers.Leave(nil) }, 1, 1},
		{"seeds change", func(n *fakeNode) { n.resolve("seed"); n.pass(time.Second); n.resolve("other") }, 1, 1},
		{"no peers", func(n *fakeNode) { n.restart(false); n.resolve("seed") }, 1, 0},
		{"seed answers", func(n *fakeNode) { n.resolve("seed"); n.link("seed") }, 0, 0},
		{"no seed", func(n *fakeNode) { n.resolve() }, 0, 0},
		{"no cluster ID", func(n *fakeNode) { n.cluster = ""; n.resolve("seed") }, 0, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withNode(t, func(n *fakeNode) {
				n.restart(false, "old")
				tt.run(n)
				n.pass(10 * time.Second)
				wantEqual(n, "reads", n.gets[peersKey], tt.reads)
				wantEqual(n, "rounds", len(n.probes), tt.rounds)
				if tt.rounds > 0 {
					n.pass(time.Hour)
					wantEqual(n, "lines about the probes", n.logged("no seed has answered"), 1)
				}
			})
		})
	}
}

func TestWarningAboutChangedSeeds(t *testing.T) {
	for _, tt := range []struct {
		name string
		run  func(*fakeNode)
		want int
	}{
		{"linked to a former peer", func(n *fakeNode) { n.link("old") }, 1},
		{"redirected", func(n *fakeNode) { n.link("new"); n.members = addrs("old"); n.pass(storedPeersWindow) }, 1},
		{"linked to another node", func(n *fakeNode) { n.link("new"); n.pass(storedPeersWindow); n.link("old") }, 0},
		{"shares a seed", func(n *fakeNode) { n.resolve("seed", "other"); n.link("old") }, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withNode(t, func(n *fakeNode) {
				n.restart(false, "old")
				n.resolve()
				n.fallBackOnPeers()
				tt.run(n)
				wantEqual(n, "warnings", n.logged("seeds have changed"), tt.want)
			})
		})
	}
}

func TestSeedsThatAreStored(t *testing.T) {
	for _, tt := range []struct {
		name string
		run  func(*fakeNode)
		want string
	}{
		{"changed before the first link", func(n *fakeNode) { n.resolve("a"); n.resolve("b"); n.link("x") }, "b"},
		{"resolved after the first link", func(n *fakeNode) { n.link("x"); n.resolve("b") }, "b"},
		{"changed to strangers", func(n *fakeNode) { n.resolve("b"); n.link("x"); n.resolve("a") }, "b"},
		{"changed to a member", func(n *fakeNode) { n.resolve("b"); n.link("x"); n.resolve("x") }, "x"},
		{"partly unknown", func(n *fakeNode) { n.resolve("b"); n.link("x"); n.Peers.NoteSeeds(nil, addrs("x"), false) }, "b"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withNode(t, func(n *fakeNode) {
				n.members = addrs("x")
				n.cluster = ""
				tt.run(n)
				n.pass(firstPeersWrite)
				want := seedHashes{Names: hashOf(tt.want), Addrs: []string{hashOf("mem", tt.want)}}
				wantEqual(n, "hashes", fmt.Sprint(n.storedPeers().seeds), fmt.Sprint(want))
			})
		})
	}
}

func TestComparisonOfSeeds(t *testing.T) {
	list := func(names string, addrs ...string) seedList { return seedList{names, addrs} }
	for _, tt := range []struct {
		now, last                       seedList
		isSame, hasReplaced, supersedes bool
	}{
		{now: list("db", "a", "b"), last: list("db", "b", "c"), isSame: true, supersedes: true},
		{now: list("db", "a"), last: list("db", "b"), supersedes: true},
		{now: list("db"), last: list("db", "a")},
		{now: list(""), last: list("db", "a")},
		{now: list("", "a"), last: list("db", "a"), isSame: true, supersedes: true},
		{now: list("db", "a"), last: list("", "a"), isSame: true, supersedes: true},
		{now: list("db", "a"), last: list(""), supersedes: true},
		{now: list("other", "a"), last: list("db", "a"), supersedes: true},
		{now: list("other"), last: list("db", "a"), hasReplaced: true, supersedes: true},
	} {
		last := tt.last.hashes("test")
		got := [3]bool{tt.now.hashes("test").isSameDeployment(last), tt.now.hasReplaced(last), tt.now.supersedes(last)}
		if want := [3]bool{tt.isSame, tt.hasReplaced, tt.supersedes}; got != want {
			t.Errorf("%v after %v: isSameDeployment, hasReplaced, supersedes = %v, want %v", tt.now, tt.last, got, want)
		}
		if tt.now.hashes("other").isSameDeployment(last) || tt.now.hashes("").isSameDeployment(tt.last.hashes("")) {
			t.Errorf("%v after %v: isSameDeployment = true with another cluster ID, or without one", tt.now, tt.last)
		}
	}
}

// TestLateReadIsIgnored checks that the former peers are not used once the node has been linked for storedPeersWindow.
func TestLateReadIsIgnored(t *testing.T) {
	withNode(t, func(n *fakeNode) {
		n.restart(false, "old")
		n.getTime = 2 * storedPeersWindow
		n.link("a")
		n.Peers.probe()
		n.pass(time.Hour)
		wantEqual(n, "probes", len(n.probes), 0)
	})
}

// TestLargestRecordIsReadable checks that the hashes fit in the limit that decodePeers applies.
func TestLargestRecordIsReadable(t *testing.T) {
	var peers, seeds []string
	for i := range 1000 {
		seeds = append(seeds, fmt.Sprint(i))
	}
	for range MaxStoredPeers {
		peers = append(peers, strings.Repeat("<", maxStoredAddr-len("mem")))
	}
	want := peerSet{addrs(peers...), true, newSeedList(seeds, addrs(seeds...), true).hashes("test")}
	if got, err := decodePeers(encodePeers(want)); err != nil || !got.equal(want) {
		t.Errorf("decodePeers = %v, %v, want %v", got, err, want)
	}
}
