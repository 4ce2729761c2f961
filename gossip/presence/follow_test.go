package presence_test

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

func (m member) follow(ctx context.Context) (map[string]string, iter.Seq[presence.Event[string]]) {
	m.t.Helper()
	users, changes, err := m.Follow(ctx, "r")
	if err != nil {
		m.t.Fatal(err)
	}
	return users, changes
}

// apply applies an event to a follower's map, and returns an error if it does not fit.
func apply(users map[string]string, e presence.Event[string]) error {
	old, had := users[e.User]
	if had == (e.Kind == gossip.Added) || had && (old == e.Value) != (e.Kind == gossip.Deleted) {
		return fmt.Errorf("the event %+v does not fit the users %v", e, users)
	}
	users[e.User] = e.Value
	if e.Kind == gossip.Deleted {
		delete(users, e.User)
	}
	return nil
}

// Followers begin at different times and then stall, while many users come, change and go.
func TestSlowFollowersHoldABoundedLog(t *testing.T) {
	withPair(t, func(t *testing.T, a, _ member) {
		const followers, users, rounds = 5, 10, 40
		random := rand.New(rand.NewPCG(1, 2))
		ctx, cancel := context.WithCancel(t.Context())
		resume := make(chan struct{})
		var wg sync.WaitGroup
		var replicas []map[string]string
		var sessions [users]*presence.Session[string]
		for round := range rounds {
			if round%(rounds/followers) == 0 {
				replica, changes := a.follow(ctx)
				replicas = append(replicas, replica)
				wg.Go(func() {
					for e := range changes {
						if err := apply(replica, e); err != nil {
							t.Error(err)
						}
						<-resume
					}
				})
			}
			for i, old := range sessions {
				if old != nil {
					old.Leave()
				}
				sessions[i] = a.enter(fmt.Sprint(round/2, "-", i), "in")
				if err := sessions[i].Update(ctx, fmt.Sprint(random.IntN(2))); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(leaveDelay + time.Second)
		}
		// A follower may stall at any point of a round, when the room also lists the previous round's users during their delay.
		// Between two positions, each user of either has a change. The log may double before it is compacted again.
		const listed = 2 * users
		const compacted = followers * 2 * listed
		if got, limit := presence.Backlog(a.Roster, "r"), 2*compacted+64; got > limit {
			t.Errorf("the log has %d changes, want at most %d", got, limit)
		}

		close(resume)
		synctest.Wait()
		if got := presence.Backlog(a.Roster, "r"); got != 0 {
			t.Errorf("after the followers have caught up, the log has %d changes, want 0", got)
		}
		cancel()
		wg.Wait()
		for _, replica := range replicas {
			a.want(replica)
		}
	})
}

// Followers wake each other, so those that stall, are canceled or break must not keep the rest from their changes.
func TestFollowersDoNotHoldEachOtherUp(t *testing.T) {
	withPair(t, func(t *testing.T, a, _ member) {
		const followers, users = 40, 3
		var counts [followers]int
		var cancels [followers]context.CancelFunc
		for i := range followers {
			ctx, cancel := context.WithCancel(t.Context())
			cancels[i] = cancel
			_, changes := a.follow(ctx)
			go func() {
				for range changes {
					counts[i]++
					switch i % 4 {
					case 0:
						<-ctx.Done()
					case 1:
						return
					case 2:
						cancels[(i+4)%followers]()
					}
				}
			}()
		}
		synctest.Wait()
		for i := range users {
			a.enter(fmt.Sprint(i), "in")
		}
		synctest.Wait()
		for i := 3; i < followers; i += 4 {
			if counts[i] != users {
				t.Errorf("follower %d has got %d events, want %d", i, counts[i], users)
			}
		}
	})
}

func TestFollowAll(t *testing.T) {
	withPair(t, func(t *testing.T, a, b member) {
		enter := func(room string) *presence.Session[string] {
			session, err := a.Enter(t.Context(), room, "ann", "in "+room)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			return session
		}
		first := enter("")
		b.follow(t.Context()) // A follower does not make a room exist.
		ctx, cancel := context.WithCancel(t.Context())
		rooms, changes, err := b.FollowAll(ctx)
		if err != nil || len(rooms) != 1 || !maps.Equal(rooms[""], map[string]string{"ann": "in "}) {
			t.Fatalf("FollowAll = %v, %v, want ann in the room without a name", rooms, err)
		}

		enter("a:b")
		first.Leave()
		time.Sleep(leaveDelay + time.Second)
		time.AfterFunc(time.Second, cancel)
		want := []presence.Event[string]{
			{Kind: gossip.Added, Room: "a:b", User: "ann", Value: "in a:b"},
			{Kind: gossip.Deleted, Room: "", User: "ann", Value: "in "},
		}
		if got := slices.Collect(changes); !slices.Equal(got, want) {
			t.Errorf("changes = %v, want %v", got, want)
		}
	})
}

// The followers of one room wake together and write, so a second run of the seed differs unless the simulator orders them.
func TestFollowersAreReproducible(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "all")
	gossiptest.RunSeeds(t, seeds(), func(s *gossiptest.Sim) {
		c := newChat(s, 3, nil)
		for i := range 12 {
			n := c.App(i % 2)
			_, changes, err := n.roster.Follow(s.Context(), "lobby")
			if err != nil {
				s.Fatal(err)
			}
			go func() {
				for e := range changes {
					_ = n.Put(s.Context(), "last", fmt.Append(nil, i, e), nil) // fails once the node stops
				}
			}()
		}
		quit := c.connect(0, "quits", 3)
		c.connect(2, "crashes", 3)
		s.RunFor(time.Second)
		quit()
		c.begin(fault.Fault{Kind: fault.Crash, Nodes: []int{2}, For: 12 * time.Second})
		s.RunFor(15 * time.Second)
		c.expect(6, 6, 0, 1)
	})
}
