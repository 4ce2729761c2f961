package presence_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// The kernel of a paused process accepts connections, so host 0 keeps opening links whose handshake is never answered.
func TestUnansweredLinksDoNotEndIsolation(t *testing.T) {
	for _, paused := range [][]int{{1, 2}, {0, 1, 2}} {
		for _, d := range []time.Duration{20 * time.Second, 50 * time.Second} {
			t.Run(fmt.Sprint(len(paused), " hosts pause for ", d), func(t *testing.T) {
				gossiptest.RunSeeds(t, seeds(), func(s *gossiptest.Sim) {
					c := newChat(s, 3, nil)
					for host := range c.Len() {
						c.connect(host, fmt.Sprint(host, "-"), 5)
					}
					s.RunFor(time.Minute)
					c.begin(fault.Fault{Kind: fault.Pause, Nodes: paused, For: d})
					s.RunFor(d + 30*time.Second)
					c.expect(15, 0, 0, 1, 2)
				})
			})
		}
	}
}

// Host 0 loses its last link whenever host 1 crashes. Together, those losses postpone a leave by at most a minute.
func TestPeerInACrashLoop(t *testing.T) {
	const restartDelay = 20 * time.Second
	for _, life := range []time.Duration{300 * time.Millisecond, time.Second} {
		t.Run(life.String(), func(t *testing.T) {
			withFleet(t, fleetConfig{hosts: 2, options: &presence.Options{RestartDelay: restartDelay}}, func(f fleet) {
				wantGone := func(user string, after time.Duration) {
					f.s.At(f.s.Now()+after, func() {
						if _, ok := f.App(0).roster.List("r")[user]; ok {
							f.s.Errorf("%s is still listed after %v", user, after)
						}
					})
				}
				f.play(1, "Enter 1s crash 6s")
				wantGone("ann", maxIsolation+restartDelay)
				for i := range 6 {
					if i < 3 {
						user := fmt.Sprint("local", i)
						f.enter(0, user, "online").Leave()
						wantGone(user, maxIsolation+leaveDelay+time.Second/2)
					}
					f.play(1, fmt.Sprint("25s start ", life, " crash"))
				}
			})
		})
	}
}

// A node that is cut off again, as soon as it has reconnected, waits for a whole minute again.
func TestRepeatedIsolation(t *testing.T) {
	withFleet(t, fleetConfig{hosts: 2}, func(f fleet) {
		f.play(1, "Enter 1s")
		r := f.App(0).roster
		for i := range 3 {
			f.Partition(0)
			f.s.RunFor(45 * time.Second)
			f.want(fmt.Sprint("in partition ", i), "ann", "online")
			f.Heal()
			f.s.Eventually(15*time.Second, "the entry returns", func() error {
				if nodes := r.Nodes("r", "ann"); len(nodes) != 1 {
					return fmt.Errorf("the user is on nodes %v", nodes)
				}
				return nil
			})
		}
	})
}
