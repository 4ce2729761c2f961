package presence_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A user who keeps a tab on a healthy node never leaves, whatever happens to the node of the other tab.
func TestSecondTabEnds(t *testing.T) {
	users := crowd()
	for _, test := range []struct {
		name string
		end  func(c chat, disconnect func())
	}{
		{"withdraw", func(_ chat, disconnect func()) { disconnect() }},
		{"withdraw and leave", func(c chat, disconnect func()) { disconnect(); _ = c.Stop(1) }},
		{"leave", func(c chat, _ func()) { _ = c.Stop(1) }},
		{"crash", func(c chat, _ func()) { c.Crash(1) }},
		{"crash and restart", func(c chat, _ func()) { c.Crash(1); c.Start(1) }},
		{"pause", func(c chat, disconnect func()) {
			c.begin(fault.Fault{Kind: fault.Pause, Nodes: []int{1}, For: 20 * time.Second})
			c.s.RunFor(30 * time.Second)
			disconnect()
		}},
		{"withdraw while the first node is paused", func(c chat, disconnect func()) {
			c.begin(fault.Fault{Kind: fault.Pause, Nodes: []int{0}, For: 4 * time.Second})
			disconnect()
		}},
		{"withdraw while the first node is slow", func(c chat, disconnect func()) {
			c.begin(fault.Fault{Kind: fault.HostRate, Nodes: []int{0}, Amount: 2000, For: 15 * time.Second})
			disconnect()
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c := newChat(s, 3, nil)
				first := c.connect(0, "u", users)
				s.RunFor(time.Second)
				second := c.connect(1, "u", users)
				s.RunFor(time.Second)
				test.end(c, second)
				s.RunFor(20 * time.Second)
				c.expect(users, 0, 0, 2)
				first()
				s.RunFor(leaveDelay + time.Second)
				c.expect(users, users, 0, 2)
			})
		})
	}
}

func TestTabsOnOneNode(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newChat(s, 2, nil)
		first, second, third := c.connect(0, "u", 1), c.connect(0, "u", 1), c.connect(0, "u", 1)
		third()
		first()
		s.RunFor(2 * leaveDelay)
		c.expect(1, 0, 0, 1)

		second() // The user reloads the only page.
		s.RunFor(leaveDelay - time.Second)
		reloaded := c.connect(0, "u", 1)
		s.RunFor(2 * leaveDelay)
		c.expect(1, 0, 0, 1)

		reloaded()
		s.RunFor(leaveDelay + time.Second)
		c.expect(1, 1, 0, 1)
	})
}

// Each user has two tabs, on neighboring nodes. The nodes close their connections and restart in turn.
func TestTwoTabsDuringADeploy(t *testing.T) {
	const hosts = 4
	users := crowd() / 4
	for _, pause := range []time.Duration{0, 3 * time.Second} {
		t.Run(fmt.Sprint("shutdown after ", pause), func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c := newChat(s, hosts+1, func(host int, change roomChange) {
					if !change.joined {
						s.Errorf("host %d reports a false leave: %+v", host, change)
					}
				})
				connect := func(host int) (disconnect func()) {
					a, b := c.connect(host, fmt.Sprint(host, "-"), users), c.connect(host, fmt.Sprint((host+1)%hosts, "-"), users)
					s.RunFor(time.Second)
					return func() { a(); b() }
				}
				var disconnect [hosts]func()
				for host := range hosts {
					disconnect[host] = connect(host)
				}
				for host := range hosts {
					disconnect[host]()
					s.RunFor(pause)
					if err := errors.Join(c.App(host).Shutdown(s.Context()), c.Stop(host)); err != nil {
						s.Fatal(err)
					}
					c.Start(host)
					s.RunFor(5 * time.Second)
					connect(host)
				}
				c.expect(hosts*users, 0, 0, 1, 2, 3, 4)
			})
		})
	}
}

// Users move from host 0 to host 1. Host 2 hears of the old connections' end first, because its path from host 1 is slow.
// The last case is the documented limit.
func TestMove(t *testing.T) {
	users := crowd()
	for _, test := range []struct {
		name   string
		late   time.Duration // how long the new keys take to reach host 2
		leaves int
	}{
		{name: "prompt"},
		{name: "within the delay", late: leaveDelay - time.Second},
		{name: "beyond the delay", late: leaveDelay + time.Second, leaves: users},
	} {
		t.Run(test.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c := newChat(s, 3, nil)
				old := c.connect(0, "u", users)
				s.RunFor(time.Second)
				if test.late > 0 {
					c.begin(fault.Fault{Kind: fault.OneWay, Nodes: []int{1}, To: []int{0, 2}, For: test.late})
				}
				c.connect(1, "u", users)
				old()
				s.RunFor(30 * time.Second)
				c.expect(users, 0, 1)
				c.expect(users+test.leaves, test.leaves, 2)
			})
		})
	}
}

