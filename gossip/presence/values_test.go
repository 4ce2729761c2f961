package presence_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// When the newest tab closes, host 0 writes the oldest value again, with the newest timestamp.
func TestClosingATabDoesNotReviveTheOldestValue(t *testing.T) {
	withFleet(t, fleetConfig{hosts: 2}, func(f fleet) {
		f.enter(0, "ann", "oldest")
		f.s.RunFor(time.Second)
		f.enter(1, "ann", "newer")
		f.s.RunFor(time.Second)
		tab := f.enter(0, "ann", "newest")
		f.s.RunFor(time.Second)
		f.want("with three tabs", "ann", "newest")
		tab.Leave()
		f.s.RunFor(time.Second)
		f.want("after Leave", "ann", "newer")
	})
}

func TestEndedSessionLosesItsValue(t *testing.T) {
	withFleet(t, fleetConfig{hosts: 3}, func(f fleet) {
		first := f.enter(0, "ann", "online")
		f.s.RunFor(time.Second)
		second := f.enter(1, "ann", "in a call")
		f.s.RunFor(time.Second)
		second.Leave()
		f.s.RunFor(time.Second)
		f.want("after the second session has ended", "ann", "online")
		first.Leave()
		for range 5 {
			f.s.RunFor(time.Second / 2)
			f.want("after both sessions have ended", "ann", "online")
		}
	})
}

// A node corrects its timestamps by its peers' clocks, except in the first moments after a jump.
func TestLatestValueWinsDespiteSkew(t *testing.T) {
	withFleet(t, fleetConfig{hosts: 3}, func(f fleet) {
		phone := f.enter(1, "ann", "online")
		f.s.Faults(fault.Fault{Kind: fault.Clock, At: f.s.Now(), For: time.Hour, Nodes: []int{0}, Amount: 30})
		f.s.RunFor(30 * time.Second)
		f.enter(0, "ann", "away")
		f.s.RunFor(5 * time.Second)
		f.want("after Enter", "ann", "away")
		f.check(phone.Update(f.s.Context(), "busy"))
		f.s.RunFor(5 * time.Second)
		f.want("after Update", "ann", "busy")
	})
}

func TestUpdatesInAPartition(t *testing.T) {
	withFleet(t, fleetConfig{hosts: 4}, func(f fleet) {
		a, b := f.enter(0, "ann", "a1"), f.enter(2, "ann", "b1")
		f.s.RunFor(time.Second)
		f.Partition(0, 1)
		f.s.RunFor(15 * time.Second)
		f.check(b.Update(f.s.Context(), "b2"))
		f.s.RunFor(time.Second)
		f.check(a.Update(f.s.Context(), "a2"))
		f.Heal()
		f.s.RunFor(time.Minute)
		f.want("after healing", "ann", "a2")
	})
}

func TestUndecodableValueIsReported(t *testing.T) {
	panics := gossip.JSON[int]()
	panics.Decode = func([]byte) (int, error) { panic("secret") }
	for name, codec := range map[string]gossip.Codec[int]{"error": gossip.JSON[int](), "panic": panics} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := gossiptest.StartNode(t, nil, grapevine.Config{Logger: slog.New(slog.DiscardHandler)})
				numbers, err := presence.New(node.Gossip, "room", codec, nil)
				if err != nil {
					t.Fatal(err)
				}
				list := func(want map[string]int) []hook.CurrentProblem {
					synctest.Wait()
					if got := numbers.List("r"); !maps.Equal(got, want) {
						t.Errorf("List = %v, want %v", got, want)
					}
					return hook.Of(node.Gossip).Problems()
				}

				if _, err := enterRoom(t.Context(), node, "r", "old"); err != nil {
					t.Fatal(err)
				}
				if got := list(map[string]int{"old": 0}); len(got) != 0 {
					t.Errorf("with a user of the recipe, the problems are %v, want none", got)
				}
				newMember(t, node).enter("ann", "secret")
				got := list(map[string]int{"old": 0, "ann": 0})
				want := `user "ann" in room "r"`
				if name == "panic" {
					want += ": Codec.Decode must neither panic nor return a nil pointer as its error"
				}
				if len(got) != 1 || got[0].Subject != "room" || got[0].Cause.Error() != want {
					t.Errorf("the problems are %v, want one that names the roster, the room and the user", got)
				}
			})
		})
	}
}

// With a quota, a node that is full of users refuses only its own writes.
func TestNodeFullOfUsers(t *testing.T) {
	tune := func(_ int, c *grapevine.Config) {
		c.Configure = func(g *gossip.Config) { g.Limits = gossip.Limits{Bytes: 4 << 20, WriterBytes: 1 << 20} }
	}
	withFleet(t, fleetConfig{hosts: 2, tune: tune}, func(f fleet) {
		ctx, value := f.s.Context(), strings.Repeat("x", 30_000)
		var sessions []*presence.Session[string]
		for {
			session, err := f.App(0).roster.Enter(ctx, "r", fmt.Sprint(len(sessions)), value)
			if errors.Is(err, gossip.ErrLimit) {
				break
			}
			f.check(err)
			sessions = append(sessions, session)
		}
		f.s.RunFor(5 * time.Second)
		if got := []int{f.App(0).roster.Count("r"), f.App(1).roster.Count("r")}; !slices.Equal(got, []int{len(sessions), len(sessions)}) {
			f.s.Errorf("the hosts count %v users, want %d", got, len(sessions))
		}

		f.check(f.App(1).Put(ctx, "flag", []byte(value), nil))
		f.check(sessions[0].Update(ctx, strings.ToUpper(value)))
		sessions[1].Leave()
		f.enter(0, "a", value)
	})
}
