package presence_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// chatRooms lists the rooms that the tests use.
var chatRooms = []string{"lobby", "", "a", "a:b"}

func seeds() int {
	if testing.Short() {
		return 1
	}
	return 6
}

// crowd returns the number of users for a scenario.
func crowd() int {
	if testing.Short() {
		return 8
	}
	return 100
}

// A seat is a user in a room.
type seat struct{ room, user string }

// seatsAfter returns who is present according to a node's reports. It fails unless the joins and leaves of each seat alternate.
func seatsAfter(changes []roomChange) (map[seat]bool, error) {
	present := map[seat]bool{}
	for i, c := range changes {
		at := seat{c.room, c.user}
		if present[at] == c.joined {
			return nil, fmt.Errorf("report %d changes nothing: %+v", i, c)
		}
		present[at] = true
		if !c.joined {
			delete(present, at)
		}
	}
	return present, nil
}

// usersOf returns the users that have seats in a room, in sorted order.
func usersOf(seats map[seat]bool, room string) (users []string) {
	for at := range seats {
		if at.room == room {
			users = append(users, at.user)
		}
	}
	slices.Sort(users)
	return users
}

// A chatNode is one run of a node that follows the rooms.
type chatNode struct {
	*grapevine.Node
	roster *presence.Roster[string] // nil if the node runs the recipe
	recipe roster

	mu       sync.Mutex // guards the fields below
	changes  []roomChange
	onChange func(roomChange) // may be nil
}

// Run returns only when the follower has, so the simulation fails if that outlives the node.
func (n *chatNode) Run(ctx context.Context) error {
	var followers sync.WaitGroup
	followers.Go(func() {
		if n.WaitReady(ctx) == nil {
			n.follow()
		}
	})
	err := n.Node.Run(ctx)
	if err == nil {
		<-ctx.Done() // The test may have shut the node down.
	}
	followers.Wait()
	return err
}

// follow reports the joins and leaves in all rooms, until the node stops.
func (n *chatNode) follow() {
	if n.roster == nil {
		_ = n.recipe.follow(context.Background(), n.Node, n.report) // fails only if the node has stopped
		return
	}
	rooms, changes, err := n.roster.FollowAll(context.Background())
	if err != nil {
		return // The node has stopped.
	}
	for _, room := range slices.Sorted(maps.Keys(rooms)) {
		for _, user := range slices.Sorted(maps.Keys(rooms[room])) {
			n.report(roomChange{room: room, user: user, joined: true, replay: true})
		}
	}
	for e := range changes {
		if e.Kind != gossip.Updated {
			n.report(roomChange{room: e.Room, user: e.User, joined: e.Kind == gossip.Added})
		}
	}
}

// list returns the sorted users in a room, and their number according to the roster.
func (n *chatNode) list(room string) (users []string, count int) {
	if n.roster == nil {
		return n.recipe.users(room), n.recipe.count(room)
	}
	return slices.Sorted(maps.Keys(n.roster.List(room))), n.roster.Count(room)
}

func (n *chatNode) report(c roomChange) {
	n.mu.Lock()
	n.changes = append(n.changes, c)
	onChange := n.onChange
	n.mu.Unlock()
	if onChange != nil {
		onChange(c)
	}
}

func (n *chatNode) enter(ctx context.Context, room, user string) (leave func(), err error) {
	if n.roster == nil {
		return enterRoom(ctx, n.Node, room, user)
	}
	session, err := n.roster.Enter(ctx, room, user, "online")
	if err != nil {
		return nil, err
	}
	return session.Leave, nil
}

func (n *chatNode) observe(f func(roomChange)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.onChange = f
}

func (n *chatNode) reports() []roomChange {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.changes)
}

// check returns an error unless the node's reports, lists and counts all show exactly the given seats.
func (n *chatNode) check(want map[seat]bool) error {
	got, err := seatsAfter(n.reports())
	if err != nil {
		return err
	}
	if !maps.Equal(got, want) {
		return fmt.Errorf("the reports leave %v, want %v", got, want)
	}
	for _, room := range chatRooms {
		got, count := n.list(room)
		if want := usersOf(want, room); !slices.Equal(got, want) || count != len(want) {
			return fmt.Errorf("room %q has the count %d and the users %q, want %q", room, count, got, want)
		}
	}
	return nil
}

// A chat is a simulated cluster that has a roster on each node.
type chat struct {
	*gossiptest.Cluster[*chatNode]
	s *gossiptest.Sim
}

// newChat starts a cluster. If onChange is not nil, it receives the reports of all nodes.
func newChat(s *gossiptest.Sim, hosts int, onChange func(host int, c roomChange)) chat {
	return newMixedChat(s, hosts, func(int) bool { return false }, onChange)
}

// newMixedChat is like newChat, but some hosts run the recipe.
func newMixedChat(s *gossiptest.Sim, hosts int, runsRecipe func(host int) bool, onChange func(host int, c roomChange)) chat {
	c := chat{s: s, Cluster: gossiptest.NewCluster(s, hosts, func(h *gossiptest.Host) *chatNode {
		n := new(chatNode)
		_, err := grapevine.Start(s.Context(), grapevine.Config{Cluster: "test", Host: h, Setup: func(node *grapevine.Node) (err error) {
			n.Node = node
			if !runsRecipe(h.Index()) {
				n.roster, err = presence.New(node.Gossip, "room", gossip.JSON[string](), nil)
			}
			return errors.Join(err, node.Bootstrap())
		}})
		if err != nil {
			s.Fatal(err)
		}
		if onChange != nil {
			n.observe(func(c roomChange) { onChange(h.Index(), c) })
		}
		return n
	})}
	s.RunFor(5 * time.Second)
	return c
}

// connect opens a connection to a host for each of n users in the lobby, and returns a function that closes them.
func (c chat) connect(host int, group string, n int) (disconnect func()) {
	leaves := make([]func(), n)
	for i := range leaves {
		var err error
		if leaves[i], err = c.App(host).enter(c.s.Context(), "lobby", fmt.Sprint(group, i)); err != nil {
			c.s.Fatal(err)
		}
	}
	return func() {
		for _, leave := range leaves {
			leave()
		}
	}
}

// begin starts a fault now.
func (c chat) begin(f fault.Fault) {
	f.At = c.s.Now()
	c.s.Faults(f)
	c.s.RunFor(time.Millisecond)
}

// expect checks how many joins and leaves the current run of each host has reported, and that its list agrees with them.
func (c chat) expect(joins, leaves int, hosts ...int) {
	c.s.Helper()
	for _, host := range hosts {
		n := c.App(host)
		changes := n.reports()
		present, err := seatsAfter(changes)
		if err == nil {
			err = n.check(present)
		}
		left := (len(changes) - len(present)) / 2
		if err != nil {
			c.s.Errorf("host %d: %v", host, err)
		} else if joined := len(changes) - left; joined != joins || left != leaves {
			c.s.Errorf("host %d has reported %d joins and %d leaves, want %d and %d", host, joined, left, joins, leaves)
		}
	}
}