// A node that was paused or cut off reports only the users who have really left meanwhile.
func TestAbsentNodeReportsNoFalseLeaves(t *testing.T) {
	const users = 10
	for _, kind := range []fault.Kind{fault.Pause, fault.Partition} {
		for _, hosts := range []int{3, 12} {
			t.Run(fmt.Sprint(kind, " among ", hosts), func(t *testing.T) {
				if hosts > 3 && testing.Short() {
					t.Skip("simulates many nodes")
				}
				gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
					c := newChat(s, hosts, nil)
					for host := 1; host < hosts; host++ {
						c.connect(host, fmt.Sprint("stays on ", host, "-"), users)
					}
					quit, move := c.connect(1, "quits", users), c.connect(1, "moves", users)
					s.RunFor(40 * time.Second) // The links become quiet.
					c.begin(fault.Fault{Kind: kind, Nodes: []int{0}, For: 20 * time.Second})
					quit()
					move()
					c.connect(2, "moves", users)
					s.RunFor(45 * time.Second)
					c.expect((hosts+1)*users, users, 0, 1, 2)
				})
			})
		}
	}
}

// A node is paused in the middle of the delay, and learns only afterward that the users have reconnected.
func TestPauseIsNotPartOfTheDelay(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newChat(s, 3, nil)
		disconnect := c.connect(1, "u", 10)
		s.RunFor(time.Second)
		disconnect()
		s.RunFor(time.Second / 2)
		c.begin(fault.Fault{Kind: fault.Pause, Nodes: []int{0}, For: 20 * time.Second})
		c.connect(2, "u", 10)
		s.RunFor(30 * time.Second)
		c.expect(10, 0, 0, 1, 2)
	})
}

func TestOnlySurvivorReportsLeaves(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newChat(s, 2, nil)
		c.connect(1, "u", 10)
		s.RunFor(time.Second)
		c.Crash(1)
		s.RunFor(maxIsolation)
		c.expect(10, 0, 0)
		s.RunFor(10 * time.Second)
		c.expect(10, 10, 0)
	})
}

func TestSingleNodeReportsLeavesPromptly(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newChat(s, 1, nil)
		disconnect := c.connect(0, "u", 10)
		s.RunFor(time.Second)
		disconnect()
		s.RunFor(leaveDelay + time.Second)
		c.expect(10, 10, 0)
	})
}

func TestNewNodeMarksReplayedJoins(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newChat(s, 2, nil)
		c.connect(0, "early", 1)
		c.Crash(1)
		c.Start(1)
		s.RunFor(5 * time.Second)
		c.connect(0, "late", 1)
		s.RunFor(time.Second)
		want := []roomChange{{room: "lobby", user: "early0", joined: true, replay: true}, {room: "lobby", user: "late0", joined: true}}
		if got := c.App(1).reports(); !slices.Equal(got, want) {
			s.Errorf("reports = %+v, want %+v", got, want)
		}
	})
}

// While report is blocked, more keys change than the buffer of a watch with the option Every would hold.
func TestSlowReport(t *testing.T) {
	users := 600
	if testing.Short() {
		users = 10
	}
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newChat(s, 2, nil)
		quit, reload, move := c.connect(0, "quits", users), c.connect(0, "reloads", users), c.connect(0, "moves", users)
		s.RunFor(time.Second)
		n, resume := c.App(1), make(chan struct{})
		n.observe(func(roomChange) { <-resume })
		c.connect(0, "blocks the report", 1)
		s.RunFor(time.Second)
		quit()
		reload()
		move()
		s.RunFor(2 * leaveDelay)
		c.connect(0, "reloads", users)
		c.connect(1, "moves", users)
		s.RunFor(2 * leaveDelay)
		close(resume)
		s.RunFor(leaveDelay + time.Second)
		c.expect(3*users+1, users, 1)
	})
}

func TestRoomsIgnoreOtherKeys(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newChat(s, 1, nil)
		for _, key := range []string{"room:", "room:lobby:topic", "room:%:u:1", "room:lobby:%:1", "room:lobby:u:1:2"} {
			if err := c.App(0).Put(s.Context(), key, nil, &gossip.WriteOptions{TTL: time.Second}); err != nil {
				s.Fatal(err)
			}
		}
		s.RunFor(2 * leaveDelay)
		c.expect(0, 0, 0)
	})
}

// A canceled follower does not get the leaves that are pending.
func TestFollowEndsWithItsContext(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newChat(s, 1, nil)
		disconnect := c.connect(0, "u", 1)
		ctx, cancel := context.WithCancel(s.Context())
		s.At(s.Now()+time.Second, disconnect)
		s.At(s.Now()+2*time.Second, cancel)
		users, changes, err := c.App(0).roster.Follow(ctx, "lobby")
		if err != nil || len(users) != 1 {
			s.Fatalf("Follow = %v, %v, want one user", users, err)
		}
		ended := make(chan int, 1)
		go func() { ended <- len(slices.Collect(changes)) }()
		s.RunFor(2 * leaveDelay)
		if len(ended) == 0 {
			s.Fatal("the iterator has not ended")
		}
		if n := <-ended; n != 0 {
			s.Errorf("the iterator has yielded %d events, want 0", n)
		}
	})
}
