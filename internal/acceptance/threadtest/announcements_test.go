package threadtest_test

import (
	"fmt"
	"maps"
	"runtime"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
)

// An announced key exists until all of its announcements have ended, and has the value of the latest.
func TestAnnouncedKeyLastsUntilLastWithdrawal(t *testing.T) {
	r, nodes := start(t, 2)
	n := nodes[0]
	withdraw := must(n.Announce(t.Context(), "k:one", enc(1)))
	must(nodes[1].WaitFor(t.Context(), "k:one", nil))
	r.loop(scaled(200), func(i int64) {
		next := must(n.Announce(t.Context(), "k:one", enc(i+1)))
		withdraw()
		withdraw = next
		r.want(get(n, "k:one") == i+1, "the key does not have the latest value")
	})
	for _, n := range nodes {
		last := int64(1)
		r.loop(scaled(1000), func(int64) {
			got := get(n, "k:one")
			r.want(got >= last, "GetInfo = %d after %d", got, last)
			last = max(1, got)
			runtime.Gosched()
		})
	}
	for range 3 {
		r.loop(scaled(200), func(i int64) {
			withdraw := must(n.Announce(t.Context(), "k:shared", enc(i)))
			defer withdraw()
			r.want(get(n, "k:shared") != 0 && contents(n)["k:shared"] != 0, "a key is absent while it is announced")
		})
	}
	r.run()
	for _, n := range nodes {
		r.eventually("the key has ended", func() bool { return get(n, "k:shared") == 0 })
	}
}

// Enter lists the user immediately, and the list from Follow together with the changes equals the room. The visits are brief,
// so a roster also sees entries that its watch never reports.
func TestFollowersOfRoomEndUpEqualToIt(t *testing.T) {
	t.Parallel() // a leave takes three seconds, during which the test is idle
	r, nodes := start(t, 2)
	var rosters []*presence.Roster[int64]
	for _, n := range nodes {
		rosters = append(rosters, must(presence.New(n.Gossip, "p", gossip.JSON[int64](), nil)))
	}

	var mu sync.Mutex // guards want, copies and its elements
	want := make(map[string]int64)
	var copies []map[string]int64
	for w, roster := range append(rosters, rosters[0]) {
		r.loop(scaled(40), func(i int64) {
			user := fmt.Sprint(w, "-", i)
			s := must(roster.Enter(t.Context(), "room", user, 1))
			r.want(len(roster.Nodes("room", user)) == 1 && roster.List("room")[user] == 1, "Enter has not listed the user")
			r.ok(s.Update(t.Context(), 2))
			r.want(roster.List("room")[user] == 2, "Update has not changed the value")
			if i%10 != 0 {
				s.Leave()
				return
			}
			mu.Lock()
			defer mu.Unlock()
			want[user] = 2
		})
	}
	r.loop(2*rounds, func(i int64) {
		users, changes, err := rosters[i%2].Follow(t.Context(), "room")
		if !r.ok(err) {
			return
		}
		mu.Lock()
		copies = append(copies, users)
		mu.Unlock()
		r.background(func() {
			for e := range changes {
				mu.Lock()
				r.applyRoomEvent(users, e)
				mu.Unlock()
			}
		})
	})
	r.run()

	r.eventually("all copies equal the room", func() bool {
		mu.Lock()
		defer mu.Unlock()
		for _, users := range copies {
			if !maps.Equal(users, want) {
				return false
			}
		}
		return true
	})
}

// applyRoomEvent checks that e can follow the state in users, and applies it.
func (r *race) applyRoomEvent(users map[string]int64, e presence.Event[int64]) {
	old, isListed := users[e.User]
	users[e.User] = e.Value
	switch e.Kind {
	case gossip.Added:
		r.want(!isListed, "a listed user joins again")
	case gossip.Updated:
		r.want(isListed && e.Value > old, "the value %d follows %d", e.Value, old)
	default:
		r.want(isListed && e.Value == old, "a user with the value %d leaves with %d", old, e.Value)
		delete(users, e.User)
	}
}
