package presence_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// Host 0 remains alone. It postpones its own user's leave only while it may be cut off.
func TestLastNode(t *testing.T) {
	for _, test := range []struct {
		name      string
		steps     func(fleet)
		isDelayed bool
	}{
		{name: "the others have left", steps: func(f fleet) { f.play(1, "Shutdown"); f.play(2, "Shutdown") }},
		{name: "one failed long before the other left", steps: func(f fleet) { f.play(1, "crash 20s"); f.play(2, "Shutdown") }},
		{name: "the others failed long ago", steps: func(f fleet) { f.play(1, "crash"); f.play(2, "crash 70s") }},
		{name: "the others have just failed", steps: func(f fleet) { f.play(1, "crash"); f.play(2, "crash 10s") }, isDelayed: true},
		{name: "one left and the other failed", steps: func(f fleet) { f.play(1, "Shutdown"); f.play(2, "crash 10s") }, isDelayed: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			withFleet(t, fleetConfig{hosts: 3}, func(f fleet) {
				test.steps(f)
				f.s.RunFor(time.Second)
				f.enter(0, "ann", "online").Leave()
				f.s.RunFor(leaveDelay + time.Second/2)
				if isListed := f.App(0).roster.Count("r") == 1; isListed != test.isDelayed {
					f.s.Errorf("after the delay, the user is listed: %t, want %t", isListed, test.isDelayed)
				}
			})
		})
	}
}

// play applies steps to a host. A step is a duration to wait, or one of the words below.
func (f fleet) play(host int, steps string) {
	f.s.Helper()
	for step := range strings.FieldsSeq(steps) {
		switch step {
		case "Enter":
			p := f.App(host)
			p.sessions = append(p.sessions, f.enter(host, "ann", "online"))
		case "EnterAway":
			p := f.App(host)
			p.sessions = append(p.sessions, f.enter(host, "ann", "away"))
		case "UpdateAway":
			f.check(f.App(host).sessions[0].Update(f.s.Context(), "away"))
		case "UpdateOnline":
			f.check(f.App(host).sessions[0].Update(f.s.Context(), "online"))
		case "ahead":
			f.setClock(host, time.Hour)
		case "behind":
			f.setClock(host, -time.Hour)
		case "pause": // for 25 s, during which the steps continue
			f.s.Faults(fault.Fault{Kind: fault.Pause, Nodes: []int{host}, At: f.s.Now(), For: 25 * time.Second})
			f.s.RunFor(time.Millisecond)
		case "Leave":
			for _, session := range f.App(host).sessions {
				session.Leave()
			}
		case "LeaveLast":
			sessions := f.App(host).sessions
			sessions[len(sessions)-1].Leave()
		case "drain":
			f.check(f.App(host).SetDraining(true))
		case "Shutdown":
			f.check(f.App(host).Shutdown(f.s.Context()))
			f.check(f.Stop(host))
		case "Stop":
			f.check(f.App(host).Stop(f.s.Context()))
			f.check(f.Stop(host))
		case "Close":
			f.check(f.Stop(host))
		case "crash":
			f.Crash(host)
		case "vanish":
			f.PowerOff(host)
		case "partition":
			f.Partition(host)
		case "heal":
			f.Heal()
		case "start":
			f.Start(host)
		default:
			d, err := time.ParseDuration(step)
			f.check(err)
			f.s.RunFor(d)
		}
	}
}

func TestRestartDelay(t *testing.T) {
	const delay = 15 * time.Second
	for _, test := range shortrun.Rows(3, []struct {
		steps  string
		delay  time.Duration
		leaves int64 // that each observer has reported after the last step
	}{
		{"Leave 3500ms", delay, 1},
		{"Shutdown 14s", delay, 0},
		{"Shutdown 16s", delay, 1},
		{"crash 25s", delay, 1},
		{"Shutdown 3500ms", 0, 1},
		{"crash 12s", 0, 1},
		{"Shutdown 8s start Enter 20s", delay, 0},
		{"Stop 8s start Enter 20s", delay, 0},
		{"Close 8s start Enter 20s", delay, 0},
		{"Shutdown start 8s Enter 20s", delay, 0},
		{"Close start 8s Enter 20s", delay, 0},
		{"crash 10s start Enter 20s", delay, 0},
		{"crash start 8s Enter 20s", delay, 0},
		{"Leave 1s Shutdown 8s start Enter 20s", delay, 0},
		{"Leave 5s Shutdown 4s start Enter 20s", delay, 1}, // the documented limit
		{"drain Leave 5s Shutdown 4s start Enter 20s", delay, 0},
		{"drain 70s Leave 5s Shutdown 4s start Enter 20s", delay, 0},
		{"Shutdown start 5s Enter 1s Leave 3500ms", delay, 1}, // The new run's session has the usual delay.
	}) {
		t.Run(fmt.Sprint(test.steps, " with ", test.delay), func(t *testing.T) {
			withFleet(t, fleetConfig{hosts: 3, options: &presence.Options{RestartDelay: test.delay}}, func(f fleet) {
				var leaves [3]atomic.Int64
				for host := 1; host < f.Len(); host++ {
					_, changes, err := f.App(host).roster.Follow(f.s.Context(), "r")
					f.check(err)
					go func() {
						for e := range changes {
							if e.Kind == gossip.Deleted {
								leaves[host].Add(1)
							}
						}
					}()
				}
				f.play(0, "Enter 1s "+test.steps)
				for host := 1; host < f.Len(); host++ {
					if got := leaves[host].Load(); got != test.leaves {
						f.s.Errorf("host %d has reported %d leaves, want %d", host, got, test.leaves)
					}
				}
			})
		})
	}
}

func TestSessionsRaceWithAShutdown(t *testing.T) {
	withFleet(t, fleetConfig{hosts: 3}, func(f fleet) {
		f.s.SkipCheck() // The calls race on purpose.
		var wg sync.WaitGroup
		for i := range 60 {
			session, r := f.enter(i%2, fmt.Sprint("u", i%5), "in"), f.App(i%2).roster
			for _, call := range []func(){
				func() { _ = session.Update(context.Background(), "x") }, // may come after Leave
				session.Leave,
				func() {
					if again, err := r.Enter(context.Background(), "r", "u0", "again"); err == nil {
						again.Leave()
					}
				},
			} {
				wg.Go(func() {
					time.Sleep(time.Duration(i) * time.Millisecond)
					call()
				})
			}
		}
		f.s.RunFor(20 * time.Millisecond)
		f.check(f.App(0).Shutdown(f.s.Context()))
		wg.Wait()
		f.s.RunFor(5 * time.Second)
		if n := presence.Size(f.App(1).roster) + presence.Size(f.App(2).roster); n != 0 {
			f.s.Errorf("the rosters hold %d items, want 0", n)
		}
	})
}

func TestUsersDoNotReturnFromDisk(t *testing.T) {
	tune := func(_ int, c *grapevine.Config) {
		c.Dir = "data"
		c.Persist = []string{"room:"}
	}
	withFleet(t, fleetConfig{hosts: 2, tune: tune}, func(f fleet) {
		f.play(0, "Enter 20s crash")
		f.play(1, "crash start")
		f.Start(0)
		for range 50 {
			f.want("after a restart", "ann", "")
			f.s.RunFor(100 * time.Millisecond)
		}
	})
}

func TestDialOnlyNodeIsCutOff(t *testing.T) {
	tune := func(host int, c *grapevine.Config) { c.DialOnly = host >= 2 }
	withFleet(t, fleetConfig{hosts: 4, tune: tune}, func(f fleet) {
		f.enter(2, "ann", "online")
		f.enter(3, "bob", "online")
		f.s.RunFor(time.Second)
		keepsBoth := func(seconds int) {
			for range 4 * seconds {
				f.s.RunFor(time.Second / 4)
				if f.App(2).roster.Count("r") != 2 {
					f.s.Fatal("the node that was cut off has reported a leave")
				}
			}
		}
		f.Partition(2)
		keepsBoth(20)
		f.Heal()
		keepsBoth(30)
		f.want("after healing", "ann", "online")
		f.play(3, "crash 30s")
		f.want("after a crash", "bob", "")
	})
}

// A joining node receives its contact's own writes first, and then those of the other nodes in the order of their IDs. It can
// therefore see the entries of a failed member before the suspicion that hides them.
func TestNewNodeDoesNotListTheUsersOfAFailedNode(t *testing.T) {
	tune := func(host int, c *grapevine.Config) {
		c.Configure = func(g *gossip.Config) { g.NodeID = gossip.NodeID(host + 1) }
	}
	for _, restartDelay := range []time.Duration{0, 15 * time.Second} {
		withFleet(t, fleetConfig{hosts: 3, options: &presence.Options{RestartDelay: restartDelay}, tune: tune}, func(f fleet) {
			for i := range 10 {
				f.enter(0, fmt.Sprint("gone", i), strings.Repeat("x", 30_000)) // The entries span several frames.
			}
			f.s.RunFor(time.Second)
			f.Crash(0)
			f.s.RunFor(30 * time.Second)
			f.s.Network(gossiptest.NetworkModel{Jitter: 1, Loss: 0.3}) // separates the frames in time

			// By the second restart, the suspicion is no longer among the contact's own writes.
			for _, host := range []int{1, 2, 1} {
				f.check(f.Stop(host))
				f.Start(host)
				f.check(f.App(host).WaitReady(f.s.Context()))
				if got := f.App(host).roster.Count("r"); got != 0 {
					f.s.Errorf("with a RestartDelay of %v, host %d lists %d users when it is ready, want 0", restartDelay, host, got)
				}
			}
		})
	}
}
